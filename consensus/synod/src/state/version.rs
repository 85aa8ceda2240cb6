//! The version of the application that a member runs, which it publishes in place of a name.

use synod_core::MemberAttributes;
use synod_node::MachineProgress;

/// The version of a member's program. A number that the published name lacks is zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Version {
    /// The application's feature level.
    pub(crate) level: u64,
    /// A hash of the executable and the state machine's type. Members with different builds may
    /// read a command differently.
    pub(crate) build: u64,
}

impl Version {
    /// The name that this member publishes. Nodes of other releases parse it, so its words must
    /// never change.
    pub(crate) fn name(self) -> String {
        let words = [MachineProgress::ANNOUNCEMENT, super::guards::ANNOUNCEMENT].join(" ");
        format!("level={} build={} {words}", self.level, self.build)
    }

    /// Parses a member's name. Returns `None` for a member that has not started, or was removed.
    pub(crate) fn of(member: &MemberAttributes) -> Option<Version> {
        let number = |key| {
            member
                .name
                .split(' ')
                .find_map(|word| word.strip_prefix(key)?.parse().ok())
                .unwrap_or(0)
        };
        member.has_started().then(|| Version { level: number("level="), build: number("build=") })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A version is published with the words that logs store and peers read.
    #[test]
    fn the_published_name_never_changes() {
        let version = Version { level: 12, build: 34 };
        let name = "level=12 build=34";
        assert_eq!(version.name(), format!("{name} reports=progress knows=guards"));

        let urls = vec!["http://a:7001".to_owned()];
        let member =
            MemberAttributes { name: name.to_owned(), client_urls: urls.clone(), peer_urls: urls };
        assert_eq!(Version::of(&member), Some(version));
    }
}
