//! The page of the living cluster, in a real browser.

use browser::Browser;
use common::{Cluster, installed_or_skip};

#[path = "common/browser.rs"]
mod browser;
mod common;

/// The page finds all members through one of them, and says when one is lost.
#[test]
fn the_dashboard_shows_all_members() {
    if !installed_or_skip("chromium", "--version") {
        return;
    }
    let mut cluster = Cluster::start(3, &[]);
    let page = format!("http://127.0.0.1:{}/dashboard", cluster.members[0].client);
    let mut browser = Browser::start(1200, 900);
    browser.open(&page);
    browser.until("document.body.innerText.includes('All 3 members serve, ')");
    cluster.members[2].kill();
    browser.until("document.body.innerText.includes('2 of 3 members serve, ')");
}
