//! What release 0.5 (commit 66bcc4ef) added to the public API of `synod-check`.

use synod_check::{assessment::Assessment, bracket, budget::Budget, guarantees::Guarantee};

fn new_items<'a>() {
    let _: Guarantee = Guarantee::StrongSessionSnapshotIsolation;
    let _: fn(&mut Assessment<'a>, Guarantee, &Budget<'_>) = Assessment::<'a>::include;
    let _: fn(&bracket::Bracket) -> Option<Guarantee> = bracket::Bracket::own_guarantee;
}
