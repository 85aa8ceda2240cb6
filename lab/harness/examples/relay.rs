//! A node that keeps the router busy: it answers echo requests, and passes every message from a
//! peer on to the next.
//!
//! `just prove bench-routing` measures with it. It does no JSON parsing of its own, so that the
//! router is what is measured.

use std::io::{self, BufRead, BufReader, BufWriter, Write};

use serde_json::{Value, json};

/// How many messages each node puts into circulation.
const IN_FLIGHT: usize = 200;

fn main() -> io::Result<()> {
    let (mut input, mut output) =
        (BufReader::new(io::stdin().lock()), BufWriter::new(io::stdout().lock()));
    let (mut line, mut ping) = (String::new(), String::new());
    while input.read_line(&mut line)? > 0 {
        if line.contains(r#""type":"ping""#) {
            output.write_all(ping.as_bytes())?;
        } else {
            let request: Value = serde_json::from_str(&line)?;
            let (own, body) = (&request["dest"], &request["body"]);
            let kind = format!("{}_ok", body["type"].as_str().unwrap_or_default());
            let reply = json!({"type": kind, "in_reply_to": body["msg_id"], "echo": body["echo"]});
            writeln!(output, "{}", json!({"src": own, "dest": request["src"], "body": reply}))?;
            if let Some(nodes) = body["node_ids"].as_array() {
                let next = nodes.iter().cycle().skip_while(|node| *node != own).nth(1);
                ping = format!(
                    "{}\n",
                    json!({"src": own, "dest": next, "body": {"type": "ping", "msg_id": 1, "values": [1, 2, 3]}})
                );
                output.write_all(ping.repeat(IN_FLIGHT).as_bytes())?;
            }
        }
        if input.buffer().is_empty() {
            output.flush()?;
        }
        line.clear();
    }
    Ok(())
}
