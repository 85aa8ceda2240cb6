//! What `synod demo` suggests to try. The commands follow from the protocol's contract, so each works as printed.

use std::borrow::Cow;
use std::fmt;
use std::path::Path;

use synod_front::contract::{Call, Level};
use synod_member::config::Settings;

/// A running demo.
pub(crate) struct Hints<'a> {
    /// The settings of its first member.
    pub(crate) settings: &'a Settings,
    pub(crate) directory: &'a Path,
    pub(crate) clients: &'a [u16],
    /// A free port for `synod proxy`.
    pub(crate) proxy_port: u16,
    /// The arguments that start it again.
    pub(crate) arguments: &'a [String],
}

/// One word for a shell.
fn quoted(word: &str) -> Cow<'_, str> {
    shlex::try_quote(word).unwrap_or(Cow::Borrowed(word))
}

impl Hints<'_> {
    fn commands(&self, f: &mut fmt::Formatter<'_>, synod: &str) -> fmt::Result {
        let flags = &self.settings.protocol_flags;
        let contract = synod_member::contract::of(self.settings.protocol, flags);
        let offers = |level| contract.check(Call::Read, level).is_ok();
        let is_mined = contract.offer.confirmations.is_some();
        writeln!(f, "  {synod} put{} greeting hello", if is_mined { " --command-timeout=2m" } else { "" })?;
        if offers(Level::Linearizable) {
            writeln!(f, "  {synod} get greeting")?;
        } else if offers(Level::Causal) {
            writeln!(f, "  {synod} get greeting --consistency=causal")?;
        }
        writeln!(f, "  {synod} get greeting --consistency=eventual")?;
        if is_mined {
            writeln!(f, "  {synod} chain greeting")?;
        }
        writeln!(f, "  {synod} watch --prefix g\n")?;

        if !offers(Level::Linearizable) {
            return writeln!(
                f,
                "This protocol refuses linearizable reads, the default of etcd's clients. Ask for a serializable read:\n\n  \
                 etcdctl get greeting --consistency=s"
            );
        }
        if !flags.has("pbft-peers-keys") {
            return writeln!(f, "etcd v3 clients work as well.");
        }
        let keys = quoted(flags.text("pbft-peers-keys"));
        let proxy = format!("http://127.0.0.1:{}", self.proxy_port);
        writeln!(
            f,
            "These commands, like etcd's clients, trust the member that answers. To tolerate a lying member, use the proxy:\n\n  \
             {synod} proxy --pbft-peers-keys {keys} --listen-client-urls {proxy} &\n  \
             ETCDCTL_ENDPOINTS={proxy} {synod} get greeting"
        )
    }
}

impl fmt::Display for Hints<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // As it was started: `cargo run` puts nothing onto the PATH.
        let program = std::env::args().next().unwrap_or_else(|| "synod".to_owned());
        let synod = quoted(&program);
        let row = &self.settings.protocol.row;
        let count = self.clients.len();
        let survives = match (row.losses_max)(count) {
            0 => "tolerates no failure".to_owned(),
            1 => "survives the loss of any one".to_owned(),
            many => format!("survives the loss of any {many}"),
        };
        let members = if count == 1 { "member runs" } else { "members run" };
        writeln!(f, "\n{count} {members} in this process; the cluster {survives}.\n{}.\n", row.about)?;
        let endpoints: Vec<_> = self.clients.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        writeln!(f, "  clients   http://{}", endpoints.join("  http://"))?;
        writeln!(f, "  data      {}\n", self.directory.display())?;
        writeln!(f, "Try, in another terminal:\n\n  export ETCDCTL_ENDPOINTS={}", endpoints.join(","))?;
        self.commands(f, &synod)?;
        writeln!(f, "\nSee the members live: http://{}/dashboard", endpoints[0])?;
        writeln!(f, "See what it promises: {synod} contract --protocol {}", row.name)?;
        write!(f, "Stop one member:      Ctrl-C, then {synod} demo")?;
        self.arguments.iter().try_for_each(|word| write!(f, " {}", quoted(word)))?;
        write!(
            f,
            " --lose\n\nCtrl-C stops the demo and keeps its data. To start a new cluster, delete the data directory."
        )
    }
}
