//! Assembles the playground's web page from the files of `page/`. The result is one HTML document
//! that loads no other file, so it works without internet access.

use base64::prelude::{BASE64_STANDARD, Engine as _};

/// The page without its scripts. The empty icon keeps the browser from requesting `favicon.ico`.
const DOCUMENT: &str = concat!(
    "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n",
    "<meta name=\"viewport\" content=\"width=device-width\">\n",
    "<title>Synod playground</title>\n<link rel=\"icon\" href=\"data:,\">\n<style>\n",
    include_str!("../page/style.css"),
    "</style>\n",
    include_str!("../page/page.html"),
);

/// The JavaScript of the page. The files form one element, so they use each other's definitions
/// without imports. `game.js` comes last, because its last line starts the page.
const SCRIPTS: &str = concat!(
    "<script>\n\"use strict\";\n",
    include_str!("../page/words.js"),
    include_str!("../page/stage.js"),
    include_str!("../page/panel.js"),
    include_str!("../page/chain.js"),
    include_str!("../page/course.js"),
    include_str!("../page/game.js"),
    "</script>\n"
);

/// Returns the page that sends its requests to the server from which it came.
pub(super) fn served() -> String {
    [DOCUMENT, SCRIPTS].concat()
}

/// Returns the page that needs no server, because a WebAssembly module answers its requests. The
/// page contains the module, because a page at `file:` may not fetch one.
pub(super) fn offline(module: &[u8]) -> String {
    // HTML cannot hold binary data, so the module is stored as Base64, in a `script` element that
    // the browser does not run because of its type. `offline.js` finds it by its ID.
    let module = BASE64_STANDARD.encode(module);
    // This script redirects `fetch` to the module, so it must run before the other scripts.
    let redirect = include_str!("../page/offline.js");
    format!(
        "{DOCUMENT}\
         <script id=\"module\" type=\"application/wasm\">{module}</script>\n\
         <script>\n{redirect}</script>\n\
         {SCRIPTS}"
    )
}
