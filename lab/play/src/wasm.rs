//! The exports of the WebAssembly module, which answers the playground's page when there is no
//! server. It imitates the server's paths and HTTP statuses, so the page's own code is the same.
//!
//! A WebAssembly function takes and returns only numbers, so the request and the response pass
//! through one buffer in the module's memory. For each request, `page/offline.js`:
//!
//! 1. calls [`resize_buffer`], and writes the request to the address that it gets;
//! 2. calls [`answer_request`];
//! 3. calls [`buffer_length`], then [`resize_buffer`] with that length to learn the new address,
//!    and reads the response there.
//!
//! `no_mangle` exports a function under its own name, by which JavaScript calls it. A native build
//! compiles this module too, but has no use for the exports.

use std::cell::RefCell;

use crate::{lessons, requests};

const HTTP_OK: u32 = 200;
const HTTP_BAD_REQUEST: u32 = 400;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Sets the buffer's length in bytes, and returns its address. The address is valid until the next
/// call of this function or of [`answer_request`].
#[cfg_attr(target_family = "wasm", unsafe(no_mangle))]
pub extern "C" fn resize_buffer(length: usize) -> *mut u8 {
    BUFFER.with_borrow_mut(|buffer| {
        buffer.resize(length, 0);
        buffer.as_mut_ptr()
    })
}

/// Returns the buffer's length in bytes. After [`answer_request`], that is the response's length.
#[cfg_attr(target_family = "wasm", unsafe(no_mangle))]
pub extern "C" fn buffer_length() -> usize {
    BUFFER.with_borrow(Vec::len)
}

/// Replaces the request in the buffer (a path, a line feed, a body) by its response, and returns
/// the HTTP status. Every failure has the status 400, and its error message as the response.
#[cfg_attr(target_family = "wasm", unsafe(no_mangle))]
pub extern "C" fn answer_request() -> u32 {
    // A request that is not UTF-8, or has no line feed, gets the empty path, which `route` refuses.
    let request = String::from_utf8(BUFFER.take()).unwrap_or_default();
    let (path, body) = request.split_once('\n').unwrap_or_default();
    let (status, response) = match route(path, body) {
        Ok(response) => (HTTP_OK, response),
        Err(problem) => (HTTP_BAD_REQUEST, problem),
    };
    BUFFER.set(response.into_bytes());
    status
}

/// Answers a request by its path, which has no leading slash. `contents` lists the protocols and
/// the lessons, `play` runs the script in the body, and `story/NAME` returns the script of a
/// lesson.
fn route(path: &str, body: &str) -> Result<String, String> {
    match path {
        "contents" => Ok(requests::contents().to_string()),
        "play" => requests::play(body.as_bytes()),
        _ => {
            let script = path.strip_prefix("story/").and_then(lessons::script);
            script.ok_or_else(|| "there is no such page".to_owned())
        }
    }
}
