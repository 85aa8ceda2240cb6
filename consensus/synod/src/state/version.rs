//! The version of the application that a member runs, which it publishes in place of a name.

use synod_core::MemberAttributes;

/// Both numbers are zero for a node of Synod 0.2, whose name is its ID.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Version {
    /// The application's feature level.
    pub(crate) level: u64,
    /// Differs between programs whose types may differ.
    pub(crate) build: u64,
}

impl Version {
    pub(crate) fn name(self) -> String {
        format!("level={} build={}", self.level, self.build)
    }

    /// `None` for a member that has not started, or was removed.
    pub(crate) fn of(member: &MemberAttributes) -> Option<Version> {
        let number =
            |key| member.name.split(' ').find_map(|word| word.strip_prefix(key)?.parse().ok()).unwrap_or(0);
        member.has_started().then(|| Version { level: number("level="), build: number("build=") })
    }
}
