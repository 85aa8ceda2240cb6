//! A guide to the library, from a counter in memory to a service on a database.
//!
// The page is shared with the manual, where its links lead to other files. The first definition of
// a link wins, so these keep the reader within the API documentation.
//! [a key-value service]: #in-the-repository
//! [counter]: #in-the-repository
//! [job queue]: #in-the-repository
//! [replicated SQL]: #in-the-repository
//! [two groups on one HTTP port]: #in-the-repository
//! [the initial state]: crate::Config::create_new
//! [The simulator]: #in-the-repository
//! [includes the wait for a slow state machine]: crate::Config::request_timeout
//! [State on disk]: #in-the-repository
//! [replaces itself]: crate::Config::auto_replace
//! [The reference]: #in-the-repository
//! [changing your types]: #in-the-repository
//! [a protocol of your own]: crate::protocol
//!
#![doc = include_str!("../GUIDE.md")]
//!
//! ## In the repository
//!
//! | topic | path |
//! |---|---|
//! | the examples | `examples/` |
//! | the reference | `docs/reference/library.md` |
//! | the simulator, which is the module `sim` | `docs/reference/testing-state-machines.md` |
//! | state on disk | `docs/reference/state-on-disk.md` |
//! | changing your types | `docs/reference/type-changes.md` |
