//! The protocols in the playground.

use std::sync::LazyLock;

use synod_core::Described as _;
use synod_sim::families::Simulated;

use crate::frames::{ScriptResult, play};
use crate::picture::Shown;
use crate::whys::Whys;

/// A protocol in the playground.
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) beginning: &'static str,
    pub(super) play: fn(&str, usize, &Whys) -> ScriptResult,
    /// `synod simulate script`, for comparison.
    #[cfg(test)]
    pub(super) replay: fn(&str) -> Result<(String, u64), synod_sim::script::ScriptError>,
}

impl Row {
    const fn of<S: Shown>() -> Row {
        let (name, about) = (S::NAME, S::Protocol::ABOUT);
        Row {
            name,
            about,
            beginning: S::BEGINNING,
            play: play::<S>,
            #[cfg(test)]
            replay: |text| {
                synod_sim::script::replay_with_hash(text, synod_sim::script::Runner::of::<S>())
            },
        }
    }
}

macro_rules! rows {
    ($($module:ident: $protocol:ident,)*) => {
        &[$(Row::of::<Simulated<synod_protocols::$module::$protocol>>()),*]
    };
}

pub(super) const ROWS: &[Row] = synod_protocols::each_protocol!(rows);

/// What a step means, in words.
pub(super) static WHYS: LazyLock<Whys> = LazyLock::new(|| Whys::parse(include_str!("whys.txt")));
