//! The commands `history` and `undo`: what a revision changed, and putting that back.
//!
//! Both use only etcd's API for the revisions that the cluster still has, so they work with etcd
//! too. A continuous backup adds times, users and the compacted revisions.
//!
//! | file | contents |
//! |---|---|
//! | `revision` | the changes of one revision |
//! | `cluster`, `feed` | reading them from the cluster, with a watch that knows when it has caught up |
//! | `backup` | reading them from a backup of the cluster's own history |
//! | `list` | the command `history` |
//! | `plan` | what an undo writes and skips; it makes no calls |
//! | `undo`, `report` | the command `undo`, and its output |

mod backup;
mod cluster;
mod feed;
pub(super) mod list;
mod plan;
#[cfg(test)]
mod plan_tests;
mod report;
mod revision;
pub(super) mod undo;
