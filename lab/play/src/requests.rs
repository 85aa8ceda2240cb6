//! Answers the page's requests, for the server and for the WebAssembly module alike.

use serde_json::{Value, json};

use crate::frames::COMMANDS_MAX;
use crate::lessons;
use crate::protocols::{ROWS, WHYS};

/// Lists what the page can open: protocols with their first scripts, and the lessons.
pub(crate) fn contents() -> Value {
    let protocols = ROWS
        .iter()
        .map(|row| json!({"name": row.name, "about": row.about, "beginning": row.beginning}));
    json!({"protocols": protocols.collect::<Vec<_>>(), "chapters": lessons::chapters()})
}

/// Plays `{"protocol": ..., "script": ..., "known": N}`, and returns the frames as JSON.
pub(crate) fn play(body: &[u8]) -> Result<String, String> {
    let request: Value = serde_json::from_slice(body).map_err(|error| error.to_string())?;
    let name = request["protocol"].as_str().unwrap_or_default();
    let row = ROWS
        .iter()
        .find(|row| row.name == name)
        .ok_or_else(|| format!("there is no protocol `{name}`"))?;
    let script = request["script"].as_str().ok_or("`script`: a text expected")?;
    let known = request["known"].as_u64().unwrap_or(0).min(COMMANDS_MAX as u64) as usize;
    Ok(serde_json::to_string(&(row.play)(script, known, &WHYS)).expect("a frame is plain data"))
}
