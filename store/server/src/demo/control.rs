//! The demo's end of its connections with commands; see [`synod_ctl::demo_link`].

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use synod_ctl::demo_link::{DemoLink, socket_path};
use tokio::net::UnixListener;
use tokio::time::{sleep, timeout};

use super::actions::Demo;
use super::relay::ACCEPT_PAUSE;

/// The time for a command to send its action to the demo.
const ACTION_WAIT_MAX: Duration = Duration::from_secs(10);

/// Listens for commands until the runtime ends.
pub(super) fn start(demo: &Arc<Demo>) -> Result<()> {
    let ports = &demo.cluster.ports;
    let proxy_port = demo.cluster.has_proxy().then_some(&ports.proxy);
    for port in ports.clients.iter().chain(proxy_port) {
        let path = socket_path(*port);
        // Where the socket is a file, a demo that had this port earlier has left it behind.
        let _ = std::fs::remove_file(&path);
        let listener = UnixListener::bind(&path).with_context(|| {
            format!(
                "another demo has stopped a member at port {port}, and will need that port again"
            )
        })?;
        tokio::task::spawn_local(accept(listener, demo.clone()));
    }
    Ok(())
}

async fn accept(listener: UnixListener, demo: Arc<Demo>) {
    loop {
        let Ok((socket, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        if let Some(link) = DemoLink::new(socket) {
            // The task's error is ignored: it usually means that the command has disconnected, as
            // `synod put` does once it has the overview.
            tokio::task::spawn_local(answer(link, demo.clone()));
        }
    }
}

/// Serves one command: sends the overview, performs one action, and sends its outcome.
async fn answer(mut link: DemoLink, demo: Arc<Demo>) -> Result<()> {
    link.send(&demo.cluster.overview()).await?;
    let action = timeout(ACTION_WAIT_MAX, link.receive()).await??;
    let outcome = demo.perform(action).await.map_err(|error| format!("{error:#}"));
    link.send(&outcome).await
}
