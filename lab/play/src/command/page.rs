//! The playground's page as one file.

use base64::prelude::{BASE64_STANDARD, Engine as _};

const DOCUMENT: &str = concat!(
    "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n",
    "<meta name=\"viewport\" content=\"width=device-width\">\n<title>Synod playground</title>\n<link rel=\"icon\" href=\"data:,\">\n<style>\n",
    include_str!("../page/style.css"),
    "</style>\n",
    include_str!("../page/page.html"),
);

const GAME: &str = concat!(
    "<script>\n\"use strict\";\n",
    include_str!("../page/words.js"),
    include_str!("../page/stage.js"),
    include_str!("../page/panel.js"),
    include_str!("../page/chain.js"),
    include_str!("../page/course.js"),
    include_str!("../page/game.js"),
    "</script>\n"
);

/// The page that asks its server.
pub(super) fn served() -> String {
    [DOCUMENT, GAME].concat()
}

/// The page that asks a WebAssembly module. It contains the module, because a page at `file:` may
/// not fetch one.
pub(super) fn offline(module: &[u8]) -> String {
    format!(
        "{DOCUMENT}<script id=\"module\" type=\"application/wasm\">{}</script>\n<script>\n{}</script>\n{GAME}",
        BASE64_STANDARD.encode(module),
        include_str!("../page/offline.js")
    )
}
