// Sends the faults and calls that the user clicks, and lists their results, the latest first.
// Each click has its own item, so a slow write gets its result whatever is clicked meanwhile.
/* global element, demoTimeline, demoChains */
/* exported demoReplies */

const demoReplies = (() => {
  /** Finished items beyond this many are removed. */
  const FINISHED_MAX = 3;

  const list = document.getElementById("demo-reply");

  /** The writes in flight, by the element that shows their progress. */
  const writes = new Map();

  /** Shows how far each write in flight has come. */
  const showProgress = () => {
    for (const [text, write] of writes) {
      const progress = demoChains.progressOf(write);
      if (progress && progress !== text.textContent) text.textContent = progress;
    }
  };

  const send = async (action) => {
    try {
      const options = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(action) };
      return await (await fetch(action.call ? "/call" : "/action", options)).json();
    } catch {
      return { message: "The demo does not answer. Run `synod demo` again." };
    }
  };

  /** `title` says what the user has clicked. */
  const perform = async (title, action) => {
    // The verdict is about the calls up to its check, and its report would fill the list.
    demoTimeline.show("", []);
    list.querySelector(".verdict")?.remove();
    const item = element("li", undefined, "waiting");
    const text = element("pre", "Waiting for the members …");
    item.append(element("b", title), text);
    list.prepend(item);
    if (action.call === "write") writes.set(text, action);
    showProgress();

    const { lines, message, timeline = [] } = await send(action);
    writes.delete(text);
    text.textContent = message ?? lines.join("\n");
    if (timeline.length) list.querySelector(".verdict")?.remove();
    item.className = message ? "refused" : "";
    item.classList.toggle("verdict", timeline.length > 0);
    list.prepend(item);
    list.scrollTop = 0;
    for (const old of [...list.querySelectorAll("li:not(.waiting, .verdict)")].slice(FINISHED_MAX)) old.remove();
    if (timeline.length) demoTimeline.show(lines[0], timeline);
  };

  return { perform, showProgress };
})();
