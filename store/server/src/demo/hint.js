// Shows the experiment that the demo prints in its terminal, with each command reworded as clicks on this page.
/* global element */
/* exported demoHint */

const demoHint = (() => {
  const find = (id) => document.getElementById(id);

  /** The experiment's commands; undefined until they are shown. */
  let commands;

  /** A command as an instruction. Empty for a command whose output the page shows all the time. */
  const instruction = (command, defaultLevel) => {
    const flag = (name) => new RegExp(`--${name} (\\S+)`).exec(command)?.[1];
    const [verb, first, second] = command.replace(/^demo /, "").split(" ");
    const member = flag("member") ?? "m1";
    const members = first?.replaceAll(",", ", ");
    const instructions = {
      put: `Write ${first} = ${second} at ${member}`,
      get: `Read ${first} at ${member}, as ${flag("consistency") ?? defaultLevel}`,
      cut: `Cut ${members}`,
      stop: `Stop ${members}`,
      start: `Start ${members}`,
      delay: `Delay ${members}`,
      lie: `Make ${members} lie`,
      heal: "Heal everything",
      check: "Check what clients saw",
      chain: `Find the writes of ${first} in the chains`,
      status: "",
    };
    return instructions[verb] ?? `Run: synod ${command}`;
  };

  const show = ({ about, steps }, defaultLevel) => {
    if (commands) return;
    commands = steps;
    find("demo-about").textContent = about;
    const instructions = steps.map((step) => instruction(step, defaultLevel)).filter(Boolean);
    find("demo-steps").replaceChildren(...instructions.map((text) => element("li", text)));
  };

  /** Forgets the experiment, because the next demo may run another protocol. */
  const forget = () => {
    commands = undefined;
  };

  /** The delay that the button causes: the one that the experiment's text counts with. */
  const delay = () => commands?.find((command) => command.startsWith("demo delay "))?.split(" ")[3] ?? "1s";

  return { show, forget, delay };
})();
