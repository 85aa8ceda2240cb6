//! The public API of `synod` and `synod::sim` in release 0.3 (commit 5a96480a), as a program that uses every item.
//! The modules `release_0_4` and `release_0_5` add the items that are new in those releases.
//!
//! Nothing here runs. If this module no longer compiles, a user's program may no longer compile either: restore the item,
//! and do not edit its use here. Items are named by their public paths, so they may move between our crates.
//!
//! `synod::protocol` and `synod::engine` are pinned as release 0.4 has them, and not as release 0.3 or 0.5 has them.
//!
//! | function | what it pins |
//! |---|---|
//! | `TYPE_fields` | the type of each public field; a struct literal, if users can write one |
//! | `TYPE_variants` | each variant with its fields |
//! | `TYPE_traits` | the traits that the type implements |
//! | `TYPE_methods` | signatures, as function pointers |
//! | `TYPE_METHOD` | a signature that no function pointer can express: generic, `async` or `impl Trait` |

#![allow(dead_code, reason = "the check is that this code compiles")]
#![allow(clippy::all, reason = "the signatures are spelled out as the release has them")]

mod node;
mod release_0_4;
mod release_0_5;
mod sim;
mod traits;
mod values;

use std::panic::{RefUnwindSafe, UnwindSafe};

/// All traits that the compiler implements by itself. A private field can take them away from a public type.
trait AutoTraits: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe {}

impl<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe> AutoTraits for T {}
