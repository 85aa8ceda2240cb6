//! The flags of authentication: `--auth-token`, `--auth-token-ttl`, `--bcrypt-cost`,
//! `--client-cert-auth`.

use std::sync::Arc;
use std::time::Duration;

use synod_front::auth::{AuthOptions, Jwt, TokenKind};
use synod_front::flag_values::ConfigError;

use super::root_password;
use super::values::Values;

/// The costs that bcrypt knows.
const COSTS: std::ops::RangeInclusive<i64> = 4..=31;
/// The longest `--auth-token-ttl`, in seconds: ten years.
const TTL_SECONDS_MAX: i64 = 10 * 365 * 24 * 3600;

/// Checks the flags and reads the key files that they name.
pub(super) fn options(values: &Values) -> Result<AuthOptions, ConfigError> {
    let ttl = values.time_in(Duration::from_secs(1), "auth-token-ttl", TTL_SECONDS_MAX)?;
    let cost = values.integer("bcrypt-cost", *COSTS.start(), *COSTS.end())?;
    let tokens = match values.get("auth-token") {
        "" => TokenKind::Disabled,
        "simple" => TokenKind::Simple { ttl: Duration::from_secs(ttl.unsigned_abs()) },
        given => match given.split_once(',').unwrap_or((given, "")) {
            ("jwt", options) => TokenKind::Jwt(Arc::new(Jwt::from_options(options)?)),
            (kind, _) => {
                return Err(ConfigError::new(format!(
                    "--auth-token={kind}: expected simple, or \
                     jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=DURATION"
                )));
            }
        },
    };
    Ok(AuthOptions {
        tokens,
        bcrypt_cost: u32::try_from(cost).unwrap_or(synod_front::auth::BCRYPT_COST),
        has_certificate_users: values.boolean("client-cert-auth")?,
        is_required: root_password::FLAGS.iter().any(|flag| values.is_set(flag)),
    })
}
