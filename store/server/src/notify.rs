//! systemd's readiness protocol.

pub(crate) use sd_notify::NotifyState as State;

/// Notifies systemd that the service is ready or stopping; does nothing without `NOTIFY_SOCKET`.
pub(crate) fn notify(state: State<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}
