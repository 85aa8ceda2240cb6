//! The course as a student uses it, and the picture that the course and free play share.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use super::{Playground, text_of, visit};
use crate::common::SYNOD;
use crate::common::browser::Browser;

/// Makes the page skip its animations, so that a step is complete once the page is idle.
fn reduce_motion(browser: &mut Browser) {
    let features = json!([{"name": "prefers-reduced-motion", "value": "reduce"}]);
    browser.call("Emulation.setEmulatedMedia", json!({"features": features}));
}

/// The IDs of the elements that match the selector, and are not completely inside the window.
fn outside_the_window(browser: &mut Browser, selector: &str) -> Value {
    browser.eval(&format!(
        "queue.then(() => [...document.querySelectorAll({selector:?})].filter((element) => {{
            const edge = element.getBoundingClientRect();
            return !edge.width || edge.top < 0 || edge.left < 0 || edge.bottom > innerHeight || edge.right > innerWidth;
        }}).map((element) => element.id || element.className))"
    ))
}

#[test]
fn a_lesson_is_opened_by_its_name_number_or_topic() {
    for (typed, lesson) in [
        ("Raft-Log", "raft-log"),
        ("19", "raft-old-term"),
        ("log", "raft-log"),
        ("log compaction", "raft-snapshot"),
        ("线性一致性", "linearizable"),
        ("duelling proposers", "paxos-duel"),
        ("slots", "multipaxos-gaps"),
        ("figure 8", "raft-old-term"),
    ] {
        let playground = Playground::start_with(typed);
        let address = &playground.address;
        assert!(address.ends_with(&format!("/#lesson={lesson}")), "{typed}: {address}");
    }
    for (typed, expected) in [
        ("zab", "there is no lesson `zab`"),
        ("0", " 1  start "),
        ("99", "  pbft-quorum "),
        ("nines", "`synod tour nines`"),
    ] {
        let output =
            Command::new(SYNOD).args(["play", typed, "--port", "0"]).output().expect("synod runs");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(2) && errors.contains(expected), "{typed}: {errors}");
    }
}

/// Each lesson that defines a level has an allowed and a forbidden history, and the checker agrees.
#[test]
fn the_checker_agrees_with_the_definitions() {
    let playground = Playground::start();
    let contents = playground.client().page("/contents").expect("the contents");
    let contents: Value = serde_json::from_str(&contents).expect("JSON");
    let chapters = contents["chapters"].as_array().expect("chapters");
    let mut checked = Vec::new();
    for lesson in chapters.iter().flat_map(|it| it["lessons"].as_array().expect("lessons")) {
        for example in lesson["examples"].as_array().into_iter().flatten() {
            let level = lesson["level"].as_str().expect("a level");
            let history = example["history"].as_str().expect("a history");
            let is_allowed = example["is_allowed"] == true;
            let output = Command::new(SYNOD)
                .args(["check", "--require", level, history])
                .output()
                .expect("synod runs");
            assert_eq!(output.status.code(), Some(i32::from(!is_allowed)), "{level}: {history}");
            checked.push((level, is_allowed));
        }
    }
    let levels = ["linearizable", "sequential", "causal", "eventual"];
    assert_eq!(checked, levels.map(|level| [(level, true), (level, false)]).concat());
}

/// The menu has only the course, a trace still opens by its link, and the last page leads on.
#[test]
fn the_course_is_the_whole_menu_and_ends_with_something_to_do() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    reduce_motion(&mut browser);
    browser.open(&format!("{}/#lesson=raft/figure-8", playground.address));
    browser.until("game.lesson?.story === 'raft/figure-8' && Boolean(stage.frame)");
    let is_course = "document.querySelectorAll('nav li').length === courseLessons().length";
    assert_eq!(browser.eval(is_course), json!(true));

    browser.open(&format!("{}/#lesson=pow&at=1000", playground.address));
    browser.until("Boolean(stage.frame)");
    browser.click("#onward", "Why?");
    assert_eq!(text_of(&mut browser, "#progress"), "Explanation");
    browser.click("#onward", "What next?");
    browser.until("location.hash === '#next'");
    browser.open(&format!("{}/#next", playground.address));
    browser.until("!$('ending').hidden");
    let ending = text_of(&mut browser, "#ending");
    assert!(ending.contains("synod demo") && ending.contains("Paxos Made Simple"), "{ending}");
    let tutorial =
        ending.split_whitespace().find(|word| word.starts_with("docs/")).expect("a path");
    assert!(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(tutorial).is_file());
    browser.click("#ending-play", "");
    browser.until("$('ending').hidden && stage.frame?.nodes.length === 5");
}

/// The page begins with the first lesson. The student guesses, sees the run, reads why, and
/// continues.
#[test]
fn a_student_takes_the_first_lesson() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    browser.open(&playground.address);
    browser.until("Boolean(stage.frame)");
    assert!(text_of(&mut browser, "#course-title").starts_with("Start here"));
    for step in 2..=4 {
        assert_eq!(text_of(&mut browser, "#quiz-question"), "");
        browser.click("#onward", "");
        assert_eq!(text_of(&mut browser, "#progress"), format!("Step {step} of 6"));
    }
    assert!(text_of(&mut browser, "#quiz-question").ends_with("while n3 is down?"));
    assert_eq!(text_of(&mut browser, "#requests li:last-child b"), "waiting…");
    assert_eq!(browser.eval("document.querySelectorAll('#choices .right').length"), json!(0));

    reduce_motion(&mut browser);
    browser.click("#choices button", "No");
    assert!(text_of(&mut browser, "#choices .wrong").starts_with("✗ No"));
    assert_eq!(text_of(&mut browser, "#requests li:last-child b"), "✓ acknowledged");
    for progress in ["Step 6 of 6", "Explanation"] {
        browser.click("#onward", "");
        assert_eq!(text_of(&mut browser, "#progress"), progress);
    }
    assert!(text_of(&mut browser, "#narration").contains("majority"));
    assert!(text_of(&mut browser, "#choices .right").starts_with("✓ Yes"));
    assert!(text_of(&mut browser, "#choices [aria-pressed=true]").ends_with("was wrong)"));

    // A fault of the student's own ends the lesson, whose text would no longer be true.
    browser.click(".node[data-id=n2] button", "");
    browser.click("#menu button", "Crash");
    assert_eq!(text_of(&mut browser, "#course-title"), "");
    assert_eq!(
        text_of(&mut browser, "#steps [aria-current] .command")
            .split_once(' ')
            .expect("a number")
            .1,
        "n2 crashes"
    );
    browser.click("#return", "");
    browser.until("game.lesson?.name === 'start' && game.at === game.lines.length");
    browser.click("#onward", "");
    assert_eq!(text_of(&mut browser, "#progress"), "Explanation");
    browser.click("#onward", "");
    browser.until("location.hash.startsWith('#lesson=cinemas')");
}

/// Neither a reload nor the browser's Back button makes a student lose the place in the course.
#[test]
fn a_student_finds_the_way_back() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    browser.open(&format!("{}/#lesson=raft-stale-candidate&at=12", playground.address));
    browser.until("Boolean(stage.frame)");
    browser.click("#chapters button", "Proof of work");
    browser.until("location.hash.startsWith('#lesson=pow')");
    browser.eval("(history.back(), true)");
    browser
        .until("queue.then(() => game.lesson.name === 'raft-stale-candidate' && game.at === 12)");

    browser.click(".node[data-id=n2] button", "");
    browser.click("#menu button", "Crash");
    browser.until("location.hash.endsWith('crash+n2%0A')");
    browser.reload();
    browser.await_text("#return", "Back to the lesson");
    browser.click("#return", "");
    browser.until("game.lesson?.name === 'raft-stale-candidate' && game.at === 12");
}

/// The keyboard reaches Next in a few presses, and keeps its place after a choice. A reload keeps
/// the guess, the explanation and the mark of the finished lesson.
#[test]
fn a_reload_and_the_keyboard_keep_their_place() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    let open = |browser: &mut Browser, at: &str| {
        browser.open(&format!("{}/#lesson=raft-log&at={at}", playground.address));
        browser.await_text("#course-title", "repairing the logs");
    };
    open(&mut browser, "abc");
    assert_eq!(text_of(&mut browser, "#problem"), "");
    assert_eq!(text_of(&mut browser, "#progress"), "Step 1 of 5");
    for _ in 0..2 {
        browser.press("Tab", 9, "");
    }
    assert_eq!(browser.eval("document.activeElement.id"), json!("onward"));

    // The address has this position while step 4 is playing.
    open(&mut browser, "14");
    assert_eq!(text_of(&mut browser, ".node[data-id=n1] .caption b"), "follower, term 2");
    let lost = "[...document.querySelectorAll('#logs .doomed')].map((it) => it.firstChild.data)";
    assert_eq!(browser.eval(lost), json!(["b", "c", "d"]));

    reduce_motion(&mut browser);
    open(&mut browser, "13");
    browser.eval("$('choices').firstChild.focus()");
    for progress in ["Step 4 of 5", "Step 5 of 5", "Explanation"] {
        assert_eq!(browser.text("nav .finished"), "");
        browser.press("Enter", 13, "\r");
        assert_eq!(text_of(&mut browser, "#progress"), progress);
        assert!(text_of(&mut browser, "#choices .wrong").starts_with("✗ The others copy"));
    }
    browser.reload();
    browser.await_text("#progress", "Explanation");
    assert!(browser.text("#choices .wrong").starts_with("✗ The others copy"));
    assert_eq!(browser.text("nav button:has(.finished)"), "Raft: repairing the logs ✓");
}

/// The fields on which a lesson's argument rests can be read without the raw text.
#[test]
fn a_message_says_what_it_means() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    for (fragment, sentence) in [
        (
            "raft-stale-candidate&at=12",
            "Vote for me in term 2. My last entry has term 1 and position 1.",
        ),
        (
            "paxos-prepare&at=14",
            "I will accept nothing below ballot 2. I have accepted x in ballot 1.",
        ),
    ] {
        browser.open(&format!("{}/#lesson={fragment}", playground.address));
        browser.until("stage.drawn.length === 1 && !stage.moving");
        let place = browser.eval(
            "(() => {
                const edge = $('stage').getBoundingClientRect();
                return [edge.left + stage.drawn[0].x, edge.top + stage.drawn[0].y];
            })()",
        );
        browser.click_at(&place[0], &place[1]);
        let menu = text_of(&mut browser, "#menu");
        assert!(menu.contains(sentence), "{menu}");
    }
}

/// The keyboard opens a message. A false one says what it claims, and what is true.
#[test]
fn the_keyboard_opens_a_false_message() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    reduce_motion(&mut browser);
    browser.open(&format!("{}/#lesson=pbft-view-change", playground.address));
    browser.until("Boolean(stage.frame)");
    browser.eval("onward().then(onward).then(() => $('nodes').lastChild.firstChild.focus())");
    browser.press("Tab", 9, "");
    browser.press("Enter", 13, "\r");
    for selector in ["#menu", "#false-messages"] {
        let claim = text_of(&mut browser, &format!("{selector} .claim"));
        let truth = text_of(&mut browser, &format!("{selector} .truth"));
        assert!(claim.contains("I keep: an empty entry."), "{claim}");
        assert!(truth.contains("I keep: x."), "{truth}");
    }
    browser.press("Escape", 27, "");
    assert_eq!(browser.eval("document.activeElement.parentElement.id"), json!("messages"));
}

/// Takes the whole course, and returns the number of explanations that it reached and the problems
/// on the way. The loop runs in the page, because a round trip to the browser for each check would
/// take minutes on a busy machine.
const TAKE_THE_COURSE: &str = r##"(async () => {
    const problems = [];
    let explanations = 0;
    await learn("start");
    for (let clicks = 0; game.lesson && clicks < 500; clicks += 1) {
        const check = (holds, problem) => holds || problems.push(`${game.lesson.name}, ${$("progress").textContent}: ${problem}`);
        for (const button of document.querySelectorAll("#guide button")) {
            const edge = button.getBoundingClientRect();
            check(edge.width && edge.top >= 0 && edge.bottom <= innerHeight && edge.right <= innerWidth, `${button.id} is out of sight`);
        }
        check(document.documentElement.scrollWidth <= innerWidth, "the page is too wide");
        check(!$("problem").textContent, $("problem").textContent);
        check(currentStep() > game.lesson.question_step || !document.querySelector("#logs .doomed"), "an entry is crossed out early");
        if (game.at === endOfStep(game.lesson.question_step)) {
            const height = $("logs").getBoundingClientRect().bottom - $("quiz").getBoundingClientRect().top;
            // A small phone is 667 px high, and the controls take 77 px.
            check(height <= 590, "the logs are far from the question");
        }
        if (game.lesson.name === "raft-members" && !course.explains) {
            check($("logs").getBoundingClientRect().bottom <= $("guide").getBoundingClientRect().top, "the buttons cover the logs");
        }
        if (game.lesson.name === "paxos-prepare") {
            const told = game.lines.slice(0, game.at).map((line) => line.note).join(" ");
            for (const [ballot] of $("board").innerText.matchAll(/ballot \d+/g)) check(told.includes(ballot), `${ballot} is not explained`);
        }
        for (const { text, truth } of stage.frame.flights.filter((flight) => flight.truth)) {
            const words = (message) => messageMeaning(message, game.protocol) || messageLabel(message);
            check(words(text) !== words(truth), `a false message reads like the true one: ${text}`);
        }
        const isExplained = $("progress").textContent === "Explanation";
        check($("game").textContent.includes(game.lesson.answer.split("\n")[0]) === isExplained, "the explanation is misplaced");
        if (isExplained) explanations += 1;
        await onward();
    }
    return { explanations, problems };
})()"##;

/// At every step the controls are in sight, and the page shows nothing of the answer too early. A
/// question and the logs fit one small screen, and a false message can be told from the true one.
#[test]
fn the_course_fits_a_laptop_and_a_phone() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    reduce_motion(&mut browser);
    browser.open(&playground.address);
    browser.until("Boolean(stage.frame)");
    let lessons = browser.eval("courseLessons().length");
    for width in [1280, 390] {
        browser.resize(width, 800);
        browser
            .until(&format!("innerWidth === {width} && $('contents').open === {}", width > 1000));
        assert_eq!(
            browser.eval(TAKE_THE_COURSE),
            json!({"explanations": lessons, "problems": []}),
            "{width}"
        );
    }
}

/// With five replicas nothing needs scrolling, in free play, in a lesson, and in a trace with a
/// long text.
#[test]
fn five_replicas_leave_room_for_the_controls() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    for (fragment, controls) in [
        ("protocol=raft", "#controls"),
        ("lesson=raft&at=1000", "#guide"),
        ("lesson=raft/figure-8&at=40", "#controls"),
    ] {
        browser.open(&format!("{}/#{fragment}", playground.address));
        browser.until("stage.frame?.nodes.length === 5");
        let selector = format!("{controls} button, {controls} input, #legend, .node, #logs tr");
        assert_eq!(outside_the_window(&mut browser, &selector), json!([]), "{fragment}");
        let scrolls = "[document.documentElement, $('game')].some((box) => box.scrollHeight > box.clientHeight)";
        assert_eq!(browser.eval(scrolls), json!(false), "{fragment}");
    }
}

/// An entry stands in the column of its position, also where a snapshot or a gap comes before it.
#[test]
fn logs_are_aligned_and_timers_are_shown() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    let misplaced = "stage.frame.nodes.flatMap((node) => node.log.filter((entry) => {
        const cell = document.querySelector(`#logs [data-id=${node.id}] [data-position='${entry.at}']`);
        const head = document.querySelectorAll('#logs thead th')[entry.at - 1];
        const isAligned = Math.abs(cell.getBoundingClientRect().left - head.getBoundingClientRect().left) < 1;
        return !isAligned || !cell.firstChild.title.startsWith(`Position ${head.textContent}:`);
    }))";
    for (lesson, at) in [("raft-snapshot", 1000), ("multipaxos/gap", 20), ("raft/figure-7", 1000)] {
        browser.open(&format!("{}/#lesson={lesson}&at={at}", playground.address));
        browser.until("Boolean(stage.frame?.nodes.some((node) => node.log.length))");
        assert_eq!(browser.eval(misplaced), json!([]), "{lesson}");
    }

    browser.open(&format!("{}/#lesson=raft", playground.address));
    browser.until("Boolean(stage.frame)");
    assert_eq!(browser.eval("document.querySelectorAll('.leads .time-left').length"), json!(0));
    let left =
        browser.eval("stage.frame.nodes[1].timer.left").as_u64().expect("a follower has a timer");
    assert_eq!(
        text_of(&mut browser, ".node[data-id=n2] .time-left"),
        format!("{} ms", left.div_ceil(1000))
    );
    assert_eq!(text_of(&mut browser, "#legend-timer"), "election timer");
}
