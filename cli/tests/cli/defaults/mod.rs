//! Under default settings, nothing is lost and no answer is false.

mod answers;
mod backups;
mod founding;
mod mirror;
mod outputs;
mod revisions;

use crate::common::Member;

/// Starts a member that must exit with an error, and returns its log.
#[track_caller]
fn refused(member: &Member) -> String {
    member.start();
    assert!(!member.await_exit().success());
    member.log()
}

fn wipe(member: &Member) {
    member.kill();
    std::fs::remove_dir_all(&member.data).expect("removed");
}
