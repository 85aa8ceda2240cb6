//! Chromium, driven over a pipe with its `DevTools` protocol: no port, no driver program.

use std::io::{BufRead, BufReader, Write};
use std::process::{ChildStdin, ChildStdout, Command, Stdio};

use serde_json::{Value, json};
use synod_rig::Process;

/// A browser with one page.
pub(crate) struct Browser {
    process: Process,
    orders: ChildStdin,
    answers: BufReader<ChildStdout>,
    session: Option<String>,
    number: u64,
    /// What the page reported unasked.
    pub(crate) events: Vec<Value>,
    _profile: tempfile::TempDir,
}

impl Browser {
    /// Starts a browser; the size is the page's in pixels.
    pub(crate) fn start(width: u32, height: u32) -> Browser {
        let profile = tempfile::tempdir().expect("a folder");
        // The browser reads orders from descriptor 3 and answers on 4.
        let mut command = Command::new("sh");
        command.args(["-c", "exec chromium \"$@\" 3<&0 4>&1 </dev/null >/dev/null 2>&1", "sh"]);
        command.args(["--headless", "--no-sandbox", "--disable-gpu", "--remote-debugging-pipe"]);
        // Its own services would call home.
        command.args([
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
        ]);
        // Its start page and its address bar take two thirds of the CPU time of a start.
        command.args(["--no-startup-window", "--no-first-run", "--disable-extensions"]);
        command.arg("--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup");
        command.arg("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1");
        command.arg(format!("--user-data-dir={}", profile.path().display()));
        command.arg(format!("--window-size={width},{height}"));
        let mut process =
            Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped())).expect("a shell");
        let mut browser = Browser {
            orders: process.child.stdin.take().expect("piped"),
            answers: BufReader::new(process.child.stdout.take().expect("piped")),
            process,
            session: None,
            number: 0,
            events: Vec::new(),
            _profile: profile,
        };
        let target = browser.call("Target.createTarget", json!({"url": "about:blank"}));
        let wish = json!({"targetId": target["targetId"], "flatten": true});
        let session = browser.call("Target.attachToTarget", wish);
        browser.session = session["sessionId"].as_str().map(str::to_owned);
        browser.resize(width, height);
        browser
    }

    /// Calls a method of the browser, and returns its result.
    pub(crate) fn call(&mut self, method: &str, params: Value) -> Value {
        self.number += 1;
        let mut order = json!({"id": self.number, "method": method, "params": params});
        if let Some(session) = &self.session {
            order["sessionId"] = json!(session);
        }
        let sent = self.orders.write_all(format!("{order}\0").as_bytes());
        sent.expect("the browser listens");
        loop {
            let mut answer = Vec::new();
            self.answers.read_until(0, &mut answer).expect("the browser answers");
            assert_eq!(answer.pop(), Some(0), "the browser has ended");
            let answer: Value = serde_json::from_slice(&answer).expect("JSON");
            if answer["id"] == json!(self.number) {
                assert!(answer["error"].is_null(), "{method}: {}", answer["error"]);
                return answer["result"].clone();
            }
            self.events.push(answer);
        }
    }

    /// Evaluates an expression in the page, and waits for its promise.
    pub(crate) fn eval(&mut self, expression: &str) -> Value {
        let wish = json!({"expression": expression, "awaitPromise": true, "returnByValue": true});
        let answer = self.call("Runtime.evaluate", wish);
        assert!(
            answer["exceptionDetails"].is_null(),
            "{expression}: {}",
            answer["exceptionDetails"]
        );
        answer["result"]["value"].clone()
    }

    /// Opens an address.
    pub(crate) fn open(&mut self, address: &str) {
        // An address that differs in its fragment alone would not load the page again.
        self.call("Page.navigate", json!({"url": "about:blank"}));
        self.call("Page.navigate", json!({"url": address}));
        self.until("location.href !== 'about:blank' && document.readyState === 'complete'");
    }

    /// Loads the page again.
    pub(crate) fn reload(&mut self) {
        self.eval("window.isOldPage = true");
        self.call("Page.reload", json!({}));
        self.until("!window.isOldPage && document.readyState === 'complete'");
    }

    /// Changes the size of the page, in pixels.
    pub(crate) fn resize(&mut self, width: u32, height: u32) {
        let size =
            json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false});
        self.call("Emulation.setDeviceMetricsOverride", size);
    }

    /// Polls until an expression is true in the page. A failure prints the page's text.
    #[track_caller]
    pub(crate) fn until(&mut self, expression: &str) {
        let is_true = || (self.eval(expression) == json!(true)).then_some(());
        if let Err(error) = synod_rig::wait_for(expression, is_true) {
            panic!("{error}\nThe page shows:\n{:.3000}", self.text("body"));
        }
    }

    /// The text that a person sees in the elements that a selector finds, each on a new line.
    pub(crate) fn text(&mut self, selector: &str) -> String {
        self.eval(&visible_text(selector)).as_str().expect("a text").to_owned()
    }

    /// Polls until [`Browser::text`] contains `expected`.
    #[track_caller]
    pub(crate) fn await_text(&mut self, selector: &str, expected: &str) {
        self.until(&format!("{}.includes({})", visible_text(selector), json!(expected)));
    }

    /// Presses a key. `code` is its virtual key code, and `text` is what it types.
    pub(crate) fn press(&mut self, key: &str, code: u32, text: &str) {
        for kind in ["keyDown", "keyUp"] {
            let event =
                json!({"type": kind, "key": key, "windowsVirtualKeyCode": code, "text": text});
            self.call("Input.dispatchKeyEvent", event);
        }
    }

    /// Clicks with the mouse on the middle of what a selector finds; with `text`, the first that
    /// has this text. A link that wraps is clicked in its first line, because its middle lies
    /// between the lines.
    pub(crate) fn click(&mut self, selector: &str, text: &str) {
        let find = format!(
            "(() => {{ const it = [...document.querySelectorAll({selector:?})].find((it) => it.textContent.trim().startsWith({text:?})); \
             if (!it) return null; it.scrollIntoView({{block: 'center'}}); const edge = it.getClientRects()[0]; \
             return [edge.left + edge.width / 2, edge.top + edge.height / 2]; }})()"
        );
        let place = self.eval(&find);
        assert!(place.is_array(), "nothing to click on: {selector} {text}");
        self.click_at(&place[0], &place[1]);
    }

    /// Clicks with the mouse.
    pub(crate) fn click_at(&mut self, x: &Value, y: &Value) {
        for kind in ["mousePressed", "mouseReleased"] {
            let event = json!({"type": kind, "x": x, "y": y, "button": "left", "clickCount": 1});
            self.call("Input.dispatchMouseEvent", event);
        }
    }
}

/// The expression for [`Browser::text`].
fn visible_text(selector: &str) -> String {
    format!(
        "[...document.querySelectorAll({})].filter((it) => it.checkVisibility()).map((it) => it.innerText ?? it.textContent).join('\\n')",
        json!(selector)
    )
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Its own end, so that its children end with it.
        let _ = write!(self.orders, "{}\0", json!({"id": 0, "method": "Browser.close"}));
        let _ = self.process.await_exit();
    }
}
