
// What the reader does: moving, jumping, choosing, filtering.
const SPAN_MIN = 2e3, still = matchMedia("(prefers-reduced-motion: reduce)");
let pending = 0, listing = 0, flight = 0;
const paint = () => { pending ||= requestAnimationFrame(() => { pending = 0; draw(); tellView(); }); };

function look(newLeft, newSpan) {
  span = Math.min(END * 1.02, Math.max(SPAN_MIN, newSpan));
  left = Math.min(END * 1.01 - span, Math.max(-span * .01, newLeft));
  if (span >= END) left = -(span - END) / 2;
  paint();
}
/** Moves there, visibly, unless motion is unwanted. */
function go(newLeft, newSpan) {
  cancelAnimationFrame(flight);
  if (still.matches) return look(newLeft, newSpan);
  const [oldLeft, oldSpan, began] = [left, span, performance.now()];
  const step = now => {
    const part = Math.min(1, Math.max(0, (now - began) / 220)), eased = part * (2 - part), size = oldSpan * (newSpan / oldSpan) ** eased;
    // The middle moves as the size does: so the way looks straight.
    const share = Math.abs(newSpan - oldSpan) < 1 ? eased : (size - oldSpan) / (newSpan - oldSpan);
    look(oldLeft + (newLeft - oldLeft) * share, size);
    if (part < 1) flight = requestAnimationFrame(step);
  };
  flight = requestAnimationFrame(step);
}
/** Moves at once, as the reader does. */
const move = (newLeft, newSpan) => { cancelAnimationFrame(flight); look(newLeft, newSpan); };
const zoom = (factor, px = gutter + (width - gutter) / 2) => { const time = timeAt(px); move(time - (time - left) * factor, span * factor); };
// A page may have a filter that is about one moment. It ends when the reader asks for another moment.
const leave = () => { $("turn").textContent = ""; dispatchEvent(new Event("leave")); };
const visit = (newLeft, newSpan) => { leave(); go(newLeft, newSpan); };
const all = () => visit(0, END * 1.02);

/** A view of a time in which single events can be read. */
function around(time) {
  const n = first(times, time), some = Math.round(Math.min(60, width / 16));
  let before = Math.max(0, time - (times[Math.max(0, n - some)] ?? 0)), after = Math.max(0, (times[Math.min(times.length - 1, n + some)] ?? END) - time);
  // Not at the edge, unless the run ends there.
  const less = Math.min(before, after);
  if (less > 0) { before = Math.min(before, 3 * less); after = Math.min(after, 3 * less); }
  const size = Math.max(SPAN_MIN, before + after);
  go(time - before - size * .04, size * 1.08);
}

// Events: one is chosen, and those near it are listed.
function pick(i, moves) {
  chosen = i;
  $("chosen").textContent = i < 0 ? "" : `${clock(at[i])}, ${whoOf(i)}: ${textOf(i)}${kind[i] === MESSAGE ? ` (took ${(took[i] / 1e6).toFixed(2)} ms)` : ""}`;
  if (i >= 0 && moves && (at[i] < left || at[i] > left + span)) move(at[i] - span / 2, span);
  list(i >= 0 ? first(times, at[i]) : first(times, left));
  paint();
}
const LISTED = 60, BEFORE = 12;
function list(n) {
  const rows = [];
  for (let place = Math.max(0, n - (chosen < 0 ? 0 : BEFORE)); place < order.length && rows.length < LISTED; place++) {
    const i = order[place], item = document.createElement("li"), button = document.createElement("button");
    for (const text of [clock(at[i]), whoOf(i), textOf(i)]) button.append(Object.assign(document.createElement("span"), { textContent: text }));
    if (i === chosen) button.setAttribute("aria-current", "true");
    button.onclick = () => { pick(i, true); $("events").querySelector("[aria-current]")?.focus({ preventScroll: true }); };
    item.append(button);
    rows.push(item);
  }
  const box = $("events");
  box.replaceChildren(...rows);
  const current = box.querySelector("[aria-current]");
  box.scrollTop = current ? current.offsetTop - box.offsetTop - 50 : 0;
}
function tellView() {
  const percent = Math.round(100 * Math.max(0, left) / END), leader = D.leaders && leaderAt(left + span / 2);
  const text = `${clock(Math.max(0, left), span / 100)} to ${clock(Math.min(END, left + span), span / 100)}`;
  map.setAttribute("aria-valuenow", percent);
  map.setAttribute("aria-valuetext", text);
  picture.setAttribute("aria-label", `Picture of the run from ${text}${D.leaders ? leader ? `; ${nameOf(leader[0])} is the leader` : "; no leader" : ""}`);
  if (chosen >= 0) return;
  clearTimeout(listing);
  listing = setTimeout(() => { if (chosen < 0) list(first(times, left)); }, 160);
}

/** The event under a point. */
function under(px, py) {
  if (!isNear()) return -1;
  let best = -1, least = 12;
  for (const i of visible()) {
    const [x1, y1, x2, y2] = placeOf(i), [dx, dy] = [x2 - x1, y2 - y1], low = isMessage(i) || !from[i] ? 0 : 8;
    const part = Math.max(0, Math.min(1, ((px - x1) * dx + (py - y1) * dy) / (dx * dx + dy * dy || 1)));
    // A mark lies above the lines that cross it.
    const far = Math.hypot(x1 + part * dx - px, y1 + low + part * dy - py) + (isMessage(i) ? 2 : 0);
    if (far < least) { least = far; best = i; }
  }
  return best;
}

// Jumps to what matters.
const TURNS = { election: elections, fault: faultStarts, violation: violations };
let visited = null;
function jump(name, by) {
  const list = TURNS[name];
  if (!list.length) return;
  leave();
  const middle = left + span / 2, isThere = visited !== null && visited >= left && visited <= left + span;
  const now = isThere ? visited : span >= END * .99 ? -1 : middle;
  let n = by > 0 ? first(list, now + .5) : first(list, now) - 1;
  // After the last comes the first.
  n = (n + list.length) % list.length;
  visited = list[n];
  around(visited);
  const wanted = name === "election" ? "stands" : name;
  let i = first(at, visited);
  while (i < N && at[i] === visited && (D.kinds[kind[i]] !== wanted || name === "election" && from[i] !== D.reigns[n][0])) i++;
  pick(i < N && at[i] === visited ? i : -1, false);
  $("turn").textContent = `${name[0].toUpperCase()}${name.slice(1)} ${n + 1} of ${list.length}`;
}
function step(by) {
  let n = chosen < 0 ? first(times, left) - (by < 0 ? 1 : 0) : first(times, at[chosen]);
  if (chosen >= 0) { while (n < order.length && order[n] < chosen) n++; n += by; }
  if (n >= 0 && n < order.length) pick(order[n], true);
}

// The words above and below the picture.
$("verdict").textContent = document.title = D.verdict;
$("evidence").textContent = D.evidence;
$("command").textContent = D.command;
$("head").classList.toggle("failed", violations.length > 0 || D.valid === false);
$("head").classList.toggle("unknown", D.valid === null);
$("events").style.setProperty("--who", `max(6.5em, ${D.nodes.map(name => name.length).sort((a, b) => b - a).slice(0, 2).reduce((sum, length) => sum + length, 3)}ch)`);
$("story").append(...D.story.map(([text, time]) => {
  const item = document.createElement("li");
  if (!time) { item.textContent = text; return item; }
  const button = document.createElement("button"), [begin, end] = time;
  button.textContent = text;
  button.onclick = () => { leave(); if (end > begin) go(begin - (end - begin) * .15, (end - begin) * 1.3); else around(begin); picture.scrollIntoView({ block: "nearest" }); };
  item.append(button);
  return item;
}));
$("partial").hidden = D.complete;
const swatch = (name, ink, toggles) => {
  const item = document.createElement("li"), colours = document.createElement("i");
  colours.style.background = `var(--${ink})`;
  if (!toggles) { item.append(colours, name); return item; }
  const words = document.createElement("label"), box = Object.assign(document.createElement("input"), { type: "checkbox", checked: true });
  box.onchange = () => { for (const number of toggles) if (box.checked) hidden.delete(number); else hidden.add(number); choose(); drawMap(); pick(-1); };
  words.append(box, colours, name);
  item.append(words);
  return item;
};
const numbered = names => names.map(name => D.kinds.indexOf(name));
$("legend").append(
  ...(D.leaders ? [swatch("leader", "leader"), swatch("candidate", "candidate")] : []), swatch(D.leaders ? "down, or no leader" : "down", "down"), swatch("fault", "fault"),
  swatch("message", "message", [MESSAGE]), swatch("lost message", "lost", [LOST]), swatch(D.kinds[APPLIED], "applied", [APPLIED]),
  swatch(D.kinds.includes("stderr") ? "standard error, notes" : "disk, clients, notes", "other", numbered(["synced", "records", "client", "note", "stands", "stderr"])),
);
const help = () => `Drag to move, ${scrolls() ? "Ctrl and " : ""}wheel or pinch to zoom, click an event. In the picture: ← → next event, Shift+← → move, + − 0 zoom, E F V next election, fault, violation (with Shift: the one before).`;

// Buttons, keys, pointers.
for (const group of document.querySelectorAll("[data-to]")) {
  group.classList.toggle("none", !TURNS[group.dataset.to].length);
  for (const button of group.querySelectorAll("button")) button.onclick = () => jump(group.dataset.to, Number(button.dataset.by));
}
$("in").onclick = () => zoom(.5);
$("out").onclick = () => zoom(2);
$("all").onclick = all;
const keys = event => {
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  const by = event.shiftKey ? -1 : 1, turn = { e: "election", f: "fault", v: "violation" }[event.key.toLowerCase()];
  const turns = {
    ArrowRight: () => event.shiftKey || event.target === map ? move(left + span / 10, span) : step(1),
    ArrowLeft: () => event.shiftKey || event.target === map ? move(left - span / 10, span) : step(-1),
    PageDown: () => move(left + span * .9, span), PageUp: () => move(left - span * .9, span),
    Home: () => move(0, span), End: () => move(END, span),
    "+": () => zoom(.5), "=": () => zoom(.5), "-": () => zoom(2), 0: all, Escape: () => pick(-1),
  };
  const act = turn ? () => jump(turn, by) : turns[event.key];
  if (!act) return;
  event.preventDefault();
  act();
};
picture.addEventListener("keydown", keys);
map.addEventListener("keydown", keys);

// Where the page itself scrolls, the wheel must be free to do it.
const scrolls = () => document.documentElement.scrollHeight > innerHeight + 8;
const fingers = new Map();
let held = null;
const grab = () => { const xs = [...fingers.values()]; held = { xs, left, span, moved: held?.moved ?? false }; };
picture.addEventListener("pointerdown", event => {
  cancelAnimationFrame(flight);
  picture.setPointerCapture(event.pointerId);
  fingers.set(event.pointerId, event.offsetX);
  held = null; grab();
  picture.classList.add("held");
});
picture.addEventListener("pointermove", event => {
  pointed = event.pointerType === "mouse" && event.offsetX > gutter ? event.offsetX : null;
  if (!fingers.has(event.pointerId)) { paint(); return; }
  fingers.set(event.pointerId, event.offsetX);
  const xs = [...fingers.values()], share = px => (px - gutter) / (width - gutter);
  if (Math.abs(xs[0] - held.xs[0]) > 3) held.moved = true;
  if (!held.moved && xs.length < 2) return;
  if (xs.length < 2) { move(held.left - (share(xs[0]) - share(held.xs[0])) * held.span, held.span); return; }
  // Two fingers hold two times.
  const [a, b] = held.xs.map(px => held.left + share(px) * held.span), apart = share(xs[1]) - share(xs[0]);
  if (Math.abs(apart) > .02 && a !== b) { const size = Math.abs((b - a) / apart); move(a - share(xs[0]) * size, size); }
});
const release = event => {
  if (!fingers.delete(event.pointerId)) return;
  if (event.type === "pointerup" && !held.moved && !fingers.size) pick(under(event.offsetX, event.offsetY), false);
  grab();
  if (!fingers.size) picture.classList.remove("held");
};
picture.addEventListener("pointerup", release);
picture.addEventListener("pointercancel", release);
picture.addEventListener("pointerleave", () => { pointed = null; paint(); });
picture.addEventListener("wheel", event => {
  const isScroll = Math.abs(event.deltaX) > Math.abs(event.deltaY) || event.shiftKey;
  if (!isScroll && scrolls() && !event.ctrlKey && !event.metaKey) return;
  event.preventDefault();
  const unit = event.deltaMode ? 30 : 1;
  if (isScroll) move(left + (event.deltaX || event.deltaY) * unit / (width - gutter) * span, span);
  else zoom(Math.exp(event.deltaY * unit * .0018), Math.max(gutter, event.offsetX));
}, { passive: false });
const point = event => { if (event.buttons) move((event.offsetX / map.clientWidth) * END - span / 2, span); };
map.addEventListener("pointerdown", event => { map.setPointerCapture(event.pointerId); point(event); });
map.addEventListener("pointermove", point);

let typing = 0;
$("wanted").addEventListener("input", () => {
  clearTimeout(typing);
  typing = setTimeout(() => match($("wanted").value, share => {
    $("found").textContent = share < 1 ? `${Math.round(share * 100)} % searched` : matching ? `${order.length.toLocaleString("en")} of ${N.toLocaleString("en")} events` : "";
    if (share === 1) { drawMap(); pick(-1); }
  }), 120);
});
$("wanted").addEventListener("keydown", event => {
  if (event.key !== "Enter" || !order.length) return;
  step(event.shiftKey ? -1 : 1);
  if (chosen >= 0) around(at[chosen]);
});

// The picture's size and colours.
function measure() {
  const style = getComputedStyle(document.documentElement);
  for (const name of ["bg", "card", "ink", "muted", "line", "stripe", "edge", "leader", "leader-ink", "candidate", "follower", "down", "message", "lost", "applied", "other", "bad", "fault", "fault-ink"])
    colour[name] = style.getPropertyValue(`--${name}`).trim();
  $("stage").style.minHeight = `${headHeight + ROWS * ROW_MIN + 4}px`;
  $("stage").style.maxHeight = `${headHeight + ROWS * ROW_MAX + 4}px`;
  $("keys").textContent = help();
  drawMap();
  paint();
}
new ResizeObserver(measure).observe($("stage"));
matchMedia("(prefers-color-scheme: dark)").addEventListener("change", measure);
measure();
look(0, END * 1.02);
list(0);
