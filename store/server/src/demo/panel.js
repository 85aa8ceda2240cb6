// The demo's part of the dashboard: draws the members, their links and their buttons.
// The block keeps these names apart from those of the page's own script.
/* global demoData, demoChains, demoHint, demoReplies, drawCluster */
{
  const REFRESH_MS = 500;
  const find = (id) => document.getElementById(id);

  /** The members as last drawn. Buttons are replaced only after a change, so that a click is not lost. */
  let drawnState = "";

  const svgElement = (name, attributes, text = "") => {
    const element = document.createElementNS("http://www.w3.org/2000/svg", name);
    for (const [attribute, value] of Object.entries(attributes)) element.setAttribute(attribute, value);
    element.textContent = text;
    return element;
  };

  /** The members stand in a circle, with the first one at the top. */
  const position = (place, count) => {
    const angle = (2 * Math.PI * place) / count;
    const radius = count === 1 ? 0 : 104;
    return { x: 150 + radius * Math.sin(angle), y: (count === 3 ? 158 : 136) - radius * Math.cos(angle) };
  };

  const linkState = (one, other) => {
    if (one.isStopped || other.isStopped) return "down";
    if (other.isWitness && !one.reachesWitness) return "cut";
    if (other.isWitness) return other.delayMs ? "delayed" : "working";
    if (one.side !== other.side) return "cut";
    return one.delayMs || other.delayMs ? "delayed" : "working";
  };

  const role = (member) => {
    if (member.isStopped) return "stopped";
    if (member.isLying) return "lying";
    if (member.isLeader) return "leader";
    return member.isCut ? "cut" : "";
  };

  const drawPicture = (members) => {
    const links = [];
    const circles = [];
    members.forEach((member, place) => {
      const here = position(place, members.length);
      members.slice(0, place).forEach((other, otherPlace) => {
        const there = position(otherPlace, members.length);
        links.push(svgElement("line", { x1: here.x, y1: here.y, x2: there.x, y2: there.y, class: linkState(member, other) }));
      });
      const group = svgElement("g", { class: role(member), transform: `translate(${here.x} ${here.y})` });
      group.append(
        svgElement("circle", { r: member.isWitness ? 40 : members.length > 10 ? 20 : 27 }),
        svgElement("text", { y: role(member) ? 0 : 5 }, member.name),
        svgElement("text", { y: 12, class: "role" }, role(member)),
      );
      circles.push(group);
    });
    find("demo-picture").replaceChildren(...links, ...circles);
  };

  const callTitle = ({ call, key, value, level, member }) => (call === "write" ? `Write ${key} = ${value} at ${member}` : `Read ${key} at ${member}, as ${level}`);

  const button = (label, member, action, isPossible) => {
    const element = document.createElement("button");
    element.textContent = label;
    element.disabled = !isPossible;
    element.setAttribute("aria-label", `${label} ${member.name}`);
    element.addEventListener("click", () => {
      if (typeof action !== "string") return demoReplies.perform(`${label} ${member.name}`, action);
      const call = demoData.callAt(action, member.name);
      return demoReplies.perform(callTitle(call), call);
    });
    return element;
  };

  const buttonRow = (className, ...buttons) => {
    const row = document.createElement("div");
    row.className = className;
    row.append(...buttons);
    return row;
  };

  const memberCard = (member, mayLie) => {
    const members = [member.name];
    const hasFault = member.isCut || member.isStopped || member.isLying || member.delayMs > 0;
    const name = document.createElement("b");
    name.textContent = member.name;
    const description = document.createElement("span");
    description.textContent = member.description;

    const card = document.createElement("li");
    card.className = hasFault ? "faulty" : "";
    card.append(name, description);
    if (!member.isWitness) {
      const data = document.createElement("dl");
      if (!member.isProxy) data.dataset.member = member.name;
      card.append(data, buttonRow("calls", button("Write", member, "write", !member.isStopped), button("Read", member, "read", !member.isStopped)));
    }
    if (member.isProxy) return card;
    const faults = buttonRow(
      "faults",
      button("Cut", member, { action: "cut", members }, !member.isCut),
      button("Delay", member, { action: "delay", member: member.name, duration: demoHint.delay() }, member.delayMs === 0),
      member.isStopped ? button("Start", member, { action: "start", members }, true) : button("Stop", member, { action: "stop", members }, true),
    );
    if (mayLie) faults.append(button("Lie", member, { action: "lie", members }, !member.isLying));
    faults.append(button("Heal", member, { action: "heal", members }, hasFault));
    card.append(faults);
    return card;
  };

  /** Replaces the cards. The keyboard's focus stays on the button in the same place, or else in the same row. */
  const drawCards = (cards) => {
    const buttons = () => [...find("demo-members").querySelectorAll("button")];
    const place = buttons().indexOf(document.activeElement);
    find("demo-members").replaceChildren(...cards);
    const same = buttons()[place];
    const successor = same?.disabled ? same.parentElement.querySelector("button:enabled:last-child") ?? same.closest("li").querySelector(".faults :enabled") : same;
    successor?.focus({ preventScroll: true });
  };

  /** Shows whether the demo runs. Its members are in its process, so they end with it. */
  const setEnded = (hasEnded) => {
    if (hasEnded === Boolean(document.body.dataset.ended)) return;
    document.body.dataset.ended = hasEnded ? "yes" : "";
    drawnState = "";
    demoHint.forget();
    drawCluster();
  };

  const refresh = async () => {
    const text = await fetch("/state").then((response) => response.text(), () => null);
    setEnded(text === null);
    if (text === null || text === drawnState) return;
    drawnState = text;
    const { home, mayLie, hasChain, members, witness, levels, experiment } = JSON.parse(text);
    document.body.dataset.home = home;
    const everybody = witness ? [witness, ...members] : members;
    find("demo-cut-link").hidden = !witness;
    find("demo-chains").hidden = !hasChain;
    demoHint.show(experiment, levels[0]);
    drawPicture(everybody);
    const proxies = mayLie ? [{ name: "proxy", description: "compares the members' answers", isProxy: true }] : [];
    drawCards([...everybody, ...proxies].map((member) => memberCard(member, mayLie)));
    demoData.offerLevels(levels);
    demoData.draw();
  };

  const keepRefreshing = async (refreshPart) => {
    // If the demo has ended, `refresh` says so.
    if (!document.hidden) await refreshPart().catch(() => {});
    setTimeout(keepRefreshing, REFRESH_MS, refreshPart);
  };

  for (const element of find("demo-actions").children) {
    const action = { action: element.dataset.action, members: element.dataset.members?.split(",") ?? [] };
    element.addEventListener("click", () => demoReplies.perform(element.textContent, action));
  }
  // The rest of the page is for operators, and would hide the experiment.
  addEventListener("DOMContentLoaded", () => {
    const figures = find("demo-figures");
    while (figures.nextElementSibling) figures.append(figures.nextElementSibling);
    // These use the page's own script, which comes after this one.
    keepRefreshing(refresh);
    keepRefreshing(demoData.refresh);
    keepRefreshing(() => demoChains.refresh().then(demoReplies.showProgress));
  });
}
