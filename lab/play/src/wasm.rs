//! The exports of the WebAssembly module, for `page/offline.js`. Request and response pass through
//! one buffer.

use std::cell::RefCell;

use crate::{lessons, requests};

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Sets the buffer's length, and returns its address.
#[cfg_attr(target_family = "wasm", unsafe(no_mangle))]
pub extern "C" fn resize_buffer(length: usize) -> *mut u8 {
    BUFFER.with_borrow_mut(|buffer| {
        buffer.resize(length, 0);
        buffer.as_mut_ptr()
    })
}

/// The buffer's length.
#[cfg_attr(target_family = "wasm", unsafe(no_mangle))]
pub extern "C" fn buffer_length() -> usize {
    BUFFER.with_borrow(Vec::len)
}

/// Replaces the request in the buffer (a path, a line feed, a body) by its response, and returns
/// the HTTP status.
#[cfg_attr(target_family = "wasm", unsafe(no_mangle))]
pub extern "C" fn answer_request() -> u32 {
    let request = String::from_utf8(BUFFER.take()).unwrap_or_default();
    let response = match request.split_once('\n').unwrap_or_default() {
        ("contents", _) => Ok(requests::contents().to_string()),
        ("play", body) => requests::play(body.as_bytes()),
        (path, _) => path
            .strip_prefix("story/")
            .and_then(lessons::script)
            .ok_or_else(|| "there is no such page".to_owned()),
    };
    let status = if response.is_ok() { 200 } else { 400 };
    let (Ok(text) | Err(text)) = response;
    BUFFER.set(text.into_bytes());
    status
}
