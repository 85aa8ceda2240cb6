//! What `synod demo` prints when it is ready. Each suggestion works as printed.

use std::fmt;

use synod_ctl::demo_link::{DemoLink, PROXY_NAME};
use synod_front::contract::{Call, Level};

use super::actions::Demo;
use super::cluster::Cluster;
use super::experiment::Experiment;
use super::faults::name;
use super::ports::{USUAL_CLIENT_PORT, url};
use super::remote::program;

/// The greeting of a running demo.
pub(super) struct Greeting<'a> {
    cluster: &'a Cluster,
    experiment: &'a Experiment,
    /// Whether this build has the commands `tour` and `play`.
    has_laboratory: bool,
    /// A description of the program that occupies the usual client port, if this demo wanted that
    /// port.
    usual_port_owner: Option<String>,
}

impl<'a> Greeting<'a> {
    pub(super) async fn new(demo: &'a Demo) -> Greeting<'a> {
        let cluster = &demo.cluster;
        let mut usual_port_owner = None;
        if cluster.ports.is_usual_port_taken {
            usual_port_owner = Some(match DemoLink::find(&[url(USUAL_CLIENT_PORT)]).await {
                Some((_, other)) => format!("another demo, which runs {}", other.protocol),
                None => "another program, such as etcd".to_owned(),
            });
        }
        let experiment = &demo.experiment;
        Greeting { cluster, experiment, has_laboratory: demo.checker.is_some(), usual_port_owner }
    }
}

impl fmt::Display for Greeting<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Cluster { protocol, ports, directory, contract, .. } = self.cluster;
        let synod = program();
        let count = self.cluster.size();
        let members = if count == 1 { "1 member".to_owned() } else { format!("{count} members") };
        let survives = match (protocol.row.losses_max)(count) {
            0 if self.cluster.has_witness() => {
                "has a witness, and survives the loss of either".to_owned()
            }
            0 => "tolerates no failure".to_owned(),
            1 => "survives the loss of any one".to_owned(),
            many => format!("survives the loss of any {many}"),
        };
        writeln!(
            out,
            "\nSynod {} runs {members} with {}; the cluster {survives}.",
            env!("CARGO_PKG_VERSION"),
            protocol.row.name
        )?;
        writeln!(out, "{}.\n", protocol.row.about)?;
        for (member, port) in ports.clients.iter().enumerate() {
            writeln!(out, "  {:<10} {}", name(member), url(*port))?;
        }
        if self.cluster.has_proxy() {
            writeln!(out, "  {PROXY_NAME:<10} {}  trusts no single member", url(ports.proxy))?;
        }
        writeln!(out, "  {:<10} {}/dashboard", "dashboard", url(ports.dashboard))?;
        writeln!(out, "  {:<10} {}\n", "data", directory.display())?;

        if let Some(owner) = &self.usual_port_owner {
            writeln!(
                out,
                "NOTE: port {USUAL_CLIENT_PORT} is in use by {owner}, so this demo has other ports."
            )?;
            writeln!(
                out,
                "A plain `synod put` goes to port {USUAL_CLIENT_PORT}. To reach this demo, run the `export` line first.\n"
            )?;
        }
        writeln!(out, "{}\n", self.experiment.about)?;
        let endpoints: Vec<String> =
            ports.clients.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        writeln!(
            out,
            "Try, in another terminal:\n\n  export ETCDCTL_ENDPOINTS={}",
            endpoints.join(",")
        )?;
        for step in &self.experiment.steps {
            writeln!(out, "  {synod} {step}")?;
        }
        if contract.check(Call::Read, Level::Linearizable).is_ok() {
            writeln!(out, "\netcdctl and etcd's client libraries work too.")?;
        } else {
            writeln!(
                out,
                "\netcd's clients must ask for serializable reads under this protocol:\n\n  etcdctl get seat --consistency=s\n"
            )?;
        }
        writeln!(out, "More faults:      {synod} demo --help")?;
        if self.cluster.has_witness() {
            writeln!(out, "With the witness: {synod} demo cut link; {synod} demo stop witness")?;
        }
        writeln!(out, "What it promises: {synod} contract --protocol {}", protocol.row.name)?;
        if self.has_laboratory {
            writeln!(
                out,
                "\nTo learn consistency levels, CAP, FLP, Paxos, Raft, PBFT and proof of work:"
            )?;
            writeln!(out, "In the terminal:  {synod} tour")?;
            writeln!(out, "In the browser:   {synod} play")?;
        }
        write!(
            out,
            "\nCtrl-C stops the demo and keeps its data. To delete the data, run `demo reset`, or start with --fresh."
        )
    }
}
