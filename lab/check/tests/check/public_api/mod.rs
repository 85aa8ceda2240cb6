//! The public API of `synod-check` in release 0.3 (commit 5a96480a), as a program that uses every item.
//! The modules `release_0_4` and `release_0_5` add the items that are new in those releases.
//!
//! Nothing here runs. If this module no longer compiles, a user's program may no longer compile either: restore the item,
//! and do not edit its use here. Items that were added later may be pinned in the same way when they are released.
//!
//! | function | what it pins |
//! |---|---|
//! | `TYPE_fields` | the type of each public field; a struct literal, if users can write one |
//! | `TYPE_variants` | each variant with its fields; a `match` without a wildcard, if users can write one |
//! | `TYPE_traits`, `TYPE_is_TRAIT` | the traits that the type implements, with the conditions on its parameters |
//! | `TYPE_methods`, `MODULE_functions` | signatures, as function pointers; associated constants |
//! | `TYPE_METHOD`, `MODULE_FUNCTION` | a signature that no function pointer can express: generic, `const` or `impl Trait` |

#![allow(dead_code, reason = "the check is that this code compiles")]
#![allow(clippy::all, reason = "the signatures are spelled out as the release has them")]

mod assessment;
mod causal;
mod checkers;
mod custom;
mod etcd;
mod explain;
mod formats;
mod history;
mod model;
mod reexports;
mod release_0_4;
mod release_0_5;
mod traits;
mod verdict;

use std::panic::{RefUnwindSafe, UnwindSafe};

/// All traits that the compiler implements by itself. A private field can take them away from a public type.
trait AutoTraits: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe {}

impl<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe> AutoTraits for T {}
