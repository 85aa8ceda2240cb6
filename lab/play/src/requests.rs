//! Answers the requests `contents` and `play` of the playground's page, for the server and for the
//! WebAssembly module alike.
//!
//! Nothing is kept from one request to the next. So with each `play`, the page sends its whole
//! script.

use serde_json::{Value, json};

use crate::game::COMMANDS_MAX;
use crate::lessons;
use crate::protocols::{self, PROTOCOLS};
use crate::whys::WHYS;

/// Lists what the page can open: the protocols, and the lessons by chapter. A protocol's
/// `beginning` is the script that the page plays when the user picks that protocol.
pub(crate) fn contents() -> Value {
    let mut protocols = Vec::new();
    for protocol in PROTOCOLS {
        protocols.push(json!({
            "name": protocol.name,
            "about": protocol.about,
            "beginning": protocol.first_script,
        }));
    }
    json!({"protocols": protocols, "chapters": lessons::chapters()})
}

/// Plays `{"protocol": ..., "script": ..., "known": N}`, and returns the frames as JSON. The page
/// has the first N frames already, so they are left out.
///
/// # Errors
/// If the request is malformed. A script that fails is not an error here: its failure is part of
/// the answer.
pub(crate) fn play(body: &[u8]) -> Result<String, String> {
    let request: Value = serde_json::from_slice(body).map_err(|error| error.to_string())?;
    // A missing name counts as the empty one, which no protocol has.
    let name = request["protocol"].as_str().unwrap_or_default();
    let Some(protocol) = protocols::find(name) else {
        return Err(format!("there is no protocol `{name}`"));
    };
    let script = request["script"].as_str().ok_or("`script`: a text expected")?;
    // `known` only saves work, so without a valid number no frame counts as known.
    let known_frames = request["known"].as_u64().unwrap_or(0);
    // `protocol.play` adds 1 to this number, which must not overflow. The cap changes no frames,
    // because a script with more than `COMMANDS_MAX` commands is refused anyway.
    let known_frames = known_frames.min(COMMANDS_MAX as u64) as usize;

    let result = (protocol.play)(script, known_frames, &WHYS);
    Ok(serde_json::to_string(&result).expect("a frame is plain data"))
}
