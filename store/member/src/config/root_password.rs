//! The flags that keep a cluster closed from its first start: `--root-password` and
//! `--root-password-file`. Their variables have the names that Bitnami's image of etcd uses.

use std::fmt;

use synod_front::auth::PASSWORD_BYTES_MAX;
use synod_front::contract::{Cell, Contract};
use synod_front::flag_values::ConfigError;

use super::flags;
use super::values::Values;

/// The flag whose value is the password.
const TEXT_FLAG: &str = "root-password";
/// The flag that names a file with the password.
const FILE_FLAG: &str = "root-password-file";
/// Bytes of that file; a larger one is refused.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The flags that give a root password.
pub(super) const FLAGS: [&str; 2] = [TEXT_FLAG, FILE_FLAG];

/// The password that the user `root` gets when a member enables authentication.
#[derive(Clone)]
pub struct RootPassword(pub(crate) String);

/// Omits the password, so that it cannot end up in a log.
impl fmt::Debug for RootPassword {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("RootPassword")
    }
}

impl RootPassword {
    /// Reads the password, if a flag gives one.
    ///
    /// # Errors
    /// If the password is unusable, or if the protocol cannot keep authentication enabled.
    pub(super) fn read(
        values: &Values,
        contract: &Contract,
    ) -> Result<Option<RootPassword>, ConfigError> {
        let (flag, text) = match FLAGS.map(|flag| values.is_set(flag)) {
            [false, false] => return Ok(None),
            [true, false] => (TEXT_FLAG, Ok(values.get(TEXT_FLAG).to_owned())),
            [false, true] => {
                let path = values.get(FILE_FLAG);
                let text = synod_text::read(path, FILE_BYTES_MAX);
                (FILE_FLAG, text.map_err(|why| format!("'{path}': {why}")))
            }
            [true, true] => (TEXT_FLAG, Err(format!("--{FILE_FLAG} is set too; remove one"))),
        };
        let wrong = |why: String| {
            ConfigError::new(format!("--{flag} (or {}): {why}", flags::variable(flag)))
        };
        // A protocol that may roll back a change of users may also undo the enabling.
        if let Cell::No(why) | Cell::Noted(why) = contract.offer.users {
            let protocol = contract.protocol;
            return Err(wrong(format!("{protocol} cannot guarantee authentication: {why}")));
        }
        let text = text.map_err(wrong)?;
        RootPassword::parse(&text).map(Some).map_err(wrong)
    }

    /// Drops what editors add around the password. A variable needs that too, because Kubernetes
    /// fills it from a Secret that may have been a file.
    fn parse(text: &str) -> Result<RootPassword, String> {
        let password = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
        if password.trim().is_empty() {
            return Err("the password is empty".to_owned());
        }
        if password.contains(char::is_control) {
            return Err("expected one line without control characters".to_owned());
        }
        if password.len() > PASSWORD_BYTES_MAX {
            let bytes = password.len();
            return Err(format!(
                "the password has {bytes} bytes; the limit is {PASSWORD_BYTES_MAX}"
            ));
        }
        Ok(RootPassword(password.to_owned()))
    }
}
