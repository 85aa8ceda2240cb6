//! A terminal with `synod serve`.

use std::process::Stdio;

use crate::common::shell::Shell;
use crate::common::{Process, free_ports};

impl Shell {
    /// Replaces the cluster by one member.
    pub(crate) fn serve(&mut self, line: &str) {
        let urls: Vec<String> =
            free_ports(2).iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
        let line = format!(
            "exec {line} --listen-client-urls {0} --advertise-client-urls {0} --listen-peer-urls {1}",
            urls[0], urls[1]
        );
        self.server = Some(Process::start(self.command(&line).stderr(Stdio::null())));
        self.endpoints.clone_from(&urls[0]);
        self.run_until_it_prints("synod get any && echo serving", "serving");
    }
}
