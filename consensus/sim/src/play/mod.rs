//! The playground: a script as a sequence of pictures of its cluster.
//!
//! The state of a game is its [script](crate::script). Every click appends a command, going back is a shorter
//! script, and sharing it is sharing the text; so there is nothing else to keep, and each picture can be computed
//! again. [`frames`] computes them, [`picture`] is what they show of a replica's log, and [`whys`] explains what
//! happened. [`film`](mod@film) shows the end of a simulated run in the same pictures.

pub mod film;
pub mod frames;
pub mod picture;
pub mod whys;

pub use film::{Film, film};
pub use frames::{Frame, Played, play};
pub use picture::{Picture, Shown};
pub use whys::{Why, Whys};
