//! `synod play`: the *playground*, a web page on which the user runs any of Synod's protocols step
//! by step in a simulated cluster. The page can also show the last steps of a `synod simulate` run.
//!
//! A *game* is what the user does with one cluster, and its whole state is its
//! [script](synod_sim::script). Every click appends a command, going back shortens the script, and
//! sharing a game is sharing that text. The page sends the script, and gets back *frames*: the
//! state of the cluster after each command. So nothing is kept between requests. A *step* is one
//! command, or in a simulated run one event. Its *effects* are a line of text for each thing that
//! happened. A *film* is the last steps of a run.
//!
//! The crate is built in two ways. The native build is a server on loopback. The WebAssembly build
//! answers the same page inside the browser, so that a visitor need not install anything.
//!
//! | modules | job |
//! |---|---|
//! | `command`, `wasm` | receive the page's requests: in a server, or in the browser itself |
//! | `requests`, `protocols` | answer a request, with the protocol that it names |
//! | `game`, `frames` | play a script, and define the frames that result |
//! | `excerpt` | shortens the long texts of a frame |
//! | `replicas`, `picture`, `shown` | draw a replica and its log |
//! | `clients`, `whys` | follow the clients' requests, and explain each step |
//! | `course`, `lessons`, `scripts` | hold the lessons, and the other scripts that open by name |

mod clients;
// The command needs sockets, threads and files, which a WebAssembly module does not have.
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
pub use command::{Options, TopicLessons, run};
