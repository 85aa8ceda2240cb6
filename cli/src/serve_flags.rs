//! The server's flags in `synod help serve`, its man page and the completions.
//!
//! `serve` parses its flags itself, by etcd's rules, so clap sees only a list of words. These
//! functions describe the flags to clap, from the table that the server's parser uses.

use clap::{Arg, ArgAction, Command};
use synod_member::config::{self, Flag, Kind, Support};
use synod_member::protocol;

/// Makes `synod help serve` print the text of `synod serve --help`.
pub(crate) fn with_help(root: Command) -> Command {
    root.mut_subcommand("serve", |serve| serve.override_help(config::usage("synod serve")))
}

/// Gives `serve` an argument for each flag that its help lists. The result is only for man pages
/// and completions: it would refuse the other flags of etcd, which the server recognizes.
pub(crate) fn with_flags(root: Command) -> Command {
    root.mut_subcommand("serve", |parsing| {
        let about = parsing.get_about().cloned().unwrap_or_default();
        let variables = format!(
            "Every flag can be set in the environment too: --data-dir as {}, and so on.",
            config::variable("data-dir")
        );
        let check =
            Arg::new("check").long("check").action(ArgAction::SetTrue).help(config::CHECK_HELP);
        let mut serve = Command::new("serve").about(about).after_help(variables).arg(check);
        for flag in config::all_flags().filter(|flag| matches!(flag.support, Support::Honoured)) {
            // Several protocols can share a flag, but clap allows only one definition.
            if serve.get_arguments().all(|known| known.get_id() != flag.name) {
                serve = serve.arg(argument(flag));
            }
        }
        serve
    })
}

fn argument(flag: &Flag) -> Arg {
    let mut help = flag.help.to_owned();
    let owners = protocol::owners(flag.name);
    if !owners.is_empty() {
        help += &format!(" [for {}]", owners.join(", "));
    }
    if !flag.default.is_empty() {
        help += &format!(" [default: {}]", flag.default);
    }
    let argument = Arg::new(flag.name).long(flag.name).help(help);
    match flag.kind {
        Kind::Switch => argument.action(ArgAction::SetTrue),
        Kind::Value if flag.name == "protocol" => {
            let names = protocol::PROTOCOLS.iter().map(|served| served.row.name);
            argument.value_name("NAME").value_parser(names.collect::<Vec<_>>())
        }
        Kind::Value => argument.value_name("VALUE"),
    }
}
