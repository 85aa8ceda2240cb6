// The game: its state is a script and a place in it. A click appends a command; going back is a shorter script.
const STEPS_AHEAD = 12, STEPS_SHOWN = 60, EXPANDED_MAX = 2000;
const PROTOCOL_LINE = /^[ \t]*#[ \t]*protocol:[ \t]*(\S+)[ \t]*$/im;
const game = { protocol: "raft", lines: [], at: 0, frames: new Map(), lesson: null, film: null, running: false, opened: new Set() };
let contents = { protocols: [], chapters: [], run: false }, queue = Promise.resolve();

/** One thing after another: every click sees what the one before it did. */
const inTurn = (run) => (queue = queue.then(run).catch((error) => tell(error.message)));
const tell = (text) => { $("problem").textContent = text; $("notice").textContent = ""; };
const notify = (text) => { tell(""); $("notice").textContent = text; };
const ask = async (path, options) => {
  const answer = await fetch(path, options).catch(() => {
    throw new Error("The playground's server does not answer, so the game is unchanged. Run `synod play` again, and repeat your last action.");
  });
  if (!answer.ok) throw new Error(await answer.text());
  return answer;
};

/** A script as commands, each with the comment before it and the number of its block. */
const parse = (script) => {
  const lines = [];
  let note = "", block = 0, filled = false, effects = false;
  for (const line of script.split(/\r\n?|\n/).map((line) => line.trim())) {
    // A golden trace says after each block what happened; that is computed here.
    effects = (effects || line === "---") && line !== "";
    if (effects || PROTOCOL_LINE.test(line)) continue;
    if (line.startsWith("#")) note += `${line.replace(/^#+\s*/, "")} `;
    else if (!line) { if (filled) block += 1; filled = false; }
    else {
      const steps = /^step (\d+)$/.exec(line);
      const expands = steps && Number(steps[1]) <= EXPANDED_MAX, count = expands ? Number(steps[1]) : 1;
      for (let i = 0; i < count; i += 1) lines.push({ text: expands ? "step" : line.replace(/^quietly\s+/, ""), note: i ? "" : note.trim(), block });
      note = "";
      filled = true;
    }
  }
  return lines;
};

const isClusterLine = (line) => /^cluster(\s|$)/.test(line.text);

/** The script as text: equal steps become one line, comments and blocks stay. */
const write = (lines) => {
  const out = [];
  let steps = 0;
  const flush = () => { if (steps) out.push(steps > 1 ? `step ${steps}` : "step"); steps = 0; };
  lines.forEach((line, i) => {
    const begins = i > 0 && line.block !== lines[i - 1].block;
    if (line.text !== "step" || line.note || begins) flush();
    if (begins) out.push("");
    if (line.note) out.push(`# ${line.note}`);
    if (line.text === "step") steps += 1;
    else out.push(line.text);
  });
  flush();
  return `${out.join("\n")}\n`;
};

/** Plays commands, and returns the frames after the first `known`. It leaves the game as it is, so a failure changes nothing. */
const play = async (protocol, lines, known) => {
  const script = lines.map((line) => line.text).join("\n");
  const answer = await ask("play", { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ protocol, script, known }) });
  const { first, frames: list, error } = await answer.json();
  const frames = new Map(list.map((frame, i) => [first + i, frame]));
  list.forEach(rememberDigests);
  // A violation belongs to its frame, so the page shows it on that step only.
  const violating = error?.is_violation && frames.get(error.command);
  if (violating) violating.violation = error.problem;
  return { frames, error };
};

const keep = (frames) => frames.forEach((frame, at) => game.frames.set(at, frame));
const failure = (lines, error) => `${lines[error.command - 1]?.text ?? ""}: ${error.problem}`;

/** The number of commands that ran before a script failed. A command that violates a property has run. */
const commandsRun = (error) => (error.is_violation ? error.command : error.command - 1);

const frameAt = async (at) => {
  if (!game.frames.has(at)) {
    const { frames, error } = await play(game.protocol, game.lines.slice(0, at), Math.max(0, at - 50));
    keep(frames);
    if (error && !game.frames.has(at)) throw new Error(failure(game.lines, error));
  }
  return game.frames.get(at);
};

/** Moves to a place in the script. One step forward is shown as movement, everything else at once. */
const go = async (at, duration = 700) => {
  const place = Math.max(1, Math.min(at, game.lines.length));
  const frame = await frameAt(place), before = place === game.at + 1 ? game.frames.get(game.at) : null;
  const focused = document.activeElement;
  game.at = place;
  // The texts come first, because they determine how much room the stage has.
  render(frame);
  show(frame, before, before ? duration : 0, currentView(), game.film ? null : menu);
  keepFocus(focused);
};

const cutTail = () => {
  game.lines.length = game.at;
  for (const at of game.frames.keys()) if (at > game.at) game.frames.delete(at);
};

const withCommands = (commands) => {
  const block = game.lines[game.at - 1]?.block ?? 0;
  return [...game.lines.slice(0, game.at), ...commands.map((text) => ({ text, note: "", block }))];
};

/** Appends commands behind the present place; what followed there is left to the browser's Back button. */
const append = async (...commands) => {
  const lines = withCommands(commands), { frames, error } = await play(game.protocol, lines, game.at);
  if (error && !error.is_violation) tell(failure(lines, error));
  const count = error ? commandsRun(error) : lines.length;
  if (count <= game.at) return false;
  if (game.at < game.lines.length) beginHistoryEntry();
  leaveCourse();
  cutTail();
  game.lines = lines.slice(0, count);
  keep(frames);
  return true;
};

const act = (...commands) => {
  stop();
  tell("");
  $("menu").hidePopover();
  return inTurn(async () => { if (await append(...commands)) await go(game.lines.length); });
};

const forward = async () => {
  if (game.at >= game.lines.length && (game.film || !(await append("step")))) return false;
  await go(game.at + 1, pace() * 0.9);
  return true;
};

const pace = () => 2200 / Number($("speed").value);
const stop = () => { game.running = game.continuing = false; $("run").textContent = "Run"; hurry(); };
/** Stops all movement where it is, so that what the user has pressed stays in its place. */
const pause = () => { freeze(); stop(); };
const run = async () => {
  if (game.running) return stop();
  const turn = game.running = {};
  // A script of its own is played to its end; then steps are computed some time ahead, and join the game one by one.
  let ahead = { frames: new Map() };
  const advance = async () => {
    if (game.at >= game.lines.length) {
      if (game.film) return stop();
      const lines = withCommands(Array(STEPS_AHEAD).fill("step"));
      if (!ahead.frames.has(game.at + 1)) ahead = await play(game.protocol, lines, game.at);
      if (game.running !== turn) return;
      if (!ahead.frames.has(game.at + 1)) { if (!ahead.error.is_violation) tell(failure(lines, ahead.error)); return stop(); }
      game.lines.push(lines[game.at]);
      game.frames.set(game.at + 1, ahead.frames.get(game.at + 1));
    }
    await go(game.at + 1, pace() * 0.9);
  };
  $("run").textContent = "Stop";
  while (game.running === turn) {
    const began = performance.now();
    await inTurn(() => game.running === turn && advance().catch((error) => { stop(); throw error; }));
    await new Promise((done) => setTimeout(done, Math.max(0, pace() - (performance.now() - began))));
  }
};

const showProtocol = () => {
  $("protocol").value = game.protocol;
  $("size").value = /^cluster (\d)/.exec(game.lines[0]?.text)?.[1] ?? game.frames.get(1)?.nodes.length ?? 3;
  $("about").textContent = contents.protocols.find((it) => it.name === game.protocol)?.about ?? "";
};

/**
 * Begins a game from a script, and resolves to true. If no command of the script runs, the present game continues.
 * `clusterHint` is added to an error in the script's `cluster` line.
 */
const open = (protocol, script, at, lesson = null, clusterHint = "") => {
  stop();
  tell("");
  const replace = async () => {
    const lines = parse(script), { frames, error } = await play(protocol, lines, 0);
    const count = !error ? lines.length : frames.size ? commandsRun(error) : 0;
    let problem = lines.length ? "" : "The script is empty: it begins with “cluster 3”.";
    if (error && !error.is_violation) {
      const line = lines[error.command - 1];
      problem = `Line “${line?.text.slice(0, 80)}”: ${error.problem.slice(0, 400)}${line && isClusterLine(line) ? clusterHint : ""}`;
    }
    if (!count) throw new Error(`${game.at ? "The script was not opened, and your game continues. " : ""}${problem}`);
    tell(problem);
    if (game.at) beginHistoryEntry();
    Object.assign(game, { protocol, lines: lines.slice(0, count), at: 0, frames, lesson, film: null });
    resetCourse();
    game.opened.clear();
    put("violation", "");
    await go(restingPlace(at ?? count));
    return true;
  };
  return inTurn(() => replace().finally(showProtocol));
};

/** Opens the text of a file under the protocol that it names, or that its name begins with, or else under the selected protocol. */
const openFile = async (script, fileName = "") => {
  const names = contents.protocols.map((it) => it.name), named = PROTOCOL_LINE.exec(script)?.[1].toLowerCase();
  if (named && !names.includes(named)) return tell(`The script was not opened, and your game continues. There is no protocol “${named}”; the protocols are ${names.join(", ")}.`);
  const protocol = named ?? names.find((name) => name === /^[a-z]+(-[a-z]+)*/.exec(fileName)?.[0]) ?? game.protocol;
  const isOpen = await open(protocol, script, null, null, `. Check that the script was written for the selected protocol, ${protocol}.`);
  if (isOpen && !named) $("notice").textContent = `The script has no line “# protocol: NAME”, so it is played under ${protocol}.`;
};

/** Shows the end of a simulated run: before its last step, if that is a violation. */
const watch = () => {
  stop();
  tell("");
  return inTurn(async () => {
    const { about, steps } = await (await ask("run")).json();
    if (!steps.length) throw new Error(`The run ended before its first step. ${about.property ?? ""} ${about.evidence}`);
    const lines = steps.map((step) => ({ text: step.title, note: "", block: 0 }));
    const frames = new Map(steps.map((step, i) => [i + 1, step.frame]));
    if (game.at) beginHistoryEntry();
    Object.assign(game, { protocol: about.protocol, lines, at: 0, frames, lesson: null, film: about });
    resetCourse();
    frames.forEach(rememberDigests);
    game.opened.clear();
    if (about.property) game.opened.add(lines.length);
    showProtocol();
    await go(about.property ? lines.length - 1 : lines.length);
    return true;
  });
};

const tellFilm = (film) => {
  const left = game.lines.length - game.at, name = `Seed ${film.seed} of ${film.protocol}`;
  const when = left === 1 ? "In the next step" : `In ${left} steps`;
  $("film").classList.toggle("fails", Boolean(film.property));
  put("verdict", !film.property ? `${name} passed: the cluster kept every promise.` : left ? `${when} this run violates: ${film.property}` : `${name} failed. Violated: ${film.property}`);
  put("evidence", left ? "" : film.evidence);
  put("command", film.command);
  put("bounds", `${film.cut ? `These are the last ${game.lines.length} steps of the run.` : "This is the whole run."} It can be watched, not changed: its faults come from the seed. To write, crash or cut links, begin a new game.`);
};

const lessons = () => contents.chapters.flatMap((chapter) => chapter.lessons.map((lesson) => ({ ...lesson, chapter: chapter.title, course: chapter.course })));
const learn = async (story, at = null) => {
  const lesson = lessons().find((it) => it.story === story);
  if (!lesson) return tell(`There is no lesson “${story}”.`);
  const script = await ask(`story/${story}`).then((answer) => answer.text(), (error) => tell(error.message));
  if (!script) return;
  $("answer").textContent = "";
  const end = parse(script).findLastIndex((line) => line.block === 0) + 1;
  return open(lesson.protocol, script, at ?? (lesson.course ? end : 1), { ...lesson, script: write(parse(script)) });
};

/** The last command of the paragraph that is being told. */
const endOfBlock = () => {
  const block = (game.lines[game.at] ?? game.lines.at(-1)).block;
  return game.lines.findLastIndex((line) => line.block === block) + 1;
};
const goOn = () => { stop(); return inTurn(async () => {
  const end = endOfBlock(), left = end - game.at, turn = game.continuing = {};
  for (let at = game.at + 1; at <= end && game.continuing === turn; at += 1) {
    await go(at, 420);
    if (!still.matches) await new Promise((done) => setTimeout(done, Math.min(450, 4000 / left)));
  }
}); };

const address = () => {
  if (isAtEnd()) return ENDING;
  if (game.film) return location.pathname;
  const is = game.lesson && game.lesson.script === write(game.lines);
  const words = is ? { lesson: game.lesson.story, at: game.at } : { protocol: game.protocol, script: write(game.lines) };
  if (game.at < game.lines.length) words.at = game.at;
  return `#${new URLSearchParams(words)}`;
};

const read = async () => {
  const words = new URLSearchParams(location.hash.slice(1));
  const at = /^\d+$/.test(words.get("at")) ? Number(words.get("at")) : null;
  if (game.at && location.hash === address()) return true;
  if (location.hash === ENDING) return showEnding();
  if (contents.run && !words.size) return watch();
  if (!words.size) return learn("start");
  if (words.has("lesson")) return learn(words.get("lesson"), at);
  const protocol = contents.protocols.find((it) => it.name === (words.get("protocol") ?? "raft"));
  if (!protocol) return tell(`There is no protocol “${words.get("protocol")}”.`);
  return open(protocol.name, words.get("script") ?? protocol.beginning, at);
};

/** The simulator's own text, for a reader who asks for it. */
const rawText = (text) => h("details", { className: "raw" }, h("summary", {}, "Raw text"), h("pre", { tabIndex: 0 }, text));

const step = (line, number, frame) => {
  const item = h("li", { className: number > game.at ? "ahead" : "" });
  if (number === game.at) item.setAttribute("aria-current", "step");
  const isOpen = game.opened.has(number);
  const why = h("button", { title: `Why “${line.text}”?`, onclick: () => { isOpen ? game.opened.delete(number) : game.opened.add(number); steps(); } }, "Why?");
  why.setAttribute("aria-expanded", isOpen);
  item.append(h("div", {}, h("button", { className: "command", title: `Go to step ${number}: ${line.text}`, onclick: () => { stop(); inTurn(() => go(number)); } }, h("small", {}, `${number} `), game.film ? line.text : commandWords(line.text, frame)), frame ? why : null));
  if (isOpen && frame) {
    // The explanations assume correct code, so they can be false for a step that violates a property.
    const violates = frame.violation || (game.film?.property && number === game.lines.length);
    const reasons = violates ? [h("p", {}, "This step violates a property, so the usual explanations do not apply.")] : frame.whys.slice(0, 6).map((it) => h("p", {}, `${it.because} `, h("cite", {}, `(${it.place})`)));
    if (!reasons.length) reasons.push(h("p", {}, "Time passed, and nothing had to be sent or written."));
    item.append(h("div", { className: "why" }, ...reasons, frame.effects.length ? rawText(frame.effects.join("\n")) : null));
  }
  return item;
};

const steps = () => {
  const first = Math.max(0, Math.min(game.at - STEPS_SHOWN / 2, game.lines.length - STEPS_SHOWN));
  const shown = game.lines.slice(first, first + STEPS_SHOWN);
  refill($("steps"), shown.map((line, i) => step(line, first + i + 1, game.frames.get(first + i + 1))));
  const list = $("steps"), current = list.querySelector("[aria-current]");
  if (current) list.scrollTop = current.offsetTop - list.offsetTop - list.clientHeight / 2;
};

/** The comments of the current block. A block without comments continues the block before it. */
const currentComment = () => {
  const block = (game.lines[Math.min(game.at, game.lines.length) - 1] ?? game.lines[0]).block;
  const told = game.lines.findLast((line) => line.note && line.block <= block)?.block;
  return game.lines.filter((line) => line.block === told).map((line) => line.note).join(" ");
};

/** Shows what the script says about the current step: its mutant, its comment, and the violation. */
const renderScript = (frame) => {
  const cluster = game.lines.slice(0, game.at).findLast(isClusterLine);
  const mutant = /\smutant=(\S+)/.exec(cluster?.text ?? "")?.[1];
  $("mutant").hidden = !mutant;
  put("mutant", mutant ? `This game runs the mutant “${mutant}”: ${game.protocol} with a deliberate bug. “Why?” describes the correct protocol.` : "");
  // A lesson shows the comment in its own card.
  $("comment").hidden = Boolean(game.lesson) || !game.lines.some((line) => line.note);
  put("comment", currentComment());
  put("violation", frame.violation && !game.lesson?.course ? `The game stops here: ${frame.violation}` : "");
};

const toldItem = (lie) => {
  const { claim, truth } = lieWords(lie.said, lie.truth, game.protocol);
  return h("li", {}, h("b", {}, `${lie.from} told ${lie.to}: `), `“${claim}” instead of “${truth}”`, rawText(`${lie.said}\ninstead of ${lie.truth}`));
};

const render = (frame) => {
  renderCourse(frame);
  renderPanel(frame, currentView());
  const flights = frame.flights.slice(0, 40).map((flight) => h("li", {}, h("button", { title: `Message ${flight.n}`, onclick: (event) => menu.flight(event.target, flight) }, `${flight.from} → ${flight.to} ${messageLabel(flight.text)}${flight.truth ? " (lie)" : ""}`)));
  if (frame.under_way > flights.length) flights.push(h("li", {}, `and ${frame.under_way - flights.length} more`));
  refill($("flights"), flights);
  $("count").textContent = `(${frame.under_way})`;
  $("clock").textContent = `${(frame.time / 1e6).toFixed(3)} s`;
  Object.assign($("place"), { max: game.lines.length, min: 1, value: game.at });
  $("back").disabled = $("first").disabled = game.at <= 1;
  $("hash").textContent = `Trace hash ${frame.hash}`;
  chain(frame);
  $("lies").hidden = !frame.told.length;
  $("told").replaceChildren(...frame.told.map(toldItem));
  const leaders = frame.nodes.filter((node) => node.leader === node.id).map((node) => node.id);
  if (!game.running) put("said", `Step ${game.at}: ${commandWords(game.lines[game.at - 1].text, frame)}. ${leaders.length ? `Leader: ${leaders.join(" and ")}.` : ""} ${frame.under_way} ${frame.under_way === 1 ? "message" : "messages"} in flight.`);
  const { lesson, film } = game;
  $("film").hidden = !film;
  $("rerun").hidden = !contents.run || Boolean(film);
  for (const id of ["share", "save", "heal", "hint"]) $(id).hidden = Boolean(film);
  $("step").disabled = $("run").disabled = Boolean(film) && game.at >= game.lines.length;
  if (film) tellFilm(film);
  renderScript(frame);
  $("lesson").hidden = !lesson || lesson.course;
  if (lesson && !lesson.course) {
    $("chapter").textContent = lesson.chapter;
    $("title").textContent = lesson.title;
    put("note", currentComment());
    $("question").textContent = lesson.question;
    $("on").disabled = game.at >= game.lines.length;
  }
  for (const button of document.querySelectorAll("nav li button")) {
    const isCurrent = button.dataset.story === lesson?.story;
    // The list of lessons is longer than a laptop's screen.
    if (isCurrent && !button.hasAttribute("aria-current")) button.scrollIntoView({ block: "nearest" });
    button.toggleAttribute("aria-current", isCurrent);
  }
  steps();
  recordAddress();
};

const menu = {
  open(target, ...children) {
    pause();
    const element = $("menu"), edge = target.getBoundingClientRect?.() ?? target;
    element.replaceChildren(...children);
    element.showPopover();
    element.style.left = `${Math.max(6, Math.min(edge.left, innerWidth - element.offsetWidth - 6))}px`;
    element.style.top = `${Math.max(6, Math.min(edge.bottom + 4, innerHeight - element.offsetHeight - 6))}px`;
    (element.querySelector("input, button") ?? element.querySelector("summary"))?.focus();
  },
  buttons: (actions) => h("div", { className: "row" }, ...actions.map(([name, ...commands]) => h("button", { onclick: () => act(...commands) }, name))),
  write(target, node) {
    const input = h("input", { placeholder: "x", maxLength: 60 });
    input.setAttribute("aria-label", "What to write");
    const submit = (event) => {
      event.preventDefault();
      // A script's words end at spaces.
      const word = input.value.trim().replace(/\s+/g, "_") || "x";
      act(`submit ${node.id} ${word}`);
    };
    this.open(target, h("p", {}, `A client writes at ${node.id}:`), h("form", { onsubmit: submit }, input, h("button", { className: "main" }, "Write")));
  },
  node(target, node) {
    const { id } = node, others = stage.frame.nodes.map((it) => it.id).filter((it) => it !== id), cut = new Set(stage.frame.cut.map((it) => it.join(" ")));
    const actions = [["Linearizable read", `read ${id}`], ["Local read", `state ${id}`], ["Time out now", `timeout ${id}`], ["Finish writes", `sync ${id}`],
      node.is === "paused" ? ["Resume", `resume ${id}`] : ["Pause", `pause ${id}`], node.stuck ? ["Resume the disk", `unstick ${id}`] : ["Stall the disk", `stick ${id}`],
      ["Cut off", `partition ${id} / ${others.join(" ")}`], ["Wipe the disk", `wipe ${id}`]];
    if (["pbft", "pow"].includes(game.protocol)) actions.push(node.lies ? ["Be honest", `honest ${id}`] : ["Lie from now on", `liar ${id}`]);
    const links = others.map((it) => (cut.has(`${id} ${it}`) || cut.has(`${it} ${id}`) ? [`Heal ${id} – ${it}`, `heal ${id} ${it}`] : [`Cut ${id} – ${it}`, `partition ${id} / ${it}`]));
    const name = h("p", {}, h("b", {}, id), ` ${node.is === "down" ? "has crashed. Only its disk is left." : node.role}`);
    if (node.is === "down") return this.open(target, name, this.buttons([["Restart", `restart ${id}`], ["Wipe the disk", `wipe ${id}`]]), this.buttons(links));
    const common = this.buttons([["Crash", `crash ${id}`]]);
    common.prepend(h("button", { className: "main", onclick: () => this.write(target, node) }, "Write…"));
    this.open(target, name, common, this.buttons(actions), this.buttons(links));
  },
  flight(target, flight) {
    const n = `#${flight.n}`, children = [h("p", {}, h("b", {}, `${flight.from} → ${flight.to} `), messageLabel(flight.text))];
    const meaning = messageMeaning(flight.text, game.protocol);
    if (flight.truth) {
      const [claim, truth] = lieParagraphs(flight.text, flight.truth, game.protocol);
      children.push(h("p", {}, h("b", {}, "This message is false.")), claim, rawText(flight.text), truth, rawText(flight.truth));
    } else {
      if (meaning) children.push(h("p", {}, `“${meaning}”`));
      children.push(rawText(flight.text));
    }
    if (game.film) return this.open(target, ...children);
    if (!stage.frame.flights.some((it) => it.n === flight.n)) return this.open(target, ...children, h("p", {}, "This message is no longer in flight."));
    if (flight.until > stage.frame.time) children.push(h("p", {}, `Delayed until ${flight.until / 1e6} s`));
    this.open(target, ...children, this.buttons([["Deliver", `deliver ${n}`], ["Drop", `drop ${n}`], ["Duplicate", `double ${n}`], ["Delay", `delay ${n} 200ms`]]));
  },
  link(target, { a, b, ways }) {
    const actions = [];
    if (!ways[0] && !ways[1]) actions.push(["Cut both ways", `partition ${a} / ${b}`]);
    if (!ways[0]) actions.push([`Cut ${a} → ${b}`, `cut ${a} -> ${b}`]);
    if (!ways[1]) actions.push([`Cut ${b} → ${a}`, `cut ${b} -> ${a}`]);
    if (ways[0] || ways[1]) actions.push(["Heal", `heal ${a} ${b}`]);
    this.open(target, h("p", {}, `The link between ${a} and ${b}`), this.buttons(actions));
  },
};

/** A new game: a cluster that works, with as many replicas as asked for. */
const start = (protocol, size = null) => {
  const { beginning } = contents.protocols.find((it) => it.name === protocol);
  return open(protocol, size ? beginning.replace(/^cluster \d+/, `cluster ${size}`) : beginning);
};

const fill = () => {
  $("size").replaceChildren(...Array.from({ length: 9 }, (_, i) => h("option", { value: i + 1 }, i + 1)));
  $("protocol").replaceChildren(...contents.protocols.map((it) => h("option", { value: it.name }, it.name)));
  fillContents();
};

const listen = () => {
  const clicks = {
    ...courseClicks,
    new: () => start(game.protocol, $("size").value),
    share: async () => { try { await navigator.clipboard.writeText(location.href); notify("The link is copied."); } catch { notify(`The link is the page's address: ${location.href}`); } },
    save: () => {
      stop();
      const script = `# protocol: ${game.protocol}\n${write(game.lines.slice(0, game.at))}`;
      const link = h("a", { href: URL.createObjectURL(new Blob([script], { type: "text/plain" })), download: `${game.protocol}.trace` });
      link.click();
      const part = game.at < game.lines.length ? ` up to this step, ${game.at} of ${game.lines.length}` : "";
      notify(`The game is saved${part}. Replay it with: synod simulate script --protocol ${game.protocol} ${game.protocol}.trace`);
    },
    rerun: watch,
    load: () => {
      const input = h("input", { type: "file" });
      input.onchange = async () => openFile(await input.files[0].text(), input.files[0].name);
      input.click();
    },
    first: () => { stop(); inTurn(() => go(1)); },
    back: () => { stop(); inTurn(() => go(game.at - 1)); },
    step: () => { stop(); tell(""); inTurn(forward); },
    run: () => { tell(""); run(); },
    heal: () => act("heal"),
    reveal: () => { $("answer").textContent = game.lesson.answer; },
    on: goOn,
    next: () => { const all = lessons(), i = all.findIndex((it) => it.story === game.lesson.story); learn(all[(i + 1) % all.length].story); },
  };
  for (const [id, run] of Object.entries(clicks)) $(id).addEventListener("click", run);
  $("protocol").addEventListener("change", (event) => start(event.target.value));
  $("size").addEventListener("change", (event) => start(game.protocol, event.target.value));
  $("place").addEventListener("input", (event) => { stop(); const at = Number(event.target.value); inTurn(() => go(at)); });
  stage.openMessage = (target, flight) => menu.flight(target, flight);
  // A message may have moved on by the time that the button is released.
  let pressed = {};
  $("board").addEventListener("pointerdown", (event) => {
    pressed = hit(event);
    if (pressed.flight || pressed.link || event.target.closest("button")) pause();
  });
  $("stage").addEventListener("click", (event) => {
    if (event.target.closest("button")) return;
    const { flight, link } = pressed, at = { left: event.clientX, bottom: event.clientY };
    if (flight) menu.flight(at, flight);
    else if (link && !game.film && !event.target.closest(".node")) menu.link(at, link);
  });
  addEventListener("keydown", (event) => {
    if (event.target.closest("input, select, [popover], pre") || isAtEnd() || event.ctrlKey || event.metaKey || event.altKey) return;
    const keys = game.lesson?.course ? { ArrowLeft: "previous", ArrowRight: "onward", " ": "onward" } : { ArrowLeft: "back", ArrowRight: "step", " ": "run" };
    const key = event.key === " " && event.target.closest("button, summary") ? null : keys[event.key];
    if (key) { event.preventDefault(); $(key).click(); }
  });
  addEventListener("hashchange", followAddress);
  new ResizeObserver(() => { if (stage.frame && (stage.width !== $("stage").clientWidth || stage.height !== $("stage").clientHeight)) layOut(); }).observe($("stage"));
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => { if (stage.frame) layOut(); });
};

const begin = async () => {
  const answer = await fetch("contents");
  contents = await answer.json();
  fill();
  listen();
  await followAddress();
};
begin().catch((error) => tell(`The playground's server does not answer: ${error.message}`));
