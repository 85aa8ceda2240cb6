// The chain of proof of work: all blocks that any replica has, with their branches and whose best block is which.
const BLOCK = { wide: 56, high: 34, stepX: 68, stepY: 54, tipsInLine: 2, line: 13 };

const drawn = (tag, properties, ...children) => {
  const element = document.createElementNS("http://www.w3.org/2000/svg", tag);
  for (const [name, value] of Object.entries(properties)) element.setAttribute(name, value);
  element.append(...children);
  return element;
};

/** Blocks by name, each with the replicas that have it on their best chain, and those whose best block it is. */
const blocks = (nodes) => {
  const all = new Map();
  for (const node of nodes) {
    for (const entry of node.log) {
      if (!entry.after) continue;
      if (!all.has(entry.mark)) all.set(entry.mark, { ...entry, on: [], tip: [] });
      if (!entry.branch) all.get(entry.mark).on.push(node.id);
      if (entry.state === "decided") all.get(entry.mark).isConfirmed = true;
    }
    const best = node.log.findLast((entry) => !entry.branch);
    if (best?.after) all.get(best.mark).tip.push(node.id);
  }
  return [...all.values()].sort((a, b) => a.at - b.at || b.on.length - a.on.length);
};

const chain = (frame) => {
  const all = blocks(frame.nodes), rows = new Map(), taken = new Set(), names = new Map(all.map((it) => [it.mark, it]));
  $("chain").hidden = !all.length;
  if (!all.length) return;
  // The names below a block wrap, or they would run into the next block's.
  const tipLines = (it) => (it.tip.length === frame.nodes.length ? ["all"] : it.tip.flatMap((_, i) => (i % BLOCK.tipsInLine ? [] : it.tip.slice(i, i + BLOCK.tipsInLine).join(" "))));
  const stepY = BLOCK.stepY + BLOCK.line * (Math.max(1, ...all.map((it) => tipLines(it).length)) - 1);
  const lowest = all[0].at, x = (it) => (it.at - lowest) * BLOCK.stepX + 4, y = (it) => rows.get(it.mark) * stepY + 4;
  for (const it of all) {
    // A block stands next to its parent if no other child does.
    let row = rows.get(it.after) ?? 0;
    while (taken.has(`${it.at} ${row}`)) row += 1;
    rows.set(it.mark, row);
    taken.add(`${it.at} ${row}`);
  }
  const lines = [], boxes = [];
  for (const it of all) {
    const parent = names.get(it.after), state = it.isConfirmed ? "decided" : it.on.length ? "written" : "doomed";
    if (parent) lines.push(drawn("path", { d: `M${x(parent) + BLOCK.wide} ${y(parent) + 17} L${x(it)} ${y(it) + 17}`, class: "tie" }));
    const { content, origin } = cellWords(it, "pow"), text = content.length > 5 ? `${content.slice(0, 4)}…` : content;
    boxes.push(drawn("g", { transform: `translate(${x(it)} ${y(it)})`, class: `block ${state}` },
      drawn("title", {}, `Block ${it.at} ${it.mark}, ${it.text}: ${it.on.length ? `on the best chain of ${it.on.join(", ")}` : "on no best chain any more"}`),
      drawn("rect", { width: BLOCK.wide, height: BLOCK.high, rx: 5 }),
      drawn("text", { x: 6, y: 14 }, text), drawn("text", { x: 6, y: 28, class: "mark" }, origin),
      ...tipLines(it).map((names, i) => drawn("text", { x: 0, y: BLOCK.high + BLOCK.line * (i + 1), class: "tip" }, `▲ ${names}`))));
  }
  const width = (all.at(-1).at - lowest + 1) * BLOCK.stepX, height = (Math.max(...rows.values()) + 1) * stepY + 4;
  const tips = all.filter((it) => it.tip.length).map((it) => `${it.tip.join(", ")} at block ${it.at} ${it.mark}`);
  $("tree").replaceChildren(drawn("svg", { width, height, role: "img", "aria-label": `Best blocks: ${tips.join("; ")}` }, ...lines, ...boxes));
  $("tree").scrollLeft = width;
};
