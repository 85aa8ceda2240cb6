//! Runs `tests/data/etcd/etcdctl/script.txt` with etcd's programs or with Synod; that file describes
//! the syntax.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use synod_rig::Program;

use super::normalise::{self, Replacements};
use crate::common::{
    Client, Cluster, Process, SLOW_HEARTBEAT, Signal, base64, free_ports, number, until,
};

/// A line of the script.
pub(crate) struct Step {
    line: String,
    /// Whether it runs in the simple format only.
    is_once: bool,
}

pub(crate) fn parse<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<Step> {
    let (mut steps, mut is_once) = (Vec::new(), false);
    for line in lines {
        match line {
            "[once]" => is_once = true,
            "[every format]" => is_once = false,
            _ => steps.push(Step { line: line.to_owned(), is_once }),
        }
    }
    steps
}

/// One pass through the script.
struct Run {
    cluster: Cluster,
    gateway: Client,
    variables: BTreeMap<String, String>,
    replacements: Replacements,
}

/// Returns the normalised output of every command line.
pub(crate) fn run(programs: &Path, format: &str, steps: &[Step]) -> Vec<Value> {
    let flags = ["--bcrypt-cost=4", "--strict-reconfig-check=false", SLOW_HEARTBEAT];
    let mut cluster =
        Cluster::of(Program::etcd(&programs.join("etcd")).expect("etcd").with_flags(flags), 1);
    cluster.prepare_member();
    let gateway = cluster.members[0].client();
    let mut run =
        Run { cluster, gateway, variables: BTreeMap::new(), replacements: Replacements::default() };
    run.define_address("DEAD", free_ports(1)[0]);
    for i in 0..2 {
        run.define_address(&format!("CLIENT{i}"), run.cluster.members[i].client);
        run.define_address(&format!("PEER{i}"), run.cluster.members[i].peer);
    }
    let etcdctl = programs.join("etcdctl").display().to_string();
    let ctl =
        format!("{etcdctl} --endpoints=http://{} --command-timeout=60s", run.variables["CLIENT0"]);
    // The default of two seconds is too short for a loaded machine.
    run.variables.insert("CTL".to_owned(), format!("{ctl} --dial-timeout=60s -w {format}"));
    run.variables.insert("ETCDCTL".to_owned(), etcdctl);
    run.start_member(0);

    let mut records = Vec::new();
    for Step { line, .. } in steps.iter().filter(|step| !step.is_once || format == "simple") {
        match line.split_once(' ').unwrap_or((line, "")) {
            ("@start-member", _) => run.start_member(1),
            ("@post", request) => {
                let (path, body) = request.split_once(' ').expect("PATH BODY");
                run.gateway.call(path, &serde_json::from_str(body).expect("JSON")).expect(line);
            }
            _ => records.push(run.command(format, line)),
        }
    }
    records
}

impl Run {
    fn define_address(&mut self, name: &str, port: u16) {
        self.variables.insert(name.to_owned(), format!("127.0.0.1:{port}"));
        self.replacements.add(format!("127.0.0.1:{port}"), format!("<{name}>"));
    }

    fn start_member(&mut self, member: usize) {
        let member = &self.cluster.members[member];
        member.start();
        let is_listed = |list: Value| list.to_string().contains(&format!(":{}\"", member.client));
        until("the member has published its URLs", || {
            self.gateway.call("/v3/cluster/member/list", &json!({})).is_ok_and(is_listed)
        });
        let index = number(
            &self.gateway.call("/v3/maintenance/status", &json!({})).expect("a status")["raftIndex"],
        );
        until("the member has applied that, too", || {
            member.client().call("/v3/maintenance/status", &json!({})).is_ok_and(|status| {
                status["leader"].is_string() && number(&status["raftAppliedIndex"]) >= index
            })
        });
        self.learn_ids();
    }

    /// Asks the cluster for its random IDs. This fails, and is not needed, while authentication is
    /// enabled.
    fn learn_ids(&mut self) {
        let id = |value: &Value| value.as_str().and_then(|id| id.parse::<u64>().ok());
        let members = self.gateway.call("/v3/cluster/member/list", &json!({})).unwrap_or_default();
        if let Some(cluster) = id(&members["header"]["cluster_id"]) {
            self.replacements.add_id(cluster, "cluster");
        }
        for member in members["members"].as_array().into_iter().flatten() {
            let number =
                usize::from(!member["peerURLs"].to_string().contains(&self.variables["PEER0"]));
            let id = id(&member["ID"]).expect("an ID");
            self.replacements.add_id(id, &format!("member{number}"));
            self.variables.insert(format!("ID{number}"), format!("{id:x}"));
        }
        let leases = self.gateway.call("/v3/lease/leases", &json!({})).unwrap_or_default();
        let leases =
            leases["leases"].as_array().into_iter().flatten().filter_map(|lease| id(&lease["ID"]));
        // The script's own leases have small IDs.
        for lease in leases.filter(|lease| *lease > u64::from(u32::MAX)) {
            self.replacements.add_id(lease, "lease");
            self.replacements
                .add(base64(format!("queue/{lease:x}")), "<queue/lease in base64>".to_owned());
            let escaped =
                format!("queue/{lease:x}").bytes().map(|byte| format!("\\x{byte:02x}")).collect();
            self.replacements.add(escaped, "<queue/lease in hex>".to_owned());
            self.variables.insert("LEASE".to_owned(), format!("{lease:x}"));
        }
    }

    fn command(&mut self, format: &str, line: &str) -> Value {
        let directory = self.cluster.directory().to_owned();
        let (stdout, stderr) = (directory.join("stdout"), directory.join("stderr"));
        let mut shell = Command::new("sh");
        shell.args(["-c", line]).envs(&self.variables).current_dir(&directory).stdin(Stdio::null());
        shell
            .stdout(File::create(&stdout).expect("a file"))
            .stderr(File::create(&stderr).expect("a file"));
        let mut shell = Process::start(&mut shell);
        if line.starts_with("exec ") {
            until(line, || {
                shell.has_exited() || fs::metadata(&stdout).is_ok_and(|file| file.len() > 0)
            });
            if !shell.has_exited() {
                self.learn_ids();
                shell.signal(Signal::TERM);
            }
        }
        let status = shell.wait().code();
        if ["member add", "lease grant"].iter().any(|command| line.contains(command)) {
            self.learn_ids();
        }
        if line.contains("# status only") {
            return json!({ "format": format, "command": line, "status": status });
        }
        let text = |path| {
            let bytes = fs::read(path).expect("the output");
            normalise::text(
                &bytes,
                format == "protobuf",
                line.contains("# figures vary"),
                &self.replacements,
            )
        };
        json!({ "format": format, "command": line, "status": status, "stdout": text(&stdout), "stderr": text(&stderr) })
    }
}
