"use strict";
// Makes the operations of the verdict links to the events that concern them. It runs after the diagram's script.
/* global $, D, N, at, kind, around, choose, clock, drawMap, pick, textOf, whoOf, matching:writable */
{
  const trails = JSON.parse($("trails").textContent);
  const element = (tag, properties) => Object.assign(document.createElement(tag), properties);
  const cited = element("ul", { id: "cited", ariaLabel: "Operations of the verdict" });
  const details = element("ol", { id: "trail", ariaLabel: "Messages and faults that concern the operation" });

  const item = (textContent, action) => {
    const link = element("a", { href: "#picture", textContent, title: textContent });
    link.onclick = event => { event.preventDefault(); action(); };
    const line = element("li");
    line.append(link);
    return line;
  };

  const eventItem = i => {
    const line = item(`${clock(at[i])}, ${whoOf(i)}: ${textOf(i)}`, () => {
      around(at[i]);
      pick(i, false);
      $("picture").scrollIntoView({ block: "nearest" });
    });
    line.className = D.kinds[kind[i]];
    return line;
  };

  /** Whether the diagram shows only the events of a trail. */
  let isFiltering = false;

  const markCurrent = number => cited.querySelectorAll("a").forEach((link, other) => link.setAttribute("aria-current", other === number));

  const filterBy = trail => {
    isFiltering = Boolean(trail?.events.length);
    matching = isFiltering ? new Uint8Array(N) : null;
    for (const i of trail?.events ?? []) matching[i] = 1;
    $("wanted").value = "";
    $("found").textContent = isFiltering ? `Only the ${trail.events.length} of ${N.toLocaleString("en")} events that concern the operation` : "";
    choose();
    drawMap();
  };

  // The number after the last operation shows all events again.
  const open = number => {
    const trail = trails[number];
    markCurrent(number);
    details.replaceChildren(...(trail?.events ?? []).map(eventItem));
    filterBy(trail);
    if (trail) around(trail.time);
    pick(trail?.own ?? -1, false);
  };

  // The list of the trail stays, so that the page does not move under the pointer.
  addEventListener("leave", () => {
    if (!isFiltering) return;
    markCurrent(trails.length);
    filterBy(null);
    pick(-1, false);
  });
  $("wanted").addEventListener("input", () => {
    isFiltering = false;
    markCurrent(-1);
  });

  const titles = [...trails.map(trail => `${clock(trail.time)}: ${trail.text}`), "Show all events"];
  cited.append(...titles.map((title, number) => item(title, () => open(number))));
  $("story").before(cited, details);
  // The last write is the one that was lost or overlooked. The diagram knows its width after its first frame.
  requestAnimationFrame(() => open(Math.max(0, trails.findLastIndex(trail => trail.writes))));
}
