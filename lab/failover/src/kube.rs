//! `kube`: the cuts of [`crate::cut`] under a Kubernetes API server and a controller manager.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use parking_lot::Mutex;
use serde_json::{Value, json};
use synod_rig::{Cluster, Latency, Port, Process, http, interrupted, log_tail, wait_for};

use crate::cut;
use crate::options::{Options, version};
use crate::report::{Report, count, millis};
use crate::store::{all_endpoints, certificate};
use crate::time::{now_us, sleep};
use crate::waits::{Request, WARM_UP, Waits};

const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const MANAGER_LEASE: &str =
    "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager";

/// Callers 0 to 2 each write a config map, and caller 3 reads the first.
const WRITERS: usize = 3;
const REQUEST_INTERVAL: Duration = Duration::from_millis(50);
const REQUEST_DEADLINE: Duration = Duration::from_secs(10);
/// A request that has not succeeded after this long is given up.
const GIVE_UP_AFTER: Duration = Duration::from_secs(60);

#[derive(Args)]
pub(crate) struct Settings {
    #[command(flatten)]
    cuts: cut::Settings,
    /// The directory with kube-apiserver and kube-controller-manager
    #[arg(long, value_name = "DIRECTORY")]
    kubernetes: PathBuf,
}

pub(crate) fn measure(
    Settings { cuts, kubernetes }: &Settings,
    options: &Options,
) -> Result<Report> {
    let version = version(&kubernetes.join("kube-apiserver")).context("--kubernetes")?;
    let mut report = Report::new(
        &["store", "cut off"],
        &["longest wait", "failed requests", "controller manager's lease"],
    );
    for store in options.stores()? {
        let cluster = store.start("kube", Some(Latency::default()))?;
        let api = ApiServer::start(&cluster, kubernetes)?;
        let mut manager = api.start_manager(kubernetes)?;
        cuts.each_member(&store, &cluster, |target| {
            // A controller manager exits when it loses its lease.
            if manager.exit_status().is_some() {
                manager = api.start_manager(kubernetes)?;
            }
            let holder = api.await_renewal(&mut manager)?;
            ensure!(
                holder.is_some(),
                "the controller manager exited; its log ends with:\n{}",
                log_tail(&log_file(&cluster, "manager"), 10)
            );
            let waits = &api.waits_during(|| cuts.cut_off(&cluster, target.number, |_| ()))?;
            let kept_lease = api.await_renewal(&mut manager)? == holder;

            let lease = if kept_lease { "kept" } else { "lost" };
            eprintln!("{}: {waits}, lease {lease}", target.label());
            let longest = millis(waits.longest_wait_ms);
            let cells = [store.name, target.role, &longest, &count(waits.failed_requests), lease];
            let details = json!({"kept_lease": kept_lease, "kubernetes": version});
            report.add_row(&cells, &[json!(target), json!(waits), details]);
            Ok(())
        })?;
    }
    Ok(report)
}

/// A log beside those of the members.
fn log_file(cluster: &Cluster, name: &str) -> PathBuf {
    cluster.member(0).log_file.with_file_name(format!("{name}.log"))
}

struct ApiServer<'a> {
    cluster: &'a Cluster,
    port: Port,
    process: Process,
}

impl ApiServer<'_> {
    /// Returns when the server is ready and each writer has its config map.
    fn start<'a>(cluster: &'a Cluster, programs: &Path) -> Result<ApiServer<'a>> {
        let port = Port::reserve()?;
        let keys = certificate(cluster);
        let mut command = Command::new(programs.join("kube-apiserver"));
        command
            .arg(format!("--etcd-servers={}", all_endpoints(cluster)))
            .arg(format!("--secure-port={}", port.number()))
            .arg(format!("--service-account-issuer=https://{}", port.address()))
            .args([
                "--bind-address=127.0.0.1",
                "--advertise-address=127.0.0.1",
                "--authorization-mode=RBAC",
            ])
            .args(["--service-cluster-ip-range=10.0.0.0/24", "--endpoint-reconciler-type=none"]);
        for flag in ["--etcd-cafile", "--client-ca-file"] {
            command.arg(flag).arg(&keys.authority);
        }
        for flag in ["--etcd-certfile", "--tls-cert-file", "--service-account-key-file"] {
            command.arg(flag).arg(&keys.file);
        }
        for flag in
            ["--etcd-keyfile", "--tls-private-key-file", "--service-account-signing-key-file"]
        {
            command.arg(flag).arg(&keys.key);
        }
        let log = log_file(cluster, "apiserver");
        let process = Process::spawn_logged(&mut command, &log)?;
        let mut server = ApiServer { cluster, port, process };
        let ready = server.await_ready();
        ready
            .with_context(|| format!("the API server's log ends with:\n{}", log_tail(&log, 10)))?;
        Ok(server)
    }

    fn await_ready(&mut self) -> Result<()> {
        let mut client = self.client();
        wait_for("the API server", || match self.process.exit_status() {
            Some(status) => Some(Err(anyhow!("the API server exited: {status}"))),
            None => call(&mut client, "GET", "/readyz", "").ok().map(Ok),
        })??;
        for writer in 0..WRITERS {
            // The default namespace may not exist yet.
            wait_for("a config map", || {
                call(&mut client, "POST", CONFIG_MAPS, &config_map(writer)).ok()
            })?;
        }
        Ok(())
    }

    /// The cluster's certificate makes its holder an administrator.
    fn client(&self) -> http::Client {
        self.cluster.http(self.port.address()).with_timeout(REQUEST_DEADLINE)
    }

    fn start_manager(&self, programs: &Path) -> Result<Process> {
        let server = format!("https://{}", self.port.address());
        let keys = certificate(self.cluster);
        let config = json!({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "local",
            "contexts": [{"name": "local", "context": {"cluster": "local", "user": "admin"}}],
            "clusters": [{"name": "local", "cluster": {"server": server, "certificate-authority": keys.authority}}],
            "users": [{"name": "admin", "user": {"client-certificate": keys.file, "client-key": keys.key}}],
        });
        let file = self.cluster.directory().join("kubeconfig");
        fs::write(&file, config.to_string())?;
        let mut command = Command::new(programs.join("kube-controller-manager"));
        command.arg("--kubeconfig").arg(&file).args(["--leader-elect", "--secure-port=0"]);
        command.arg("--flex-volume-plugin-dir").arg(self.cluster.directory().join("plugins"));
        Process::spawn_logged(&mut command, &log_file(self.cluster, "manager"))
    }

    /// The holder of the controller manager's lease after its next renewal, or `None` if the
    /// manager exits.
    fn await_renewal(&self, manager: &mut Process) -> Result<Option<Value>> {
        let mut client = self.client();
        let mut first_seen = None;
        wait_for("the controller manager to renew its lease", || {
            if manager.exit_status().is_some() {
                return Some(None);
            }
            let lease = call(&mut client, "GET", MANAGER_LEASE, "").ok()?;
            let renewed = &lease["spec"]["renewTime"];
            let is_renewed = first_seen.get_or_insert_with(|| renewed.clone()) != renewed;
            is_renewed.then(|| Some(lease["spec"]["holderIdentity"].clone()))
        })
    }

    /// Runs the callers through a warm-up and then a fault.
    fn waits_during(&self, fault: impl FnOnce() -> Result<()>) -> Result<Waits> {
        let waits = Mutex::new(Waits::default());
        let is_stopped = AtomicBool::new(false);
        let run_caller = |caller| {
            let mut client = self.client();
            while !is_stopped.load(Ordering::Relaxed) {
                let began = Instant::now();
                let request = request(&mut client, caller);
                waits.lock().add(request);
                thread::sleep(REQUEST_INTERVAL.saturating_sub(began.elapsed()));
            }
        };
        thread::scope(|scope| {
            for caller in 0..=WRITERS {
                scope.spawn(move || run_caller(caller));
            }
            let result = sleep(WARM_UP).and_then(|()| {
                waits.lock().end_warm_up();
                fault()
            });
            is_stopped.store(true, Ordering::Relaxed);
            result
        })?;
        Ok(waits.into_inner())
    }
}

/// Sends one request of a caller, and retries at once after an error.
fn request(client: &mut http::Client, caller: usize) -> Request {
    let mut request = Request { caller, began_us: now_us(), ..Request::default() };
    let began = Instant::now();
    while began.elapsed() < GIVE_UP_AFTER && !interrupted() {
        let attempt = if caller < WRITERS {
            call(client, "PUT", &format!("{CONFIG_MAPS}/writer-{caller}"), &config_map(caller))
        } else {
            // Without a resource version, the API server reads from the store.
            call(client, "GET", &format!("{CONFIG_MAPS}/writer-0"), "")
        };
        let Err(error) = attempt else { break };
        request.error.get_or_insert(error.to_string());
        thread::sleep(Duration::from_millis(1));
    }
    Request { wait_us: began.elapsed().as_micros() as u64, ..request }
}

/// The content is new each time, because the API server skips a write that changes nothing.
fn config_map(writer: usize) -> String {
    let name = format!("writer-{writer}");
    json!({"metadata": {"name": name}, "data": {"at": now_us().to_string()}}).to_string()
}

/// The response's JSON, which is null if it has none.
fn call(client: &mut http::Client, method: &str, path: &str, body: &str) -> Result<Value> {
    let response = client.request(method, path, body.as_bytes())?;
    let content: Value = serde_json::from_slice(&response.body).unwrap_or_default();
    let message = content["message"].as_str().unwrap_or_default();
    ensure!(response.status < 300, "{}: {message}", response.status);
    Ok(content)
}
