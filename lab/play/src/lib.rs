//! `synod play`: the playground, a page on loopback in which every protocol runs step by step, and
//! which shows how a simulated run ends.
//!
//! A *game* is what the user does with one cluster, and its whole state is its
//! [script](synod_sim::script). Every click appends a command, going back shortens the script, and
//! sharing a game is sharing that text. The page sends the script, and gets back *frames*: the
//! state of the cluster after each command. So nothing is kept between requests.
//!
//! | modules | job |
//! |---|---|
//! | `command`, `wasm` | receive the page's requests: in a server, or in the browser itself |
//! | `requests`, `protocols` | answer a request, with the protocol that it names |
//! | `game`, `frames` | play a script, and define the frames that result |
//! | `replicas`, `picture`, `shown` | draw a replica and its log |
//! | `clients`, `whys` | follow the clients' requests, and explain each step |
//! | `course`, `lessons`, `scripts` | hold the lessons, and the other scripts that open by name |

mod clients;
#[cfg(not(target_family = "wasm"))]
mod command;
mod course;
mod excerpt;
mod frames;
mod game;
mod lessons;
mod picture;
mod protocols;
mod replicas;
mod requests;
mod scripts;
mod shown;
pub mod wasm;
mod whys;

#[cfg(not(target_family = "wasm"))]
pub use command::{Options, run};
