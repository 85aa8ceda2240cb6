//! Password hashes (bcrypt, Provos and Mazières, USENIX 1999). Hashing takes tens of milliseconds
//! on purpose, so it runs on background threads, a few at a time.

use bytes::Bytes;
use tokio::sync::Semaphore;

use crate::background::run_long;
use crate::status::{Code, Status};

/// Passwords that are hashed or checked at a time in this process; further ones wait.
const HASHES_AT_ONCE_MAX: usize = 2;

/// Bytes of a password: bcrypt ignores the rest.
pub const PASSWORD_BYTES_MAX: usize = 72;

/// The length of a hash's last part: its salt and its result, in base64.
const SALT_AND_HASH_BYTES: usize = 53;

static TURNS: Semaphore = Semaphore::const_new(HASHES_AT_ONCE_MAX);

/// Runs bcrypt on a background thread, once it has a permit. Anyone may try to log in, so without
/// the limit a flood of logins would take every core.
async fn in_turn<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let turn = TURNS.acquire().await;
    // The thread holds the permit, because its work continues when the client gives up.
    run_long(move || {
        let _turn = turn;
        work()
    })
    .await
}

/// Hashes a new password.
///
/// # Errors
/// INVALID_ARGUMENT if the password is too long.
pub async fn hash(password: String, cost: u32) -> Result<Bytes, Status> {
    if password.len() > PASSWORD_BYTES_MAX {
        let sentence = format!(
            "synod: the password has {} bytes; the limit is {PASSWORD_BYTES_MAX}",
            password.len()
        );
        return Err(Status::new(Code::InvalidArgument, sentence));
    }
    let hashed = in_turn(move || bcrypt::hash(password, cost)).await?;
    hashed
        .map(Bytes::from)
        .map_err(|error| Status::new(Code::Internal, format!("synod: bcrypt: {error}")))
}

/// Whether a password matches its hash. If the hash is missing or empty, the password does not
/// match, but is still hashed at `cost`, so that the response time does not reveal which users
/// exist.
pub(crate) async fn verify(
    password: String,
    hash: Option<Bytes>,
    cost: u32,
) -> Result<bool, Status> {
    in_turn(move || match hash.as_deref().and_then(standard_form) {
        Some(hash) => bcrypt::verify(password, &hash).unwrap_or(false),
        None => {
            // The result does not matter, only the time.
            let _ = bcrypt::hash(password, cost);
            false
        }
    })
    .await
}

/// Whether a client that hashes passwords itself has sent a bcrypt hash.
pub(crate) fn is_bcrypt(hash: &[u8]) -> bool {
    standard_form(hash).is_some()
}

/// A hash in the only form that the `bcrypt` crate reads; `None` if it is not a bcrypt hash.
/// Stored users may have other forms, such as a cost of one digit.
fn standard_form(hash: &[u8]) -> Option<String> {
    let hash = str::from_utf8(hash).ok()?;
    let parts: Vec<&str> = hash.split('$').filter(|part| !part.is_empty()).collect();
    let [version @ ("2a" | "2b" | "2x" | "2y"), cost, salt_and_hash] = parts[..] else {
        return None;
    };
    let cost: u32 = cost.parse().ok()?;
    let is_complete = salt_and_hash.len() == SALT_AND_HASH_BYTES;
    is_complete.then(|| format!("${version}${cost:02}${salt_and_hash}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Work keeps its turn until it is done, although its caller has given up.
    #[tokio::test]
    async fn abandoned_work_keeps_its_turn() {
        let mut releases = Vec::new();
        for _ in 0..HASHES_AT_ONCE_MAX {
            let (begin, begun) = tokio::sync::oneshot::channel();
            let (release, released) = std::sync::mpsc::channel::<()>();
            releases.push(release);
            tokio::select! {
                _ = in_turn(move || (begin.send(()), released.recv())) => unreachable!("it is not released"),
                _ = begun => {}
            }
        }
        assert_eq!(TURNS.available_permits(), 0);
        drop(releases);
        assert_eq!(in_turn(|| 7).await, Ok(7));
    }

    /// Stored users may have such hashes, which the `bcrypt` crate refuses.
    #[tokio::test]
    async fn unusual_forms_of_a_hash_are_accepted() {
        let standard = bcrypt::hash("right", 4).expect("it is short enough");
        let rest = standard.strip_prefix("$2b$04$").expect("it is the standard form");
        for start in ["$2b$4$", "$2a$004$", "$2y$+4$", "2b$04$", "$$2x$$04$$"] {
            let hashed = Bytes::from(format!("{start}{rest}"));
            assert!(is_bcrypt(&hashed), "{start}");
            assert_eq!(verify("right".to_owned(), Some(hashed.clone()), 4).await, Ok(true));
            assert_eq!(verify("wrong".to_owned(), Some(hashed), 4).await, Ok(false));
        }
        for start in ["$2c$04$", "$2b$x$", "$2b$", "$2b$04$A"] {
            assert!(!is_bcrypt(format!("{start}{rest}").as_bytes()), "{start}");
        }
    }

    /// A password matches its own hash only; users without one, or with a damaged one, never match.
    #[tokio::test]
    async fn passwords_match_their_hash() {
        let hashed = hash("right".to_owned(), 4).await.expect("it is short enough");
        assert!(is_bcrypt(&hashed) && !is_bcrypt(b"right"));
        let verify = |password: &str, hash| verify(password.to_owned(), hash, 4);
        assert_eq!(verify("right", Some(hashed.clone())).await, Ok(true));
        assert_eq!(verify("wrong", Some(hashed.clone())).await, Ok(false));
        assert_eq!(verify("", Some(hashed)).await, Ok(false));
        assert_eq!(verify("", None).await, Ok(false));
        assert_eq!(verify("", Some(Bytes::new())).await, Ok(false));
        let long = "\u{e4}".repeat(PASSWORD_BYTES_MAX / 2 + 1);
        assert_eq!(hash(long, 4).await.expect_err("too long").code, Code::InvalidArgument);
        assert!(hash("x".repeat(PASSWORD_BYTES_MAX), 4).await.is_ok());
    }
}
