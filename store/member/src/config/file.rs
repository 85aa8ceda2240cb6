//! `--config-file`: etcd's YAML file, read as leniently as etcd reads it.
//!
//! A file replaces all flags and variables. Its keys are flag names, or are listed in [`keys`]. An
//! empty value leaves the default, the last of repeated keys counts, and unknown keys are ignored
//! with a warning, unless they may [protect](protection) something.

use serde_json::{Map, Number, Value};
use serde_saphyr::DuplicateKeyPolicy;
use synod_front::flag_values::ConfigError;

use super::keys::{self, Meaning};
use super::values::Values;
use super::{flags, protection};

/// Bytes of the file for `--config-file`; a larger one is refused.
const BYTES_MAX: u64 = 1 << 20;
/// What etcd's sample file has for `initial-cluster`.
const DEFAULT_CLUSTER: &str = "default=http://localhost:2380";

/// Reads the values from a file.
///
/// # Errors
/// If the file is unreadable or not YAML, or if a flag refuses its value.
pub(super) fn read(path: &str) -> Result<Values, ConfigError> {
    let wrong = |what: String| ConfigError::new(format!("--config-file={path}: {what}"));
    let text = synod_text::read(path, BYTES_MAX).map_err(|error| wrong(error.to_string()))?;
    parse(&text).map_err(|error| wrong(error.to_string()))
}

fn parse(text: &str) -> Result<Values, ConfigError> {
    let documents = |duplicate_keys| {
        let options =
            serde_saphyr::options! { duplicate_keys: duplicate_keys, with_snippet: false };
        serde_saphyr::from_multiple_with_options::<Value>(text, options)
    };
    let mut values = Values::default();
    let all = documents(DuplicateKeyPolicy::LastWins)
        .map_err(|error| ConfigError::new(error.to_string()))?;
    // A second, strict pass only serves to warn of repeated keys.
    if let Some(place) =
        documents(DuplicateKeyPolicy::Error).err().and_then(|error| error.location())
    {
        values.warn(format!(
            "the configuration file repeats a key in line {}; using the last value",
            place.line()
        ));
    }
    if all.iter().skip(1).any(|document| !document.is_null()) {
        values.warn(
            "the configuration file has several YAML documents; using only the first".to_owned(),
        );
    }
    match all.first() {
        None | Some(Value::Null) => {}
        Some(Value::Object(keys)) => {
            set_all(&mut values, "", keys)?;
            check_spelling(&values, "", keys)?;
        }
        Some(_) => return Err(ConfigError::new("it is not a list of `flag: value`")),
    }
    let with_first_keys = documents(DuplicateKeyPolicy::FirstWins).unwrap_or_default();
    for ignored in with_first_keys.iter().chain(all.iter().skip(1)) {
        check_nothing_dropped(&values, ignored)?;
    }
    // The command line must set this flag whenever it sets --listen-client-urls. The file need not,
    // so the default is marked as set.
    if !values.is_set("advertise-client-urls") {
        let default = values.get("advertise-client-urls").to_owned();
        values.set("advertise-client-urls", &default)?;
    }
    // A list that was left over from the sample file must not compete with discovery.
    let discovers = values.is_set("discovery-srv") || values.is_set("discovery-endpoints");
    if discovers && values.get("initial-cluster") == DEFAULT_CLUSTER {
        values.set("initial-cluster", "")?;
    }
    Ok(values)
}

/// Refuses an unknown key that was probably meant to protect something, also within an unknown
/// section. `prefix` is as in [`set_all`].
fn check_spelling(
    values: &Values,
    prefix: &str,
    keys: &Map<String, Value>,
) -> Result<(), ConfigError> {
    for (key, value) in keys.iter().filter(|(_, value)| !is_unset(value)) {
        let path = format!("{prefix}{key}");
        if keys::meaning(&path) != Meaning::Unknown {
            continue;
        }
        let side = if prefix.to_lowercase().starts_with("peer") { "peer-" } else { "" };
        let meant = protection::misspelt(&path, values)
            .or_else(|| protection::misspelt(&format!("{side}{key}"), values));
        if let Some(flag) = meant {
            return Err(ConfigError::new(format!(
                "{path}: this key is unknown, and ignoring it could weaken security; write {flag} \
                 at the top level, or remove it"
            )));
        }
        if let Value::Object(inner) = value {
            check_spelling(values, &format!("{path}."), inner)?;
        }
    }
    Ok(())
}

/// Refuses a file whose `ignored` part has a protection that `values` lack.
fn check_nothing_dropped(values: &Values, ignored: &Value) -> Result<(), ConfigError> {
    let Value::Object(keys) = ignored else { return Ok(()) };
    let mut theirs = Values::default();
    for (key, value) in keys {
        // An invalid value in an ignored part does no harm, and must not hide the keys after it.
        let _ = set_all(&mut theirs, "", &Map::from_iter([(key.clone(), value.clone())]));
    }
    match protection::dropped(|flag| theirs.get(flag), values) {
        None => Ok(()),
        Some(flag) => Err(ConfigError::new(format!(
            "{flag} would not be enforced, because its key or section is repeated, or is in a \
             second YAML document: merge them"
        ))),
    }
}

/// Applies the keys of one section. `prefix` is the section's path with a final dot, or empty at
/// the top level.
fn set_all(
    values: &mut Values,
    prefix: &str,
    keys: &Map<String, Value>,
) -> Result<(), ConfigError> {
    for (key, value) in keys {
        let path = format!("{prefix}{key}");
        match (keys::meaning(&path), value) {
            (Meaning::Section, Value::Object(inner)) => {
                set_all(values, &format!("{path}."), inner)?
            }
            (Meaning::Section | Meaning::NoEffect | Meaning::Unenforced, _) if is_unset(value) => {}
            (Meaning::Section, _) => {
                return Err(ConfigError::new(format!("{path}: expected a section of keys")));
            }
            (Meaning::Flag(flag), _) => {
                set(values, flag, value)
                    .map_err(|wrong| ConfigError::new(format!("{path}: {wrong}")))?;
            }
            (Meaning::NoEffect, _) => {
                values.warn(format!("the configuration file's key {path} has no effect"))
            }
            (Meaning::Unknown, _) => {
                let hint = flags::nearest(key)
                    .map(|near| format!("; did you mean {near}?"))
                    .unwrap_or_default();
                values.warn(format!(
                    "the configuration file's key {path} is unknown, and ignored{hint}"
                ));
            }
            (Meaning::Unenforced, _) => {
                return Err(ConfigError::new(format!(
                    "{path}: Synod cannot enforce this key, and ignoring it could weaken security; \
                     correct or remove it"
                )));
            }
        }
    }
    Ok(())
}

/// Whether a value is null, false, zero or empty.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(all) => all.is_empty(),
        Value::Object(all) => all.is_empty(),
    }
}

/// Sets one flag from a YAML value. For most flags, an empty value leaves the default.
fn set(values: &mut Values, flag: &'static str, value: &Value) -> Result<(), ConfigError> {
    let wrong = || ConfigError::new("expected a string, a number, true, false or a list of these");
    let keeps_default = match value {
        Value::Number(_) => keys::zero_is_default(flag),
        // YAML reads `off` as false.
        Value::Bool(_) => flag == "proxy",
        // The token is part of the members' IDs, also when it is empty. An empty `auth-token` turns
        // logins off.
        Value::String(_) => !matches!(flag, "initial-cluster-token" | "auth-token"),
        _ => true,
    };
    match value {
        // YAML would change a password such as `0x10` or `no`, and read `#1` as a comment.
        _ if flag == "root-password" && value.as_str().is_none_or(str::is_empty) => {
            Err(ConfigError::new("expected a password in quotes"))
        }
        // An empty secret is kept, so that it is refused.
        _ if protection::is_secret(flag) && is_unset(value) => values.set(flag, ""),
        _ if keeps_default && is_unset(value) => Ok(()),
        Value::Number(nanoseconds) if keys::is_duration(flag) => {
            values.set(flag, &format!("{}ns", whole(nanoseconds)))
        }
        Value::Array(all) => {
            values.set_list(flag, all.iter().map(text).collect::<Option<_>>().ok_or_else(wrong)?)
        }
        // A set, as Go writes it.
        Value::Object(all) if matches!(flag, "cors" | "host-whitelist") => {
            values.set_list(flag, all.keys().cloned().collect())
        }
        Value::Object(_) => Err(wrong()),
        _ => values.set(flag, &text(value).ok_or_else(wrong)?),
    }
}

/// A single value in the syntax of the command line.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::Null => Some(String::new()),
        Value::Bool(switch) => Some(switch.to_string()),
        Value::Number(number) => Some(whole(number)),
        Value::String(text) => Some(text.clone()),
        // A URL, as Go writes it.
        Value::Object(url) => {
            let part = |name| url.get(name).and_then(Value::as_str);
            Some(format!(
                "{}://{}{}",
                part("Scheme")?,
                part("Host")?,
                part("Path").unwrap_or_default()
            ))
        }
        Value::Array(_) => None,
    }
}

/// Formats a number, as an integer if it has no fraction: templates write 8589934592 as
/// 8.589934592e+09.
fn whole(number: &Number) -> String {
    match number.as_f64() {
        Some(float) if number.is_f64() && float.fract() == 0.0 => format!("{float:.0}"),
        _ => number.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Strings, numbers, booleans and lists become flag values; sections map to their flags;
    /// unknown keys are reported.
    #[test]
    fn keys_are_flags() {
        let text = "# ours\r\nname: 'm1'\r\nheartbeat-interval: 200\r\nlog-outputs: [stderr]\r\nenable-v2: true\r\n\
            initial-cluster: m1=http://h:1\r\npeer-transport-security:\r\n  auto-tls: false\r\n  cert-file: ''\r\nfavourite: 1\r\n";
        let values = parse(text).expect("a configuration");
        let got = ["name", "heartbeat-interval", "log-outputs", "initial-cluster"]
            .map(|name| values.get(name));
        assert_eq!(got, ["m1", "200", "stderr", "m1=http://h:1"]);
        assert!(values.warnings().iter().any(|warning| warning.contains("favourite")));
        assert!(parse("").expect("nothing").warnings().is_empty());
    }

    /// What templates and programs leave in a file means what it means to etcd.
    #[test]
    fn generated_files_are_read() {
        for (text, flag, expected) in [
            ("initial-cluster-state:", "initial-cluster-state", "new"),
            ("log-level: ''", "log-level", "info"),
            ("snapshot-count: 5\nsnapshot-count: 7", "snapshot-count", "7"),
            ("snapshot-count: 0", "snapshot-count", "10000"),
            ("quota-backend-bytes: 8.589934592e+09", "quota-backend-bytes", "8589934592"),
            ("quota-backend-bytes: 8_589_934_592", "quota-backend-bytes", "8589934592"),
            ("experimental-warning-apply-duration: 3e8", "warning-apply-duration", "300000000ns"),
            ("corrupt-check-time: 5m", "corrupt-check-time", "5m"),
            ("---\nName: a\nproxy: off\n---\n", "name", "a"),
            ("name: a\n---\nname: b", "name", "a"),
            ("socket-options: {reuse-port: yes}", "socket-reuse-port", "true"),
            ("discovery-config: {client: {auth: {username: u}}}", "discovery-user", "u"),
            (
                "discovery-srv: d\ninitial-cluster: default=http://localhost:2380",
                "initial-cluster",
                "",
            ),
            ("PeerTLSInfo: {CRLFile: r.crl, CertFile: ''}", "peer-crl-file", "r.crl"),
            ("HostWhitelist: {a: {}, b: {}}", "host-whitelist", "a,b"),
            ("ListenPeerUrls: [{Scheme: http, Host: 'h:1'}]", "listen-peer-urls", "http://h:1"),
        ] {
            assert_eq!(parse(text).expect(text).get(flag), expected, "{text}");
        }
        assert!(parse("name: a\nname: b").expect("a file").warnings()[0].contains("line 2"));
    }

    /// A list of allowed names stays as it is: splitting or dropping an entry would admit other
    /// certificates.
    #[test]
    fn allowed_names_are_exact() {
        let values =
            parse("peer-transport-security: {allowed-cn: ['Shop, Inc.', '']}").expect("a file");
        assert_eq!(values.words("peer-cert-allowed-cn"), ["Shop, Inc.", ""]);
    }

    /// Invalid files and unsupported values are refused by name.
    #[test]
    fn nonsense_is_refused() {
        for (text, named) in [
            ("- a\n- b", "flag: value"),
            ("name: [", "line"),
            ("heartbeat-interval: {a: 1}", "heartbeat-interval"),
            ("peer-transport-security:\n  client-cert-auth: maybe", "true or false"),
            ("peer-transport-security: {allowed-cns: [a]}", "allowed-cns: Synod cannot enforce"),
            ("client-transport-security: true", "expected a section"),
        ] {
            let wrong = parse(text).expect_err(text).to_string();
            assert!(wrong.contains(named), "{text}: {wrong}");
        }
    }
}
