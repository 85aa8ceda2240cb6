//! A node for `synod test --bin` that keeps the test's message router busy. `just prove
//! bench-routing` measures the router with it.
//!
//! The nodes form a ring. At `init` each sends some pings to the next node, and from then on it
//! sends one more for each ping that it receives. So a constant number of messages circulates as
//! fast as the router allows. The node also answers the requests of the echo workload.

use std::io::{self, BufRead, BufReader, BufWriter, Write};

use serde_json::{Value, json};

/// How many pings each node puts into circulation, so that the router never waits for a node.
const IN_FLIGHT: usize = 200;

fn main() -> io::Result<()> {
    let mut input = BufReader::new(io::stdin().lock());
    let mut output = BufWriter::new(io::stdout().lock());
    let mut line = String::new();
    // The line that this node sends to the next one. It is empty before `init`.
    let mut ping = String::new();
    while input.read_line(&mut line)? > 0 {
        // A ping is neither parsed nor formatted, or this node would be measured too.
        if line.contains(r#""type":"ping""#) {
            output.write_all(ping.as_bytes())?;
        } else {
            let request: Value = serde_json::from_str(&line)?;
            writeln!(output, "{}", reply_to(&request))?;
            // Only `init` has this field.
            if let Some(nodes) = request["body"]["node_ids"].as_array() {
                ping = ping_line(&request["dest"], nodes);
                output.write_all(ping.repeat(IN_FLIGHT).as_bytes())?;
            }
        }
        // Flush only before a read that may block, so that one system call writes many lines.
        if input.buffer().is_empty() {
            output.flush()?;
        }
        line.clear();
    }
    Ok(())
}

/// The reply to `init` or `echo`.
fn reply_to(request: &Value) -> Value {
    let body = &request["body"];
    let kind = format!("{}_ok", body["type"].as_str().unwrap_or_default());
    let reply = json!({"type": kind, "in_reply_to": body["msg_id"], "echo": body["echo"]});
    json!({"src": request["dest"], "dest": request["src"], "body": reply})
}

/// A ping from the node `own` to its successor in the ring of `nodes`, with a final newline.
fn ping_line(own: &Value, nodes: &[Value]) -> String {
    let next = nodes.iter().cycle().skip_while(|node| *node != own).nth(1);
    let body = json!({"type": "ping", "msg_id": 1, "values": [1, 2, 3]});
    format!("{}\n", json!({"src": own, "dest": next, "body": body}))
}
