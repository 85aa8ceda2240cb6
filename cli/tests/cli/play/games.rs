//! A game is never lost or changed in silence.

use serde_json::{Value, json};

use super::{SETTLED, replayed, text_of, visit};
use crate::common::browser::Browser;

/// What identifies a game on the page: its protocol, its trace hash and its number of steps.
fn shown_game(browser: &mut Browser) -> Value {
    browser.eval("queue.then(() => [$('protocol').value, $('hash').textContent, $('place').max])")
}

fn open_free_play(browser: &mut Browser, page: &str, protocol: &str) {
    browser.open(&format!("{page}#protocol={protocol}"));
    browser.await_text("#hash", "Trace hash");
}

/// Clicks "Save script", and returns the text of the download.
fn save(browser: &mut Browser) -> String {
    browser.call("Page.setDownloadBehavior", json!({"behavior": "deny"}));
    browser.eval("{ const create = URL.createObjectURL; URL.createObjectURL = (blob) => create(window.saved = blob); } true");
    browser.click("#save", "");
    browser.eval("saved.text()").as_str().expect("a text").to_owned()
}

/// Does what "Open script" does after the user has chosen this file.
fn open_named_file(browser: &mut Browser, name: &str, text: &str) {
    browser.eval(&format!("openFile({}, {}).then(() => true)", json!(text), json!(name)));
}

/// Saves a game of each protocol, and opens it in a game of another protocol.
pub(super) fn save_and_open_each_protocol(browser: &mut Browser, page: &str) {
    open_free_play(browser, page, "raft");
    let protocols = browser.eval("contents.protocols.map((it) => it.name)");
    for protocol in protocols.as_array().expect("a list").iter().filter_map(Value::as_str) {
        browser.eval(&format!("start('{protocol}')"));
        browser.click("#step", "");
        let game = shown_game(browser);
        let script = save(browser);
        assert_eq!(browser.text("#problem"), "");
        assert!(browser.text("#notice").starts_with("The game is saved."));
        assert_eq!(game[1], format!("Trace hash {}", replayed(protocol, &script)));

        // Earlier releases named the protocol only in the file's name.
        let (_, old_script) = script.split_once('\n').expect("a first line");
        for (name, text) in [("game.txt", &*script), (&format!("{protocol} (1).trace"), old_script)]
        {
            browser.eval(if protocol == "raft" { "start('pbft')" } else { "start('raft')" });
            open_named_file(browser, name, text);
            assert_eq!(shown_game(browser), game, "{name}");
        }
        assert!(browser.text("#notice").ends_with(&format!("it is played under {protocol}.")));
    }
}

/// Opens files that are no scripts in the present game, which must continue.
pub(super) fn open_bad_files(browser: &mut Browser) {
    let game = shown_game(browser);
    let script = save(browser);
    for text in ["", "Dear Ann,\nhello.\n", "\u{89}PNG\r\n\u{1a}\0", "# protocol: zab\ncluster 3\n"]
    {
        open_named_file(browser, "raft.trace", text);
        let problem = text_of(browser, "#problem");
        assert!(problem.contains("your game continues"), "{text:?}: {problem}");
        assert_eq!(shown_game(browser), game, "{text:?}");
    }
    assert_eq!(save(browser), script);
}

#[test]
fn files_keep_the_game() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    save_and_open_each_protocol(&mut browser, &format!("{}/", playground.address));
    open_bad_files(&mut browser);
}

/// A game survives another protocol, a reload in its middle, and a connection that fails.
#[test]
fn accidents_keep_the_game() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    open_free_play(&mut browser, &format!("{}/", playground.address), "raft");
    browser.eval("act('crash n2', 'crash n3')");
    browser.click("#back", "");
    let game = shown_game(&mut browser);
    browser.reload();
    browser.await_text("#hash", "Trace hash");
    assert_eq!(shown_game(&mut browser), game);

    let choose_pow =
        "$('protocol').value = 'pow'; $('protocol').dispatchEvent(new Event('change'))";
    browser.eval(choose_pow);
    assert_eq!(shown_game(&mut browser)[0], "pow");
    browser.eval("(history.back(), true)");
    browser.until("game.protocol === 'raft'");
    assert_eq!(shown_game(&mut browser), game);

    browser.call("Network.enable", json!({}));
    browser.call("Network.setBlockedURLs", json!({"urls": ["*/play"]}));
    for action in ["act('crash n5')", choose_pow] {
        browser.eval(action);
        assert!(text_of(&mut browser, "#problem").contains("the game is unchanged"));
        assert_eq!(shown_game(&mut browser), game);
    }
    browser.call("Network.setBlockedURLs", json!({"urls": []}));
    for _ in 0..2 {
        browser.click("#step", "");
    }
    browser.until(SETTLED);
    assert_eq!(browser.text(".node.down .disc"), "n2\nn3");
}

/// A press on a replica or a message pauses a running game, so the click that follows has its effect.
#[test]
fn a_press_pauses_the_game() {
    let Some((playground, mut browser)) = visit(1280, 800) else { return };
    open_free_play(&mut browser, &format!("{}/", playground.address), "raft");
    browser.eval("$('speed').value = 10");
    browser.click("#run", "");
    browser.until("game.at > 5");
    let place = browser
        .eval("(({ x, y }) => [x + 20, y + 20])($('nodes').firstChild.getBoundingClientRect())");
    let mouse = |kind| json!({"type": kind, "x": place[0], "y": place[1], "button": "left", "clickCount": 1});
    browser.call("Input.dispatchMouseEvent", mouse("mousePressed"));
    assert_eq!(browser.text("#run"), "Run");
    browser.call("Input.dispatchMouseEvent", mouse("mouseReleased"));
    browser.click("#menu button", "Pause");
    browser.await_text(".node[data-id=n1]", "paused");

    browser.click("#run", "");
    browser.until("Boolean($('messages').firstChild) && ($('messages').firstChild.click(), true)");
    assert_eq!(browser.text("#run"), "Run");
    browser.click("#menu button", "Drop");
    browser.until(SETTLED);
    assert!(browser.text("#steps [aria-current]").contains("Lose one message"));

    // The names below the blocks of nine miners do not cover each other.
    let script = "cluster 9 spacing=1s drawn=2s\npartition n1 n2 n3 n4 n5 n6 n7 n8 / n9\nrun 9s\n";
    browser.eval(&format!("open('pow', {})", json!(script)));
    let too_wide = "[...document.querySelectorAll('#tree .tip')].map((it) => it.getBBox().width > BLOCK.stepX)";
    let too_wide = browser.eval(too_wide);
    assert!(too_wide.as_array().is_some_and(|all| all.len() > 2 && !all.contains(&json!(true))));
}
