"use strict";
// The recorded run: columns of numbers, texts that are put together when they are needed, and places found by time.
const $ = id => document.getElementById(id);
const D = JSON.parse($("data").textContent), N = D.count, ROWS = D.nodes.length;
$("data").textContent = "";
const MESSAGE = 0, LOST = 1, APPLIED = 2, VIOLATION = D.kinds.length - 1;
const HOLE = "\u0001";

function bytes(name) {
  const raw = atob(D[name]), out = new Uint8Array(raw.length);
  for (let i = 0; i < raw.length; i++) out[i] = raw.charCodeAt(i);
  D[name] = null;
  return out;
}
// Reads a number of seven bits a byte at `place`, and moves on.
let place = 0;
function next(from) {
  let value = 0, unit = 1, byte;
  do { byte = from[place++]; value += (byte & 127) * unit; unit *= 128; } while (byte > 127);
  return value;
}

// For each event: its time, its kind, its replica (0: none, else its row and one), a message's receiver and flight.
const at = new Float64Array(N), kind = new Uint8Array(N), from = new Uint16Array(N), to = new Uint16Array(N), took = new Float64Array(N);
const texts = bytes("texts"), textAt = new Uint32Array(N), forms = D.forms.map(form => form.split(HOLE));
for (const [name, column] of [["kind", kind], ["from", from]]) {
  const all = bytes(name);
  place = 0;
  for (let i = 0; i < N; i++) column[i] = next(all);
}
{
  const all = bytes("at");
  place = 0;
  for (let i = 0, time = 0; i < N; i++) at[i] = time += next(all);
  for (const [name, column] of [["to", to], ["took", took]]) {
    const some = bytes(name);
    place = 0;
    for (let i = 0; i < N; i++) if (kind[i] <= LOST) column[i] = next(some);
  }
  place = 0;
  for (let i = 0; i < N; i++) {
    textAt[i] = place;
    for (let holes = forms[next(texts)].length - 1; holes > 0; holes--) next(texts);
  }
}
const isMessage = i => kind[i] <= LOST;
const END = Math.max(1, D.end);

function textOf(i) {
  place = textAt[i];
  const form = forms[next(texts)];
  let text = form[0];
  for (let part = 1; part < form.length; part++) text += next(texts) + form[part];
  return text;
}
const nameOf = row => row ? D.nodes[row - 1] : "cluster";
const whoOf = i => isMessage(i) ? `${nameOf(from[i])} → ${nameOf(to[i])}` : nameOf(from[i]);

/** The first place in a sorted list, from `low` on, whose value is not below `value`. */
function first(list, value, low = 0) {
  let high = list.length;
  while (low < high) { const middle = (low + high) >> 1; if (list[middle] < value) low = middle + 1; else high = middle; }
  return low;
}

// The shown events, by time; of each replica, the times of what it sent, lost, applied, and of the rest.
const SENT = 0, MISSED = 1, DONE = 2, REST = 3, CLASSES = 4, BLOCK = 256;
const hidden = new Set();
let matching = null, order, times, series, reach, peaks;
function choose() {
  const counts = new Uint32Array((ROWS + 1) * CLASSES), classOf = i => kind[i] === APPLIED ? DONE : isMessage(i) ? SENT : REST;
  const isShown = i => !hidden.has(kind[i]) && (!matching || matching[i] === 1);
  let shown = 0;
  for (let i = 0; i < N; i++) if (isShown(i)) { shown++; counts[from[i] * CLASSES + classOf(i)]++; if (kind[i] === LOST) counts[from[i] * CLASSES + MISSED]++; }
  order = new Uint32Array(shown); times = new Float64Array(shown);
  series = Array.from(counts, count => new Float64Array(count));
  // The latest arrival of each block of events: which earlier messages still fly.
  reach = new Float64Array(Math.ceil(shown / BLOCK));
  counts.fill(0);
  const add = (list, time) => { series[list][counts[list]++] = time; };
  for (let i = 0, n = 0; i < N; i++) if (isShown(i)) {
    const row = from[i] * CLASSES;
    add(row + classOf(i), at[i]);
    if (kind[i] === LOST) add(row + MISSED, at[i]);
    const block = Math.floor(n / BLOCK);
    reach[block] = Math.max(reach[block], at[i] + took[i]);
    order[n] = i; times[n++] = at[i];
  }
  peaks = new Map();
}

/** The largest number of messages, and of marks, that one replica has in a bin of this width: the scale of the bars. */
function peak(width) {
  let found = peaks.get(width);
  if (found) return found;
  found = [1, 1];
  const most = (lists, side) => {
    const places = lists.map(() => 0);
    let count = 0, bin = -1;
    for (;;) {
      let soonest = -1;
      for (let l = 0; l < lists.length; l++) if (places[l] < lists[l].length && (soonest < 0 || lists[l][places[l]] < lists[soonest][places[soonest]])) soonest = l;
      if (soonest < 0) break;
      const now = Math.floor(lists[soonest][places[soonest]++] / width);
      count = now === bin ? count + 1 : 1;
      bin = now;
      if (count > found[side]) found[side] = count;
    }
  };
  for (let row = 1; row <= ROWS; row++) {
    const all = row * CLASSES;
    most([series[all + SENT]], 0);
    most([series[all + DONE], series[all + REST]], 1);
  }
  peaks.set(width, found);
  return found;
}

// Which events contain a text. It takes a while for a million, so it is done in slices.
let search = 0;
async function match(wanted, tell) {
  const turn = ++search;
  wanted = wanted.trim().toLowerCase();
  if (!wanted) { matching = null; choose(); tell(1); return; }
  const fits = new Uint8Array(N);
  const names = D.kinds.map(name => name.includes(wanted));
  let pause = performance.now() + 12;
  for (let i = 0; i < N; i++) {
    if (names[kind[i]]) fits[i] = 1;
    else fits[i] = `${whoOf(i)} ${textOf(i)}`.toLowerCase().includes(wanted) ? 1 : 0;
    if ((i & 1023) === 0 && performance.now() > pause) {
      tell(i / N);
      await new Promise(go => setTimeout(go));
      if (turn !== search) return;
      pause = performance.now() + 12;
    }
  }
  matching = fits;
  choose();
  tell(1);
}

// The roles of each replica, and the times in which it was down.
const standings = D.nodes.map(() => []), downs = D.nodes.map(() => []);
for (const [row, begin, end, rank, role, term] of D.standings) standings[row - 1].push({ begin, end, rank, role, term });
standings.forEach((list, row) => list.forEach((standing, n) => {
  const end = n + 1 < list.length ? list[n + 1].begin : END;
  if (end > standing.end) downs[row].push([standing.end, end]);
}));
const leaderAt = time => {
  const n = first(reignStarts, time + 1) - 1;
  return n >= 0 && D.reigns[n][2] > time ? D.reigns[n] : null;
};
const reignStarts = D.reigns.map(reign => reign[1]);
const elections = D.leaders ? reignStarts : [];
const violations = D.violation === null ? [] : [D.violation];

// Faults lie in lanes, so that they do not cover one another.
const LANES_MAX = 4;
const faultStarts = Float64Array.from(D.faults, fault => fault[1]), faultEnds = Float64Array.from(D.faults, fault => fault[2]), faultLanes = new Uint8Array(D.faults.length);
let lanes = 0;
{
  const ends = [];
  for (let n = 0; n < D.faults.length; n++) {
    // One without a length has room for its mark.
    const end = Math.max(faultEnds[n], faultStarts[n] + END / 200);
    let lane = ends.findIndex(other => other <= faultStarts[n]);
    if (lane < 0) lane = ends.length < LANES_MAX ? ends.length : ends.indexOf(Math.min(...ends));
    ends[lane] = Math.max(ends[lane] ?? 0, end);
    faultLanes[n] = lane;
  }
  lanes = ends.length;
}
choose();
