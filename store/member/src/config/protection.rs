//! Settings that ask for protection. Each is enforced, or the member does not start.
//!
//! Other settings may be ignored with a warning, as in etcd. Here that would leave the store open or
//! its backup readable, while the operator believes the opposite.

use std::collections::BTreeMap;

use synod_front::flag_values::{self, ConfigError};

use super::values::Values;
use super::{flags, root_password};

/// Bitnami's variable for serving clients without a login.
const OPT_OUT_VARIABLE: &str = "ALLOW_NONE_AUTHENTICATION";

/// The flags that restrict access, or keep data secret.
const PROTECTING: [&str; 24] = [
    "auto-tls",
    "backup-key-file",
    "cert-file",
    "cipher-suites",
    "client-cert-allowed-cn",
    "client-cert-allowed-hostname",
    "client-cert-auth",
    "client-crl-file",
    "discovery-cacert",
    "host-whitelist",
    "key-file",
    "peer-auto-tls",
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
    "peer-cert-file",
    "peer-client-cert-auth",
    "peer-crl-file",
    "peer-key-file",
    "peer-trusted-ca-file",
    "root-password",
    "root-password-file",
    "tls-min-version",
    "trusted-ca-file",
    "witness-trusted-ca-file",
];

/// Other names that people give those flags. etcd had the first two until 3.3.
const ALIASES: [(&str, &str); 8] = [
    ("ca-file", "trusted-ca-file"),
    ("peer-ca-file", "peer-trusted-ca-file"),
    ("crl-file", "client-crl-file"),
    ("peer-cert-auth", "peer-client-cert-auth"),
    ("root-pass", "root-password"),
    ("root-pwd", "root-password"),
    ("backup-encryption-key-file", "backup-key-file"),
    ("backup-encryption", "backup-key-file"),
];

/// Whether a flag gives a secret. An empty value is then a mistake, and does not mean the default.
pub(super) fn is_secret(flag: &str) -> bool {
    flag == "backup-key-file" || root_password::FLAGS.contains(&flag)
}

/// Whether an environment variable sets a protecting flag.
#[must_use]
pub fn is_protecting_variable(variable: &str) -> bool {
    PROTECTING.iter().any(|flag| flags::variable(flag) == variable)
}

/// Whether a flag protects anything at this value.
fn protects(flag: &str, value: &str) -> bool {
    // Any text is a password, even `false`.
    if is_secret(flag) {
        return !value.is_empty();
    }
    let is_default = flags::find(flag).is_some_and(|flag| flag.default == value);
    !is_default && !matches!(value, "" | "*") && flag_values::boolean(flag, value) != Ok(false)
}

/// Whether `values` have the protection of this flag. A root password may come from either flag.
fn has(values: &Values, flag: &str) -> bool {
    if root_password::FLAGS.contains(&flag) {
        return root_password::FLAGS.iter().any(|flag| !values.get(flag).is_empty());
    }
    protects(flag, values.get(flag))
}

/// Returns a protecting flag that the `ignored` settings have, and `kept` lacks.
pub(super) fn dropped<'a>(
    ignored: impl Fn(&str) -> &'a str,
    kept: &Values,
) -> Option<&'static str> {
    PROTECTING.into_iter().find(|flag| protects(flag, ignored(flag)) && !has(kept, flag))
}

/// Returns the protecting flag that an unknown name was probably meant for, if `values` lack it.
/// Start scripts often keep a flag's value in a variable of a similar name, which does no harm.
pub(super) fn misspelt(name: &str, values: &Values) -> Option<&'static str> {
    let letters = |name: &str| name.replace(['-', '_', '.'], "").to_lowercase();
    let name = letters(name);
    let mut spellings = Vec::new();
    let own_names = flags::all().map(|flag| (flag.name, flag.name));
    for (spelling, flag) in own_names.chain(ALIASES) {
        spellings.push((letters(spelling), flag));
        // People leave out "-file", but "key" or "cert" alone could mean anything.
        if let Some(stem) = spelling.strip_suffix("-file")
            && stem.contains('-')
        {
            spellings.push((letters(stem), flag));
        }
    }
    let (distance, flag) =
        spellings.iter().map(|(spelling, flag)| (flags::edits(&name, spelling), *flag)).min()?;
    let is_near = distance <= (name.len() / 5).min(3);
    (is_near && PROTECTING.contains(&flag) && !has(values, flag)).then_some(flag)
}

/// Refuses the variables that ask for a protection which `values` lack: an empty secret, and a
/// misspelt name.
pub(super) fn check_variables(
    environment: &BTreeMap<String, String>,
    values: &Values,
) -> Result<(), ConfigError> {
    for (variable, value) in environment {
        let known = flags::all().find(|flag| flags::variable(flag.name) == *variable);
        if let Some(flag) = known {
            let is_wanted = match flag.name {
                "backup-key-file" => !values.get("backup-url").is_empty(),
                name => is_secret(name) && !opts_out(environment),
            };
            if value.is_empty() && is_wanted && !has(values, flag.name) {
                return Err(ConfigError::new(format!(
                    "{variable} is empty, so it would protect nothing: give it a value, or unset it"
                )));
            }
            continue;
        }
        let name = variable.strip_prefix("ETCD_").or_else(|| variable.strip_prefix("SYNOD_"));
        if let Some(flag) = name.and_then(|name| misspelt(name, values))
            && protects(flag, value)
        {
            return Err(ConfigError::new(format!(
                "{variable} is unknown, and ignoring it could weaken security: rename it to {}, or \
                 unset it",
                flags::variable(flag)
            )));
        }
    }
    Ok(())
}

/// Whether the user has agreed to serve clients without a login, in the words that Bitnami accepts.
fn opts_out(environment: &BTreeMap<String, String>) -> bool {
    let value = environment.get(OPT_OUT_VARIABLE).map(|value| value.trim().to_lowercase());
    matches!(value.as_deref(), Some("yes" | "true" | "1"))
}

/// Applies `--listen-everywhere`, which is in the image's own command. A listener that the user has
/// named stays as it is.
pub(super) fn listen_everywhere(
    environment: &BTreeMap<String, String>,
    values: &mut Values,
) -> Result<(), ConfigError> {
    if !values.boolean("listen-everywhere")? {
        return Ok(());
    }
    let mut scheme =
        if has(values, "cert-file") || has(values, "auto-tls") { "https" } else { "http" };
    if values.is_set("listen-client-urls") {
        if !values.get("listen-client-urls").contains("https://") {
            scheme = "http";
        }
    } else {
        // `Tls::read` refuses a CA file without TLS.
        let is_closed = has(values, "root-password") || has(values, "trusted-ca-file");
        if !is_closed && !opts_out(environment) {
            return Err(ConfigError::new(format!(
                "refusing to serve all addresses without a login. Set one of these:\n  \
                 ETCD_ROOT_PASSWORD=PASSWORD (or ETCD_ROOT_PASSWORD_FILE), for the user root\n  \
                 ETCD_CERT_FILE, ETCD_KEY_FILE and ETCD_TRUSTED_CA_FILE, for client certificates\n  \
                 {OPT_OUT_VARIABLE}=yes, to let everybody who reaches the port read and write"
            )));
        }
        values.set("listen-client-urls", &format!("{scheme}://0.0.0.0:2379"))?;
    }
    if !values.is_set("advertise-client-urls") {
        values.set("advertise-client-urls", &format!("{scheme}://localhost:2379"))?;
    }
    Ok(())
}
