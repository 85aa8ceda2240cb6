// The course: it plays a lesson one step at a time, asks the question, and shows the explanation at the end.
// A step of a lesson is a block of its script. The position in the script is the game's, so a link can hold it.
/* global $, h, put, refill, still, game, contents, go, inTurn, lessons, learn, start, cutTail, isClusterLine */
/* global address, read, tell */
/* exported currentView, resetCourse, hurry, leaveCourse, renderCourse, fillContents, courseClicks */
/* exported recordAddress, followAddress, beginHistoryEntry, ENDING, isAtEnd, freeze, restingPlace, keepFocus */

/** The time for a command that moves messages or timers, and for any other command, in milliseconds. */
const MOVING_MS = 1000;
const RESTING_MS = 350;
/** A step with many commands plays faster, so that it takes about this long at most. */
const STEP_MS_MAX = 6000;
/** A replayed step takes this many times as long, because the student has missed something. */
const REPLAY_SLOWDOWN = 2;

/** The address of the course's last page. */
const ENDING = "#next";

const course = {
  /** The index of the choice that the student has made. */
  guess: null,
  /** Whether the explanation is shown in place of the last step's text. */
  explains: false,
  /** While a step is playing, this function ends it: with "skipped" at its end, with "frozen" where it is. */
  interrupt: null,
  /** The lesson, the position and the guess that the student left for free play. */
  bookmark: null,
};

/** The key in the browser's storage for the names of the finished lessons. */
const FINISHED_KEY = "synod-finished-lessons";

const isInCourse = () => Boolean(game.lesson?.course);
const courseLessons = () => lessons().filter((lesson) => lesson.course);
const currentStep = () => game.lines[game.at - 1].block;
const lastStep = () => game.lines.at(-1).block;
const endOfStep = (step) => game.lines.findLastIndex((line) => line.block === step) + 1;

/**
 * Which details the picture shows. A lesson shows terms, ballots and timers only if its text mentions them. It does not
 * cross out a doomed entry before the question is answered, because that could give the answer away.
 */
const currentView = () => {
  const { protocol } = game;
  if (!isInCourse()) return { protocol, shows: () => true, hidesFate: false };
  const text = game.lines.map((line) => line.note).join(" ");
  const shows = (word) => new RegExp(`\\b${word}`).test(text);
  return { protocol, shows, hidesFate: currentStep() <= game.lesson.question_step };
};

const isAtEnd = () => !$("ending").hidden;

const setAtEnd = (atEnd) => {
  $("ending").hidden = !atEnd;
  document.body.classList.toggle("at-end", atEnd);
};

const resetCourse = () => {
  Object.assign(course, { guess: null, explains: false, bookmark: null });
  setAtEnd(false);
};

/** Shows the last page in place of the game. */
const showEnding = () => {
  game.running = false;
  hurry();
  return inTurn(() => {
    game.lesson = null;
    setAtEnd(true);
    document.querySelector("nav [aria-current]")?.removeAttribute("aria-current");
    $("ending-title").focus();
    scrollTo(0, 0);
    recordAddress();
    return true;
  });
};

const hurry = () => course.interrupt?.("skipped");
const freeze = () => course.interrupt?.("frozen");

/** Where a game opens if its address has this position. A lesson's text is true only of the end of its step. */
const restingPlace = (at) => {
  const line = game.lines[Math.max(1, at) - 1];
  return isInCourse() && line ? endOfStep(line.block) : at;
};

/** If the control that had the keyboard's focus is gone or disabled, the button that continues the game gets the focus. */
const keepFocus = (before) => {
  const now = document.activeElement;
  const isLost = now === document.body || now.disabled || !now.checkVisibility();
  if (before !== document.body && isLost) focusMainButton();
};

const focusMainButton = () => {
  const buttons = ["onward", "step", "back"].map($);
  buttons.find((button) => button.checkVisibility() && !button.disabled)?.focus({ preventScroll: true });
};

/** Whether the command before this position moves a message or a timer. */
const movesSomething = (at) => {
  const [before, after] = [at - 1, at].map((position) => game.frames.get(position));
  const numbers = (frame) => frame.flights.map((flight) => flight.n).join();
  return before.time !== after.time || numbers(before) !== numbers(after);
};

/** Plays a step from its beginning. A step that starts a cluster only sets the scene, so it appears at once. */
const playStep = async (step, slowdown = 1) => {
  const begin = endOfStep(step - 1);
  const end = endOfStep(step);
  if (still.matches || game.lines.slice(begin, end).some(isClusterLine)) return go(end, 0);
  let interruption = null;
  const interrupted = new Promise((resolve) => {
    course.interrupt = (how) => {
      interruption ??= how;
      resolve();
    };
  });
  try {
    await go(begin, 0);
    for (let at = begin + 1; at <= end && !interruption; at += 1) {
      const duration = slowdown * Math.min(movesSomething(at) ? MOVING_MS : RESTING_MS, STEP_MS_MAX / (end - begin));
      await go(at, duration);
      if (at < end) await Promise.race([interrupted, new Promise((resolve) => setTimeout(resolve, duration))]);
    }
  } finally {
    course.interrupt = null;
  }
  if (interruption === "skipped") await go(end, 0);
};

/** Runs an action of the course after the clicks before it, unless one of those has left the course. */
const inCourseTurn = (action) => {
  hurry();
  return inTurn(() => {
    if (!isInCourse()) return undefined;
    // On a phone the new text is at the top of the page.
    scrollTo(0, 0);
    return action();
  });
};

const onward = () => {
  if (course.interrupt) return hurry();
  if (course.explains) {
    const all = courseLessons();
    const next = all[all.findIndex((lesson) => lesson.name === game.lesson.name) + 1];
    return next ? learn(next.story) : showEnding();
  }
  return inCourseTurn(() => {
    const step = currentStep();
    if (game.at < endOfStep(step)) return go(endOfStep(step), 0);
    if (step < lastStep()) return playStep(step + 1);
    course.explains = true;
    markFinished(game.lesson.name);
    return go(game.at, 0);
  });
};

const previous = () => inCourseTurn(() => {
  const step = course.explains ? lastStep() : Math.max(0, currentStep() - 1);
  course.explains = false;
  return go(endOfStep(step), 0);
});

/** Turns the lesson into a free game at the present position. The lesson's texts would no longer be true of it. */
const leaveCourse = () => {
  if (!isInCourse()) return;
  course.bookmark = { story: game.lesson.story, at: game.at, guess: course.guess };
  game.lesson = null;
  cutTail();
  for (const line of game.lines) line.note = "";
};

/** How many addresses the page is still opening. Meanwhile the old game must not write over the new address. */
let addressesOpening = 0;

const lessonIn = (fragment) => (fragment === ENDING ? ENDING : new URLSearchParams(fragment.slice(1)).get("lesson"));

/** Whether the next address replaces a game, which the browser's Back button must be able to restore. */
let isNewEntry = false;

const beginHistoryEntry = () => {
  isNewEntry = true;
};

/** Writes the game into the browser's history. The entry holds what must survive a reload, but belongs in no link. */
const writeHistory = (method, url) => {
  const { bookmark, guess, explains } = course;
  isNewEntry = false;
  try {
    history[method]({ bookmark, guess, explains }, "", url);
  } catch {
    // The browser limits how often a page may do this. The next step writes the address again.
  }
};

/** Updates the address. A new game, and entering or leaving a lesson, adds an entry, so that the browser's Back button undoes it. */
const recordAddress = () => {
  if (addressesOpening > 0) return;
  const url = address();
  const addsEntry = lessonIn(url) !== lessonIn(location.hash) || (isNewEntry && url !== location.hash);
  writeHistory(addsEntry ? "pushState" : "replaceState", url);
};

/** Opens what the address names: at the start, and after the visitor has edited the address or pressed Back. */
const followAddress = async () => {
  const remembered = history.state;
  let isOpen;
  addressesOpening += 1;
  try {
    isOpen = await read();
  } finally {
    addressesOpening -= 1;
  }
  if (!isOpen) return keepFailedAddress();
  if (isAtEnd() || addressesOpening > 0) return undefined;
  Object.assign(course, remembered);
  writeHistory("replaceState", address());
  return inTurn(() => go(game.at, 0));
};

/** After an address has failed to open, the page continues with a game in an entry of its own. The address may work later. */
const keepFailedAddress = async () => {
  beginHistoryEntry();
  if (game.at > 0) return;
  const problem = $("problem").textContent;
  await learn("start");
  tell(problem);
};

const choiceButton = (text, index, isOpen) => {
  const isGuess = index === course.guess;
  const button = h("button", { disabled: !isOpen, "aria-pressed": isGuess }, text);
  button.onclick = () => {
    course.guess = index;
    onward();
  };
  // After a wrong guess, the run is left to show the right answer.
  if (index === game.lesson.right_choice && (isGuess || course.explains)) {
    button.classList.add("right");
    button.prepend("✓ ");
  } else if (isGuess) {
    button.classList.add("wrong");
    button.prepend("✗ ");
  }
  if (isGuess) button.append(h("small", {}, button.className === "wrong" ? " (your guess was wrong)" : " (your guess)"));
  return button;
};

const renderQuiz = () => {
  const { question, question_step: step, choices } = game.lesson;
  const isAsked = game.at >= endOfStep(step);
  const isOpen = game.at === endOfStep(step);
  $("quiz").className = isOpen || course.explains ? "" : "aside";
  $("game").classList.toggle("asking", isOpen);
  put("quiz-question", isAsked ? question : "");
  refill($("choices"), isAsked ? choices.map((text, index) => choiceButton(text, index, isOpen)) : []);
  return isOpen;
};

const renderNarration = () => {
  const text = course.explains ? game.lesson.answer : game.lines[endOfStep(currentStep() - 1)].note;
  const paragraphs = text.split("\n");
  // An unchanged text is left alone, so that a screen reader does not read it again.
  if ($("narration").textContent === paragraphs.join("")) return;
  $("narration").replaceChildren(...paragraphs.map((paragraph) => h("p", {}, paragraph)));
};

/** A history in the checker's notation as sentences: `Ann: w(x,1)[1,2]` becomes "Ann writes x=1 (time 1 to 2)." */
const historyWords = (history) => {
  const clientWords = (client) => {
    const operations = [...client.matchAll(/([rw])\((\w+),(\w+)\)(?:\[(\d+),(\d+)\])?/g)].map(([, kind, key, value, start, end]) => {
      return `${kind === "w" ? "writes" : "reads"} ${key}=${value}${start ? ` (time ${start} to ${end})` : ""}`;
    });
    return `${client.split(":")[0]} ${operations.join(", then ")}.`;
  };
  return history.split("; ").map(clientWords).join(" ");
};

const renderExamples = () => {
  const { examples } = game.lesson;
  $("examples").hidden = !course.explains || !examples.length;
  const paragraphs = examples.map(({ is_allowed: isAllowed, history, remark }) => {
    const verdict = h("b", { className: isAllowed ? "allowed" : "forbidden" }, isAllowed ? "Allowed: " : "Forbidden: ");
    return h("p", {}, verdict, `${historyWords(history)} `, h("i", {}, remark));
  });
  $("examples").replaceChildren(h("small", {}, "Two examples, in which every value starts as 0:"), ...paragraphs);
};

const onwardLabel = (isQuestionOpen, isLastLesson) => {
  if (course.explains) return isLastLesson ? "What next? ▶" : "Next lesson ▶";
  if (isQuestionOpen) return "Show me ▶";
  return game.at === game.lines.length ? "Why? ▶" : "Next ▶";
};

const renderCourse = (frame) => {
  document.body.classList.toggle("in-course", isInCourse());
  $("course").hidden = !isInCourse();
  $("guide").hidden = !isInCourse();
  $("return").hidden = !course.bookmark;
  if (!isInCourse()) return;
  const all = courseLessons();
  const number = all.findIndex((lesson) => lesson.name === game.lesson.name) + 1;
  $("game").classList.toggle("about-entries", currentView().shows("entry"));
  put("course-title", game.lesson.title);
  put("course-place", `Lesson ${number} of ${all.length}`);
  renderNarration();
  renderExamples();
  const isQuestionOpen = renderQuiz();
  put("onward", onwardLabel(isQuestionOpen, number === all.length));
  put("progress", course.explains ? "Explanation" : `Step ${currentStep() + 1} of ${lastStep() + 1}`);
  $("previous").disabled = currentStep() === 0;
  $("replay").disabled = course.explains || isClusterLine(game.lines[endOfStep(currentStep() - 1)]);
  // A game cannot continue after a violation.
  $("explore").disabled = Boolean(frame.violation);
};

/** On a narrow screen the list of lessons covers the game, so it closes after a choice. */
const isNarrow = matchMedia("(max-width: 1000px)");

const chooseFromContents = (open) => {
  if (isNarrow.matches) $("contents").open = false;
  open().then(focusMainButton);
};

/** A browser may deny a page its storage. The marks then last until the page is closed. */
const finishedLessons = () => {
  try {
    return localStorage.getItem(FINISHED_KEY)?.split(" ") ?? [];
  } catch {
    return [];
  }
};

const showFinished = (names) => {
  for (const button of $("chapters").querySelectorAll("button:not(:has(.finished))")) {
    if (names.includes(button.dataset.story)) button.append(h("span", { className: "finished", role: "img", "aria-label": "finished" }, " ✓"));
  }
};

const markFinished = (name) => {
  const names = [...new Set([...finishedLessons(), name])];
  showFinished(names);
  try {
    localStorage.setItem(FINISHED_KEY, names.join(" "));
  } catch {
    // See `finishedLessons`.
  }
};

const contentsItem = (lesson) => {
  const onclick = () => chooseFromContents(() => learn(lesson.story));
  return h("li", {}, h("button", { "data-story": lesson.story, onclick }, lesson.title));
};

const fillContents = () => {
  let number = 1;
  // The other chapters hold traces, which open only by name.
  for (const chapter of contents.chapters.filter((chapter) => chapter.course)) {
    const list = h("ol", { start: number }, ...chapter.lessons.map(contentsItem));
    number += chapter.lessons.length;
    $("chapters").append(h("h2", {}, chapter.title), list);
  }
  showFinished(finishedLessons());
  isNarrow.onchange = () => {
    $("contents").open = !isNarrow.matches;
  };
  isNarrow.onchange();
};

/** The handlers of the course's buttons, by their IDs. */
const courseClicks = {
  onward,
  previous,
  replay: () => inCourseTurn(() => playStep(currentStep(), REPLAY_SLOWDOWN)),
  explore: () => inCourseTurn(() => {
    leaveCourse();
    return go(game.at, 0);
  }),
  return: async () => {
    const { story, at, guess = null } = course.bookmark;
    if (!(await learn(story, at))) return;
    course.guess = guess;
    await inTurn(() => go(game.at, 0));
  },
  "to-ending": () => chooseFromContents(showEnding),
  "ending-play": () => start("raft"),
  sandbox: () => chooseFromContents(() => start("raft")),
};
