// The stage: replicas as circles, and their timers, links and messages on a canvas.
const $ = (id) => document.getElementById(id);

/** An element with properties and children. Texts are always text. */
const h = (tag, properties = {}, ...children) => {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(properties)) {
    if (name in element && name !== "list") element[name] = value;
    else element.setAttribute(name, value);
  }
  element.append(...children.filter((child) => child !== null && child !== undefined));
  return element;
};

/** Replaces the children of an element, and leaves the keyboard's focus where it was. */
const refill = (container, children) => {
  const before = [...container.querySelectorAll("button")], place = before.indexOf(document.activeElement);
  const title = before[place]?.title;
  container.replaceChildren(...children);
  if (place < 0) return;
  const now = [...container.querySelectorAll("button")];
  (now.find((button) => title && button.title === title) ?? now[Math.min(place, now.length - 1)])?.focus({ preventScroll: true });
};

/** Sets a text only if it changes, so that it is not read out again. */
const put = (id, text) => { if ($(id).textContent !== text) $(id).textContent = text; };

const stage = {
  width: 0, height: 0, radius: 0, places: new Map(), frame: null, before: null, view: null, openMessage: null, flying: [], drawn: [], links: [], moving: 0, from: 0, until: 0,
};
const still = matchMedia("(prefers-reduced-motion: reduce)");
const ease = (t) => (t < 0.5 ? 2 * t * t : 1 - 2 * (1 - t) * (1 - t));

/** Replicas stand in a ring that fills the stage. Their captions point away from the links. */
const arrange = (nodes) => {
  const width = $("stage").clientWidth, height = $("stage").clientHeight, count = nodes.length;
  const radius = width < 420 || height < 340 || count > 6 ? 25 : 32;
  $("stage").style.setProperty("--radius", `${radius}px`);
  Object.assign(stage, { width, height, radius });
  stage.places.clear();
  // Two replicas stand side by side, and four in a square.
  const firstAngle = { 2: -Math.PI, 4: -0.75 * Math.PI }[count] ?? -Math.PI / 2;
  const angles = nodes.map((_, i) => firstAngle + (i * 2 * Math.PI) / count);
  const spread = (values, margin, room) => {
    const low = Math.min(...values), range = Math.max(...values) - low;
    return values.map((value) => (range < 0.01 ? room / 2 : margin + ((value - low) / range) * (room - 2 * margin)));
  };
  const xs = spread(angles.map(Math.cos), radius * 2 + 16, width);
  const ys = spread(angles.map(Math.sin), Math.max(radius + 42, (height - width * 0.75) / 2), height);
  [...$("nodes").children].forEach((element, i) => {
    const x = xs[i], y = ys[i], isAbove = y < height / 2 - 1, caption = element.querySelector(".caption");
    Object.assign(element.style, { left: `${x}px`, top: `${y}px` });
    element.classList.toggle("above", isAbove);
    const captionY = y + (isAbove ? -1 : 1) * (radius + 8 + caption.offsetHeight / 2);
    stage.places.set(nodes[i].id, { x, y, caption: { x, y: captionY, wide: caption.offsetWidth, high: caption.offsetHeight } });
  });
  const canvas = $("canvas"), scale = devicePixelRatio || 1;
  if (canvas.width !== Math.round(width * scale) || canvas.height !== Math.round(height * scale)) {
    canvas.width = Math.round(width * scale);
    canvas.height = Math.round(height * scale);
  }
};

/** The circle of a replica, with its caption; without a `menu` it can be looked at only. */
const replica = (node, view, menu) => {
  const up = node.is !== "down", leads = up && node.leader === node.id;
  const element = h("div", { className: `node ${node.is}${leads ? " leads" : ""}${node.lies ? " lies" : ""}` });
  element.dataset.id = node.id;
  // Without a leader all replicas have the same role, and Paxos has a ballot for each position.
  const hasLeader = !["paxos", "causal", "pow"].includes(view.protocol);
  const role = !up ? "crashed" : node.is === "paused" ? "paused" : hasLeader || node.role === "learner" ? node.role : "";
  const epoch = node.term.split(" ")[0];
  const title = [role, node.lies && "liar", hasLeader && up && view.shows(epoch) && node.term].filter(Boolean).join(", ");
  const promise = up && view.shows(view.protocol === "raft" ? "vote" : "promise") ? promiseWords(node) : "";
  const disc = menu ? h("button", { title: `Act on ${node.id}`, onclick: (event) => menu.node(event.currentTarget, node) }) : h("div");
  disc.className = "disc";
  disc.append(h("b", {}, node.id));
  if (node.timer && view.shows("timer")) disc.append(h("small", { className: "time-left" }, durationWords(node.timer.left)));
  element.append(disc, h("p", { className: "caption" }, h("b", {}, (leads ? "★ " : "") + title), h("span", {}, node.stuck ? "disk stalled" : promise)));
  return element;
};

/** The ends of the way between two replicas: where it leaves their circles. */
const way = (from, to) => {
  const a = stage.places.get(from), b = stage.places.get(to);
  if (!a || !b) return null;
  const dx = b.x - a.x, dy = b.y - a.y, inside = Math.min(0.48, (stage.radius + 8) / (Math.hypot(dx, dy) || 1));
  return [{ x: a.x + dx * inside, y: a.y + dy * inside }, { x: b.x - dx * inside, y: b.y - dy * inside }];
};

/** The middle of a message that has gone the fraction `t` of its way. It stays inside the stage. */
const point = ({ from, to }, t, { wide, lift }) => {
  const [a, b] = way(from, to) ?? [];
  if (!a) return null;
  const x = Math.max(wide / 2, Math.min(a.x + (b.x - a.x) * t, stage.width - wide / 2));
  return { x, y: a.y + (b.y - a.y) * t - lift, angle: Math.atan2(b.y - a.y, b.x - a.x) };
};

const MESSAGE_FONT = "12px system-ui, sans-serif", MESSAGE_HEIGHT = 20, LABELS_MAX = 40, LABEL_LENGTH_MAX = 26;
/** The fractions of its way at which a message may wait, best first. */
const STOPS = [0.36, 0.5, 0.24, 0.62, 0.74, 0.14, 0.86];

/** Where each message waits, and its label. A message keeps its place, and has no label if that would cover another. */
const waiting = (flights, previous) => {
  const context = $("canvas").getContext("2d"), spots = new Map();
  context.font = MESSAGE_FONT;
  const taken = [...stage.places.values()].flatMap(({ x, y, caption }) => [caption, { x, y, wide: stage.radius * 2, high: stage.radius * 2 }]);
  const isFree = (a) => taken.every((b) => Math.abs(a.x - b.x) * 2 > a.wide + b.wide || Math.abs(a.y - b.y) * 2 > a.high + b.high);
  for (const flight of flights) {
    const falsehood = stage.view.protocol === "pbft" || stage.view.protocol === "pow" ? "lie: " : "forged: ";
    const words = (flight.truth ? falsehood : "") + messageLabel(flight.text, flight.from);
    const label = words.length > LABEL_LENGTH_MAX ? `${words.slice(0, LABEL_LENGTH_MAX - 1)}…` : words;
    const stops = previous.has(flight.n) ? [previous.get(flight.n).t, ...STOPS] : STOPS;
    const lifts = flights.length > LABELS_MAX ? [] : [0, MESSAGE_HEIGHT + 3, -MESSAGE_HEIGHT - 3];
    const shapes = [...lifts.map((lift) => ({ label, lift, wide: context.measureText(label).width + 28 })), { label: "", lift: 0, wide: MESSAGE_HEIGHT }];
    const options = shapes.flatMap((shape) => stops.map((t) => ({ ...shape, ...point(flight, t, shape), t, high: MESSAGE_HEIGHT + 2 })));
    const spot = options.find(isFree) ?? options.at(-1);
    taken.push(spot);
    spots.set(flight.n, spot);
  }
  return spots;
};

/** A message is drawn on the canvas. This invisible button lies over it, so that the keyboard can open it. */
const messageButton = (flight, spot) => {
  const name = `${flight.truth ? "False message" : "Message"} from ${flight.from} to ${flight.to}: ${messageLabel(flight.text, flight.from)}`;
  const button = h("button", { title: `Message ${flight.n}`, "aria-label": name, onclick: () => stage.openMessage(button, flight) });
  Object.assign(button.style, { left: `${spot.x}px`, top: `${spot.y}px`, width: `${spot.wide}px`, height: `${MESSAGE_HEIGHT}px` });
  return button;
};

/** Places the replicas and the messages of the present frame, and draws them. */
const layOut = () => {
  const { frame, before } = stage, lost = new Set(frame.lost);
  arrange(frame.nodes);
  const old = before ? new Map(stage.flying.filter((it) => it.ends === "waits").map((it) => [it.flight.n, it.spot])) : new Map();
  const now = waiting(frame.flights, old);
  refill($("messages"), frame.flights.slice(0, LABELS_MAX).map((flight) => messageButton(flight, now.get(flight.n))));
  stage.flying = frame.flights.map((flight) => ({ flight, spot: now.get(flight.n), start: old.get(flight.n)?.t ?? 0, end: now.get(flight.n).t, late: !old.has(flight.n), ends: "waits" }));
  for (const flight of before?.flights ?? []) {
    const spot = old.get(flight.n);
    if (spot && !now.has(flight.n)) stage.flying.push({ flight, spot, start: spot.t, end: lost.has(flight.n) ? spot.t + 0.08 : 1, late: false, ends: lost.has(flight.n) ? "lost" : "arrives" });
  }
  if (!stage.moving) stage.moving = requestAnimationFrame(draw);
};

/** Shows a frame; messages and timers move there from where they were in the one before. */
const show = (frame, before, duration, view, menu) => {
  refill($("nodes"), frame.nodes.map((node) => replica(node, view, menu)));
  Object.assign(stage, { frame, before, view, from: performance.now(), until: performance.now() + (still.matches ? 0 : duration) });
  layOut();
};

/** A timer is an arc around its replica. All arcs have one scale, so the shortest runs out first. */
const drawTimer = (context, node, done, ink) => {
  const share = (timer) => timer.left / (timer.longest || 1);
  const earlier = stage.before?.nodes.find((other) => other.id === node.id)?.timer ?? node.timer;
  const shown = share(earlier) + (share(node.timer) - share(earlier)) * done, { x, y } = stage.places.get(node.id);
  context.lineWidth = 5;
  for (const [colour, part] of [["--line", 1], ["--timer", shown]]) {
    context.strokeStyle = ink(colour);
    context.beginPath();
    context.arc(x, y, stage.radius + 4, -Math.PI / 2, (2 * part - 0.5) * Math.PI);
    context.stroke();
  }
};

/** A message is a pill with its label, and an arrow that points to its receiver. */
const drawMessage = (context, place, spot, tint, paper) => {
  const left = place.x - spot.wide / 2;
  context.fillStyle = tint;
  context.beginPath();
  context.roundRect(left, place.y - MESSAGE_HEIGHT / 2, spot.wide, MESSAGE_HEIGHT, MESSAGE_HEIGHT / 2);
  context.fill();
  context.fillStyle = context.strokeStyle = paper;
  context.fillText(spot.label, left + 20, place.y + 4);
  context.save();
  context.translate(left + MESSAGE_HEIGHT / 2, place.y);
  context.rotate(place.angle);
  context.lineWidth = 1.6;
  context.stroke(new Path2D("M-5 0H5M1 -4L5 0L1 4"));
  context.restore();
};

const draw = (time) => {
  const { frame, width, height } = stage, canvas = $("canvas"), context = canvas.getContext("2d"), scale = devicePixelRatio || 1;
  const style = getComputedStyle(document.documentElement), ink = (name) => style.getPropertyValue(name);
  const line = ink("--line"), bad = ink("--bad"), card = ink("--card");
  context.setTransform(scale, 0, 0, scale, 0, 0);
  context.clearRect(0, 0, width, height);
  const cut = new Set(frame.cut.map(([from, to]) => `${from} ${to}`));
  stage.links = [];
  const ids = frame.nodes.map((node) => node.id);
  ids.forEach((a, i) => ids.slice(i + 1).forEach((b) => {
    const from = way(a, b)[0], to = way(a, b)[1], ways = [cut.has(`${a} ${b}`), cut.has(`${b} ${a}`)];
    stage.links.push({ a, b, from, to, ways });
    const broken = ways[0] || ways[1];
    context.beginPath();
    context.setLineDash(broken ? [3, 7] : []);
    context.strokeStyle = broken ? bad : line;
    context.lineWidth = broken ? 1.5 : 1;
    context.moveTo(from.x, from.y);
    context.lineTo(to.x, to.y);
    context.stroke();
    context.setLineDash([]);
    if (broken) {
      // Where one direction alone is cut, the cross stands near the replica that is not heard.
      const t = ways[0] && ways[1] ? 0.5 : ways[0] ? 0.35 : 0.65, x = from.x + (to.x - from.x) * t, y = from.y + (to.y - from.y) * t;
      context.lineWidth = 2.5;
      context.beginPath();
      context.moveTo(x - 6, y - 6); context.lineTo(x + 6, y + 6); context.moveTo(x + 6, y - 6); context.lineTo(x - 6, y + 6);
      context.stroke();
    }
  }));
  const total = stage.until - stage.from, done = total > 0 ? Math.max(0, Math.min(1, (time - stage.from) / total)) : 1;
  for (const node of frame.nodes) if (node.timer && stage.view.shows("timer")) drawTimer(context, node, done, ink);
  stage.drawn = [];
  context.font = MESSAGE_FONT;
  for (const { flight, spot, start, end, late, ends } of stage.flying) {
    // First everything arrives, then the answers leave.
    const own = Math.max(0, Math.min(1, late ? done * 2 - 1 : done * 2));
    if (late && own <= 0 || ends !== "waits" && own >= 1) continue;
    const place = point(flight, start + (end - start) * ease(own), spot);
    if (!place) continue;
    stage.drawn.push({ flight, ...place, wide: spot.wide });
    context.globalAlpha = ends === "lost" ? 1 - own : flight.until * 1 > frame.time ? 0.55 : 1;
    drawMessage(context, place, spot, ends === "lost" ? bad : ink(messageTone(flight)), card);
    context.globalAlpha = 1;
  }
  stage.moving = done < 1 ? requestAnimationFrame(draw) : 0;
};

/** What was clicked on: a message, or a link. */
const hit = (event) => {
  const edge = $("stage").getBoundingClientRect(), x = event.clientX - edge.left, y = event.clientY - edge.top;
  const near = stage.drawn.map((it) => ({ flight: it.flight, far: Math.hypot(Math.max(0, Math.abs(it.x - x) - (it.wide - MESSAGE_HEIGHT) / 2), it.y - y) })).sort((a, b) => a.far - b.far)[0];
  if (near?.far < 14) return { flight: near.flight };
  const distance = ({ from, to }) => {
    const length = (to.x - from.x) ** 2 + (to.y - from.y) ** 2 || 1;
    const t = Math.max(0, Math.min(1, ((x - from.x) * (to.x - from.x) + (y - from.y) * (to.y - from.y)) / length));
    return Math.hypot(from.x + t * (to.x - from.x) - x, from.y + t * (to.y - from.y) - y);
  };
  const link = stage.links.map((it) => ({ it, far: distance(it) })).sort((a, b) => a.far - b.far)[0];
  return link?.far < 9 ? { link: link.it } : {};
};
