//! The text of `--help`: every honoured flag with its description and default.

use std::fmt::Write as _;

use super::flags::{FOR_TESTS, GROUPS, variable};
use crate::flag::Flag;
use crate::protocol::PROTOCOLS;

/// The line of `--check`, which is no setting of a member.
pub const CHECK_HELP: &str = "Only check the flags, files and ports, and exit";

/// The usage text for a server started as `name`, for instance `etcd` or `synod serve`.
#[must_use]
pub fn usage(name: &str) -> String {
    let mut text = format!(
        "Runs one member of a replicated key-value store that speaks the etcd v3 API.\n\n\
         Usage: {name} [flags]\n\n\
         Every flag can be set in the environment too: --data-dir as {}, and so on.\n\
         Sizes and durations take units, such as 8GiB, 500ms or 1d.\n\n  \
         --{:<34} {CHECK_HELP}\n",
        variable("data-dir"),
        "check"
    );
    for (heading, flags) in GROUPS.iter().chain([&("Tests", FOR_TESTS)]) {
        if !flags.is_empty() {
            text.push_str(&format!("\n{heading}:\n"));
        }
        for flag in *flags {
            write_flag(&mut text, flag);
        }
    }
    text.push_str("\nProtocols (--protocol) and their flags:\n");
    for served in PROTOCOLS {
        // Writing to a string cannot fail.
        let _ = writeln!(text, "\n  {:<36} {}", served.row.name, served.row.about);
        for flag in served.row.flags {
            write_flag(&mut text, flag);
        }
    }
    text.push_str(
        "\nAll other flags of etcd 3.4 to 3.7 are recognized: a value that changes nothing is \
         accepted, any\nother is refused with a reason. --version prints the version.\n",
    );
    text
}

fn write_flag(text: &mut String, flag: &Flag) {
    let default =
        if flag.default.is_empty() { String::new() } else { format!(" [{}]", flag.default) };
    let _ = writeln!(text, "  --{:<34} {}{default}", flag.name, flag.help);
}
