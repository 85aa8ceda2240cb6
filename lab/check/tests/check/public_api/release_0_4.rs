//! What release 0.4 (commit 8dbb66bb) added to the public API of `synod-check`.

use synod_check::assessment::Assessment;

fn assessment_methods<'a>() {
    let _: fn(&Assessment<'a>) -> Option<String> = Assessment::<'a>::caveat;
}
