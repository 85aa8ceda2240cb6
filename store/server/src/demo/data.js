// The data on the demo's dashboard: what each member holds, and the form for a visitor's reads and writes.
// Keys and values are the users' text, so they reach the page only through `textContent`.
/* exported demoData */

const demoData = (() => {
  const find = (id) => document.getElementById(id);

  /** The last answer of the route `/data`. */
  let holdings = { keys: [], hasMore: false, members: {} };

  const textElement = (name, text, className = "") => Object.assign(document.createElement(name), { textContent: text, className });

  /** Whether the members that answer hold different values for the key with this index. */
  const differs = (index) => {
    const copies = Object.values(holdings.members).filter(Boolean);
    return new Set(copies.map((values) => values[index])).size > 1;
  };

  const pair = (key, value, index) => {
    const row = textElement("div", "", differs(index) ? "differs" : "");
    row.append(textElement("dt", key), value === null ? textElement("dd", "missing", "missing") : textElement("dd", value));
    return row;
  };

  /** Fills the list of each member's card. */
  const draw = () => {
    for (const list of document.querySelectorAll("#demo-members dl[data-member]")) {
      const values = holdings.members[list.dataset.member];
      if (values?.length) list.replaceChildren(...holdings.keys.map((key, index) => pair(key, values[index], index)));
      else list.replaceChildren(textElement("div", values ? "no keys yet" : "no answer", "missing"));
    }
    find("demo-differs").hidden = !holdings.keys.some((_, index) => differs(index));
    find("demo-more").hidden = !holdings.hasMore;
  };

  const refresh = async () => {
    const answer = await (await fetch("/data")).json();
    // An unchanged list is left alone, so that its text can be selected.
    if (JSON.stringify(answer) === JSON.stringify(holdings)) return;
    holdings = answer;
    draw();
  };

  /** The call that the form describes, at this member. `kind` is "write" or "read". */
  const callAt = (kind, member) => {
    const fields = find("demo-form").elements;
    return { call: kind, member, key: fields.key.value, value: fields.value.value, level: fields.level.value };
  };

  /** Shows only the levels that the protocol gives, strongest first, and selects one if none of them is selected. */
  const offerLevels = (levels) => {
    const choices = find("demo-form").elements.level;
    for (const choice of choices) choice.parentElement.hidden = !levels.includes(choice.value);
    if (!levels.includes(choices.value)) choices.value = levels[0];
  };

  for (const button of document.querySelectorAll("#demo-form [data-value]")) {
    button.addEventListener("click", () => {
      find("demo-form").elements.value.value = button.dataset.value;
    });
  }
  find("demo-form").addEventListener("submit", (event) => event.preventDefault());

  return { draw, refresh, callAt, offerLevels };
})();
