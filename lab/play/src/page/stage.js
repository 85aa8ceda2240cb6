// The stage: replicas as boxes, links and messages on a canvas above them.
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
  width: 0, height: 0, places: new Map(), names: new Map(), frame: null, flying: [], drawn: [], links: [], moving: 0, from: 0, until: 0,
};
const still = matchMedia("(prefers-reduced-motion: reduce)");
const ease = (t) => (t < 0.5 ? 2 * t * t : 1 - 2 * (1 - t) * (1 - t));

/** Replicas stand in a ring; on narrow screens in two columns. */
const arrange = (nodes) => {
  const width = $("stage").clientWidth, count = nodes.length, narrow = width < 640;
  const box = narrow ? Math.min(220, width / 2 - 36) : Math.min(210, width / (count > 5 ? 4.6 : 3.8));
  $("stage").style.setProperty("--width", `${box}px`);
  const tall = Math.max(130, ...[...document.querySelectorAll(".node")].map((box) => box.offsetHeight));
  const rows = Math.ceil(count / 2);
  const height = narrow ? rows * (tall + 44) + 10 : Math.max(count === 2 ? 0 : 420, (count > 5 ? 4.2 : count > 3 ? 3.3 : count > 2 ? 2.6 : 1.4) * (tall + 20));
  stage.width = width;
  stage.height = height;
  stage.places.clear();
  // The ring is stretched until it fills the stage; two replicas stand side by side.
  const angles = nodes.map((_, i) => (count === 2 ? Math.PI * (1 - i) : -Math.PI / 2 + (i * 2 * Math.PI) / count));
  const spread = (values, size, room) => {
    const low = Math.min(...values), range = Math.max(...values) - low;
    return values.map((value) => (range < 0.01 ? room / 2 : size / 2 + 12 + ((value - low) / range) * (room - size - 24)));
  };
  const xs = spread(angles.map(Math.cos), box, width), ys = spread(angles.map(Math.sin), tall, height);
  nodes.forEach((node, i) => {
    const x = narrow ? (i % 2 ? width - box / 2 - 6 : box / 2 + 6) : xs[i];
    const y = narrow ? (Math.floor(i / 2) + 0.5) * (height / rows) : ys[i];
    stage.places.set(node.id, { x, y });
  });
  $("stage").style.height = `${height}px`;
  for (const element of document.querySelectorAll(".node")) {
    const place = stage.places.get(element.dataset.id);
    if (!place) continue;
    Object.assign(element.style, { left: `${place.x}px`, top: `${place.y}px` });
    Object.assign(place, { wide: element.offsetWidth / 2, high: element.offsetHeight / 2 });
  }
  const canvas = $("canvas"), scale = devicePixelRatio || 1;
  if (canvas.width !== Math.round(width * scale) || canvas.height !== Math.round(height * scale)) {
    canvas.width = Math.round(width * scale);
    canvas.height = Math.round(height * scale);
  }
};

const says = { pending: "in memory only", written: "on disk", decided: "decided", doomed: "about to be lost" };

const cell = (entry) => {
  const name = `${entry.at}: ${entry.text} (${entry.mark}), ${says[entry.state]}`;
  const item = h("li", { className: `cell ${entry.state}${entry.branch ? " fork" : ""}`, title: name });
  item.setAttribute("aria-label", name);
  item.append(entry.text, h("small", {}, `${entry.at} ${entry.mark}`));
  return item;
};

/** The box of a replica; without `act` it can be looked at only. */
const box = (node, act, menu) => {
  const up = node.is !== "down", leads = up && node.leader === node.id;
  const element = h("div", { className: `node ${node.is}${leads ? " leads" : ""}${node.lies ? " lies" : ""}`, role: "listitem" });
  element.dataset.id = node.id;
  element.setAttribute("aria-label", `${node.id}, ${up ? node.role : "down"}`);
  const role = !up ? "down" : node.is === "paused" ? "paused" : node.lies ? `${node.role}, lies` : node.role;
  element.append(h("h3", {}, node.id, h("span", {}, (leads ? "★ " : "") + role)));
  element.append(h("p", { title: node.promise }, [node.term, node.stuck ? "disk stalled" : ""].filter(Boolean).join(", ") || (up ? "has no leader and needs none" : "only its disk is left")));
  element.append(h("p", { title: node.promise }, node.promise || " "));
  const log = h("ol", { className: "log" });
  log.setAttribute("aria-label", `Log of ${node.id}`);
  const shown = node.log.slice(-10), left = node.hidden + node.log.length - shown.length;
  if (node.base) log.append(h("li", { className: "cell decided", title: `A snapshot covers everything up to ${node.base}` }, `≤${node.base}`));
  if (left) log.append(h("li", { className: "cell", title: `${left} more` }, `+${left}`));
  log.append(...shown.map(cell));
  element.append(log);
  if (!act) return element;
  const button = (name, title, run) => h("button", { title, onclick: run }, name);
  element.append(h("div", { className: "row" },
    up ? button("Write", `A client writes at ${node.id}`, (event) => menu.write(event.target, node)) : null,
    up ? button("Crash", `${node.id} loses its memory`, () => act(`crash ${node.id}`)) : button("Restart", `${node.id} starts from its disk`, () => act(`restart ${node.id}`)),
    button("More", `More about ${node.id}`, (event) => menu.node(event.target, node))));
  return element;
};

const hues = [212, 280, 28, 165, 330, 95, 190, 250];
const colour = (kind) => {
  let sum = 0;
  for (const letter of kind) sum = (sum * 31 + letter.charCodeAt(0)) % 9973;
  return `hsl(${hues[sum % hues.length]} 65% ${matchMedia("(prefers-color-scheme: dark)").matches ? 68 : 38}%)`;
};

/** Where a message waits: on the right side of the way, in the order of sending. */
const waiting = (flights) => {
  const ways = new Map(), places = new Map();
  for (const flight of flights) {
    const name = `${flight.from} ${flight.to}`;
    if (!ways.has(name)) ways.set(name, []);
    ways.get(name).push(flight);
  }
  for (const all of ways.values()) {
    all.forEach((flight, i) => {
      places.set(flight.n, 0.75 - (0.5 * (i + 0.5)) / all.length);
      const own = flight.truth ? `${flight.kind} (lie)` : flight.kind;
      // Names of many on one way would cover one another.
      stage.names.set(flight.n, all.length < 4 ? own : i ? "" : `${all.length} messages`);
    });
  }
  return places;
};

/** The ends of the way between two replicas: where it leaves the boxes. */
const way = (from, to) => {
  const a = stage.places.get(from), b = stage.places.get(to);
  if (!a || !b) return null;
  const dx = b.x - a.x, dy = b.y - a.y;
  const inside = (place) => Math.min(place.wide / Math.abs(dx || 1e-9), place.high / Math.abs(dy || 1e-9), 0.48);
  const leaves = inside(a), enters = 1 - inside(b);
  return [{ x: a.x + dx * leaves, y: a.y + dy * leaves }, { x: a.x + dx * enters, y: a.y + dy * enters }];
};

const point = (from, to, t) => {
  const [a, b] = way(from, to) ?? [];
  if (!a) return null;
  const length = Math.hypot(b.x - a.x, b.y - a.y) || 1;
  return { x: a.x + (b.x - a.x) * t - ((b.y - a.y) / length) * 9, y: a.y + (b.y - a.y) * t + ((b.x - a.x) / length) * 9 };
};

/** Shows a frame; messages move there from where they were in the one before. */
const show = (frame, before, duration, act, menu) => {
  refill($("nodes"), frame.nodes.map((node) => box(node, act, menu)));
  arrange(frame.nodes);
  stage.names.clear();
  const now = waiting(frame.flights), old = waiting(before?.flights ?? []), lost = new Set(frame.lost);
  const flying = frame.flights.map((flight) => ({ flight, start: old.get(flight.n) ?? 0, end: now.get(flight.n), late: !old.has(flight.n), ends: "waits" }));
  for (const flight of before?.flights ?? []) {
    if (!now.has(flight.n)) flying.push({ flight, start: old.get(flight.n), end: lost.has(flight.n) ? old.get(flight.n) + 0.08 : 1, late: false, ends: lost.has(flight.n) ? "lost" : "arrives" });
  }
  Object.assign(stage, { frame, flying, from: performance.now(), until: performance.now() + (still.matches ? 0 : duration) });
  if (!stage.moving) stage.moving = requestAnimationFrame(draw);
};

const draw = (time) => {
  const { frame, width, height } = stage, canvas = $("canvas"), context = canvas.getContext("2d"), scale = devicePixelRatio || 1;
  const style = getComputedStyle(document.documentElement), ink = (name) => style.getPropertyValue(name);
  const line = ink("--line"), bad = ink("--bad"), text = ink("--ink"), card = ink("--card");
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
  const total = stage.until - stage.from, done = total > 0 ? Math.min(1, (time - stage.from) / total) : 1;
  const named = stage.flying.length <= 28 && width >= 640;
  stage.drawn = [];
  context.font = "11px system-ui, sans-serif";
  for (const { flight, start, end, late, ends } of stage.flying) {
    // First everything arrives, then the answers leave.
    const own = Math.max(0, Math.min(1, late ? done * 2 - 1 : done * 2));
    if (late && own <= 0 || ends !== "waits" && own >= 1) continue;
    const place = point(flight.from, flight.to, start + (end - start) * ease(own));
    if (!place) continue;
    const tint = flight.truth ? bad : colour(flight.kind);
    stage.drawn.push({ flight, ...place });
    context.globalAlpha = ends === "lost" ? 1 - own : flight.until * 1 > frame.time ? 0.55 : 1;
    context.fillStyle = ends === "lost" ? bad : tint;
    context.beginPath();
    if (flight.truth) { context.moveTo(place.x, place.y - 8); context.lineTo(place.x + 8, place.y + 6); context.lineTo(place.x - 8, place.y + 6); context.closePath(); }
    else context.arc(place.x, place.y, named ? 6 : 4, 0, 7);
    context.fill();
    if (named) {
      const label = stage.names.get(flight.n) ?? "";
      context.lineWidth = 3;
      context.strokeStyle = card;
      context.strokeText(label, place.x + 9, place.y + 4);
      context.fillStyle = text;
      context.fillText(label, place.x + 9, place.y + 4);
    }
    context.globalAlpha = 1;
  }
  stage.moving = done < 1 ? requestAnimationFrame(draw) : 0;
};

/** What was clicked on: a message, or a link. */
const hit = (event) => {
  const edge = $("stage").getBoundingClientRect(), x = event.clientX - edge.left, y = event.clientY - edge.top;
  const near = stage.drawn.map((it) => ({ flight: it.flight, far: Math.hypot(it.x - x, it.y - y) })).sort((a, b) => a.far - b.far)[0];
  if (near?.far < 14) return { flight: near.flight };
  const distance = ({ from, to }) => {
    const length = (to.x - from.x) ** 2 + (to.y - from.y) ** 2 || 1;
    const t = Math.max(0, Math.min(1, ((x - from.x) * (to.x - from.x) + (y - from.y) * (to.y - from.y)) / length));
    return Math.hypot(from.x + t * (to.x - from.x) - x, from.y + t * (to.y - from.y) - y);
  };
  const link = stage.links.map((it) => ({ it, far: distance(it) })).sort((a, b) => a.far - b.far)[0];
  return link?.far < 9 ? { link: link.it } : {};
};
