// The panel beside the replicas: their logs in one table, the false messages, the clients' requests, and the legend's words.
/* global $, h, put, cellWords, lieWords */
/* exported renderPanel, lieParagraphs */

/** The table has at least this many positions, so that it does not change its shape with the first writes. */
const COLUMNS_MIN = 5;
/** The positions in the table: the latest ones. */
const COLUMNS_MAX = 30;

const CELL_STATES = { pending: "in memory only", written: "stored on disk", decided: "decided", doomed: "will be lost" };
const DECIDED_NAMES = { causal: "visible to readers", pow: "confirmed" };
/** Basic Paxos proposes a beaten value again at a later position, and a fork that is behind can still win. */
const DOOMED_NAMES = { paxos: "has lost its position", pow: "on no best chain now" };

/** The entries of a replica by position. Of a chain, only the best branch counts. */
const entriesOf = (node) => new Map(node.log.filter((cell) => !cell.branch).map((cell) => [cell.at, cell]));

const positionsOf = (nodes) => {
  const ends = nodes.map((node) => Math.max(node.base, ...entriesOf(node).keys()));
  const last = Math.max(COLUMNS_MIN, ...ends);
  const first = Math.max(1, last - COLUMNS_MAX + 1);
  return Array.from({ length: last - first + 1 }, (_, i) => first + i);
};

/** Whether two replicas have decided different values at this position. */
const hasConflict = (nodes, position) => {
  const cells = nodes.map((node) => entriesOf(node).get(position));
  return new Set(cells.filter((cell) => cell?.state === "decided").map((cell) => cell.text)).size > 1;
};

const logCell = (cell, view) => {
  const { content, epoch, origin } = cellWords(cell, view.protocol);
  const state = cell.state === "doomed" && view.hidesFate ? "written" : cell.state;
  const stateName = (state === "doomed" && DOOMED_NAMES[view.protocol]) || CELL_STATES[state];
  const title = `Position ${cell.at}: ${cell.text === "∅" ? "an empty entry" : cell.text}, ${origin}, ${stateName}`;
  const element = h("div", { className: `cell ${state}`, title, role: "img", "aria-label": title }, content);
  element.classList.toggle("blank", cell.text === "∅" || content !== cell.text && /^(∅|members) /.test(cell.text));
  if (!epoch || view.shows(epoch)) element.append(h("small", {}, origin));
  return element;
};

const logRow = (node, positions, view) => {
  const row = h("tr", { className: node.is, "data-id": node.id }, h("th", { scope: "row" }, node.id));
  const covered = positions.filter((position) => position <= node.base).length;
  if (covered) {
    const title = `A snapshot replaces the entries up to position ${node.base}`;
    row.append(h("td", { colSpan: covered }, h("div", { className: "cell decided snapshot", title }, "snapshot")));
  }
  const entries = entriesOf(node);
  for (const position of positions.slice(covered)) {
    const cell = entries.get(position);
    // A frame holds only the latest entries of a long log.
    const isOmitted = node.hidden > 0 && position < node.log[0].at;
    const content = cell ? logCell(cell, view) : h("div", { className: "cell vacant" }, isOmitted ? "…" : "");
    row.append(h("td", { "data-position": position }, content));
  }
  return row;
};

const renderLogs = (frame, view) => {
  const positions = positionsOf(frame.nodes);
  const head = h("tr", {}, h("td"));
  for (const position of positions) {
    const isConflict = Boolean(frame.violation) && hasConflict(frame.nodes, position);
    head.append(h("th", { scope: "col", className: isConflict ? "conflict" : "" }, isConflict ? `${position}: conflict` : position));
  }
  // After a violation two values may both be decided, so neither of them is the one that will be lost.
  const hidesFate = view.hidesFate || Boolean(frame.violation);
  const rows = frame.nodes.map((node) => logRow(node, positions, { ...view, hidesFate }));
  $("logs").style.setProperty("--columns", positions.length);
  $("logs").replaceChildren(h("thead", {}, head), h("tbody", {}, ...rows));
  $("log-scroller").scrollLeft = $("log-scroller").scrollWidth;
};

const requestOutcome = (request) => {
  if (request.state === "waiting") return "waiting…";
  if (request.state === "refused") return "refused";
  if (request.state === "unanswered") return "no answer";
  if (request.kind === "write") return "✓ acknowledged";
  return request.value ? `returns ${request.value}` : "returns nothing";
};

const requestItem = (request) => {
  const names = { write: `write ${request.value}`, read: "linearizable read", "local-read": "local read" };
  const outcome = h("b", { className: request.state }, requestOutcome(request));
  return h("li", {}, h("span", {}, `${names[request.kind]} at ${request.node}`), outcome);
};

/** What a false message claims, and what is true. */
const lieParagraphs = (text, truth, protocol) => {
  const words = lieWords(text, truth, protocol);
  return [
    h("p", { className: "claim" }, h("b", {}, "It claims: "), `“${words.claim}”`),
    h("p", { className: "truth" }, h("b", {}, "The true message: "), `“${words.truth}”`),
  ];
};

/** Lists the false messages in flight. Messages that read the same share an item. */
const renderFalseMessages = (frame, view) => {
  const groups = new Map();
  for (const flight of frame.flights.filter((flight) => flight.truth)) {
    const key = JSON.stringify(lieWords(flight.text, flight.truth, view.protocol));
    groups.set(key, [...groups.get(key) ?? [], flight]);
  }
  const items = [...groups.values()].map((flights) => {
    const links = flights.map((flight) => `${flight.from} → ${flight.to}`).join(", ");
    return h("li", {}, h("h2", {}, `False message: ${links}`), ...lieParagraphs(flights[0].text, flights[0].truth, view.protocol));
  });
  $("false-messages").hidden = !items.length;
  $("false-messages").replaceChildren(...items);
};

/** Shows a frame's logs and requests. `view` says which details are shown; see `currentView`. */
const renderPanel = (frame, view) => {
  renderLogs(frame, view);
  renderFalseMessages(frame, view);
  $("clients").hidden = !frame.requests.length;
  $("requests").replaceChildren(...frame.requests.map(requestItem));
  $("requests").scrollTop = $("requests").scrollHeight;
  put("legend-decided", DECIDED_NAMES[view.protocol] ?? "decided");
  put("legend-doomed", DOOMED_NAMES[view.protocol] ?? CELL_STATES.doomed);
  put("legend-timer-name", view.protocol === "pbft" ? "view-change timer" : "election timer");
  $("legend-timer").hidden = !view.shows("timer") || ["paxos", "causal", "pow"].includes(view.protocol);
};
