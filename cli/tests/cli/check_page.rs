//! The page of `synod check --html`, opened from a file in a real browser.

use std::path::Path;

use serde_json::json;

use crate::common::browser::Browser;
use crate::common::{installed_or_skip, synod};

/// Checks a history, and opens its page with all operations in time.
fn open(browser: &mut Browser, directory: &Path, history: &str) {
    let [input, page] =
        ["history", "page.html"].map(|name| directory.join(name).display().to_string());
    std::fs::write(&input, history).expect("a file");
    let (_, said) = synod(&["check", &input, "--html", &page]);
    assert!(Path::new(&page).exists(), "{said}");
    browser.open(&format!("file://{page}#view=time"));
    browser.until("width > 0 && !pending");
}

/// The middle of an operation's bar in the window.
fn middle_of(browser: &mut Browser, operation: usize) -> serde_json::Value {
    browser.eval(&format!(
        "(() => {{
            plot.scrollIntoView({{ block: 'nearest' }});
            const bar = placeOf({operation}, rowHeight()), edge = plot.getBoundingClientRect();
            return [edge.left + (bar.a + bar.b) / 2, edge.top + bar.y + bar.bar / 2];
        }})()"
    ))
}

/// Points at an operation. Returns the operations that the picture then outlines beside it.
fn hover(browser: &mut Browser, operation: usize) -> serde_json::Value {
    let place = middle_of(browser, operation);
    browser.call(
        "Input.dispatchMouseEvent",
        json!({"type": "mouseMoved", "x": place[0], "y": place[1]}),
    );
    browser.until(&format!("hover === {operation}"));
    browser.eval(
        "(() => {
            const outlined = [], original = outline;
            outline = (i) => outlined.push(i);
            paintSource(hover, rowHeight());
            outline = original;
            return outlined;
        })()",
    )
}

/// A history in JSON lines. Each operation has a process, a function, a value, a start and an end.
fn events(operations: &[(u32, &str, u32, String, String)]) -> String {
    let mut text = String::new();
    for (process, function, value, start, end) in operations {
        let argument = if *function == "read" { "null".to_owned() } else { value.to_string() };
        for (kind, value, time) in [("invoke", argument, start), ("ok", value.to_string(), end)] {
            text += &format!(
                "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{function}\",\"value\":{value},\"time\":{time}}}\n"
            );
        }
    }
    text
}

/// The times, the arrows and the title are those of the file, and the violation can be found.
#[test]
fn the_page_shows_the_evidence() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path();
    let mut browser = Browser::start(1280, 800);

    let repeated = "A: w(x,1)[1000,1010] w(x,2)[1040,1050] w(x,1)[1080,1090]\nB: r(x,1)[1020,1030] r(x,1)[1060,1070]\n";
    open(&mut browser, directory, repeated);
    assert_eq!(hover(&mut browser, 1), json!([0]));
    assert!(browser.text("#tip").contains("called 1,020 answered 1,030"));
    let axis = "(() => { const texts = []; pen.fillText = (text) => texts.push(text); axis(); return texts; })()";
    assert!(browser.eval(axis).as_array().expect("texts").contains(&json!("1,040")));
    let levels =
        "[...$('levels').children].map((level) => (level.click(), $('why').innerText)).join()";
    let reasons = browser.eval(levels).to_string();
    assert!(reasons.contains("implied by") && !reasons.contains("by implied"), "{reasons}");
    assert!(!browser.text("body").contains("(1 times)"));

    // Either write explains this read.
    open(&mut browser, directory, "A: w(x,1)[0,10]\nB: w(x,1)[5,15]\nC: r(x,1)[20,30]\n");
    assert_eq!(hover(&mut browser, 2), json!([]));

    for (start, end, shown) in [
        ("1700000000000000001", "1700000000000000901", "called 1,700,000,000,000,000,001 "),
        ("12.25", "12.5", "called 12.25 answered 12.5"),
    ] {
        open(&mut browser, directory, &events(&[(0, "write", 1, start.into(), end.into())]));
        hover(&mut browser, 0);
        let tip = browser.text("#tip");
        assert!(tip.contains(shown), "{tip}");
    }

    open(&mut browser, directory, include_str!("../../../lab/check/histories/lost-element.edn"));
    let title = browser.eval("document.title").to_string();
    assert!(title.contains(": not linearizable"), "{title}");

    // Sixty processes write, and the last one then reads the first value.
    let operation = |process: u32, function, value| {
        (process, function, value, (10 * process).to_string(), (10 * process + 5).to_string())
    };
    let mut operations: Vec<_> =
        (0..60).map(|process| operation(process, "write", process)).collect();
    operations.push(operation(60, "read", 0));
    browser.resize(390, 844);
    open(&mut browser, directory, &events(&operations));
    assert!(browser.text("#facts").contains("1 stale read,"));
    browser.click("#goto", "Show violation");
    let is_in_view = "!pending && [...offending].map((i) => placeOf(i, rowHeight())).every((bar) => \
                      bar.a >= GUTTER && bar.b <= width && bar.y >= AXIS && bar.y + bar.bar <= height)";
    browser.until(is_in_view);
    assert_eq!(browser.eval("document.documentElement.scrollWidth <= innerWidth"), json!(true));
    // A phone has no pointer that hovers.
    let place = middle_of(&mut browser, 60);
    for (kind, points) in
        [("touchStart", json!([{"x": place[0], "y": place[1]}])), ("touchEnd", json!([]))]
    {
        browser.call("Input.dispatchTouchEvent", json!({"type": kind, "touchPoints": points}));
    }
    browser.await_text("#tip", "called 600 answered 605");
}
