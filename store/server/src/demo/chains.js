// Draws the members' chains under proof of work: a row for each member and for each abandoned branch, and a column for
// each height that matters. `chains.rs` chooses the heights, and words the story below the table.
/* global element */
/* exported demoChains */

const demoChains = (() => {
  const find = (id) => document.getElementById(id);

  /** The last answer of the route `/chains`, and its text. */
  let view;
  let drawnText = "";

  /** A block counts itself, and the blocks after it. */
  const confirmationsOf = (block, row) => row.blocks.at(-1).height - block.height + 1;

  const blockBox = (block, row) => {
    const isForked = row.member && view.fork !== null && block.height >= view.fork;
    const box = element("div", undefined, row.member ? "block" : "block abandoned");
    box.classList.toggle("forked", Boolean(isForked));
    if (isForked) box.style.setProperty("--side", `var(--member-${row.side % 7})`);
    box.title = `Block ${block.height}: ${block.hash}`;
    // Every hash begins with zeros, so its end tells blocks apart.
    box.append(element("small", `${block.hash.slice(-4)}${block.miner ? ` by ${block.miner}` : ""}`));
    for (const { text, isMinedAgain } of block.writes) {
      box.append(element("b", text));
      if (isMinedAgain) box.append(element("mark", "mined again"));
    }
    if (block.moreWrites) box.append(element("small", `and ${block.moreWrites} more`));
    if (row.member && block.writes.length) {
      const count = confirmationsOf(block, row);
      box.append(element("small", count < view.confirmations ? `${count} of ${view.confirmations} confirmations` : "confirmed"));
    }
    return box;
  };

  const draw = () => {
    const table = element("table");
    const head = table.createTHead().insertRow();
    head.append(element("th", "Block"), ...view.heights.map((height) => element("th", height)));
    const body = table.createTBody();
    for (const row of view.rows) {
      const line = body.insertRow();
      line.append(element("th", row.member ?? "abandoned"));
      view.heights.forEach((height, column) => {
        const block = row.blocks.find((it) => it.height === height);
        const cell = line.insertCell();
        if (!block) return;
        cell.append(blockBox(block, row));
        if (block !== row.blocks[0]) cell.className = view.heights[column - 1] === height - 1 ? "next" : "later";
      });
    }
    find("demo-blocks").replaceChildren(table);
    find("demo-story").replaceChildren(...view.story.map((sentence) => element("p", sentence)));
  };

  const refresh = async () => {
    if (find("demo-chains").hidden) return;
    const text = await (await fetch("/chains")).text();
    if (text === drawnText) return;
    drawnText = text;
    view = JSON.parse(text);
    draw();
  };

  /** What a write that is still in flight waits for. Empty under the other protocols. */
  const progressOf = ({ member, key, value }) => {
    const row = view?.rows.find((it) => it.member === member);
    if (!row) return "";
    const block = row.blocks.findLast((it) => it.writes.some(({ text }) => text === `${key} = ${value}`));
    // A confirmed block has an earlier write of the same value, or the reply is on its way.
    if (!block || confirmationsOf(block, row) > view.confirmations) {
      return `Waiting for a miner. A write is acknowledged once its block has ${view.confirmations} confirmations …`;
    }
    return `It is in block ${block.height} of ${member}, with ${confirmationsOf(block, row)} of ${view.confirmations} confirmations …`;
  };

  return { refresh, progressOf };
})();
