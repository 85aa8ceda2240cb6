//! JSON Web Tokens (RFC 7519), with the claims that etcd uses: the user's name, the auth revision,
//! and the time of validity. The *auth revision* counts the changes of users and roles.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use synod_kv::auth::Caller;

use super::keys::{METHODS, Method, Signer, Verifier};
use crate::flag_values::{self, ConfigError};

/// How long a token is valid unless `ttl` says otherwise.
const TTL_DEFAULT: Duration = Duration::from_secs(300);

/// Verified tokens that are remembered; with more, all are verified again.
const VERIFIED_MAX: usize = 4096;

/// The syntax of `--auth-token`, for error messages.
const FORM: &str =
    "expected simple, or jwt,sign-method=METHOD,priv-key=FILE,pub-key=FILE,ttl=DURATION";

/// Signs and verifies tokens.
pub struct Jwt {
    /// The name of the signature algorithm; a token must name the same.
    method: String,
    /// `None` without a private key. Such a member verifies tokens, but cannot issue any.
    signer: Option<Signer>,
    verifier: Verifier,
    ttl: Duration,
    /// The claims of verified tokens, by SHA-256: a client sends its token with each call, and a
    /// signature takes longer to verify than the call itself.
    verified: Mutex<BTreeMap<[u8; 32], Claims>>,
}

/// The content of a token.
struct Claims {
    caller: Caller,
    /// The time in which the token is valid, in seconds since 1970. The second of its expiry is
    /// excluded (RFC 7519, 4.1.4).
    validity: Range<f64>,
}

impl Claims {
    /// Returns the token's user if the token is valid at `now`, the time since 1970.
    fn caller_at(&self, now: Duration) -> Option<Caller> {
        self.validity.contains(&now.as_secs_f64()).then(|| self.caller.clone())
    }
}

/// Omits the keys, so that they cannot reach a log.
impl fmt::Debug for Jwt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Jwt({}, {:?})", self.method, self.ttl)
    }
}

fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Decodes the header or the claims of a token.
fn decode(part: &str) -> Option<Value> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

/// Returns the error for invalid options, with the expected syntax.
fn wrong(why: String) -> ConfigError {
    ConfigError::new(format!("--auth-token=jwt: {why}; {FORM}"))
}

/// The options of `--auth-token=jwt,...`.
struct JwtOptions<'a> {
    method: &'a str,
    private: Option<&'a Path>,
    public: Option<&'a Path>,
    ttl: Duration,
}

impl<'a> JwtOptions<'a> {
    fn parse(options: &'a str) -> Result<JwtOptions<'a>, ConfigError> {
        let mut method = None;
        let mut private = None;
        let mut public = None;
        let mut ttl = TTL_DEFAULT;
        for option in options.split(',').map(str::trim).filter(|option| !option.is_empty()) {
            let Some((name, value)) = option.split_once('=') else {
                return Err(wrong(format!("'{option}' is not NAME=VALUE")));
            };
            let place = match name {
                "sign-method" => &mut method,
                "priv-key" => &mut private,
                "pub-key" => &mut public,
                "ttl" => {
                    ttl = flag_values::duration("auth-token=jwt,ttl", value)?;
                    continue;
                }
                _ => return Err(wrong(format!("unknown option '{name}'"))),
            };
            if place.is_some() {
                return Err(wrong(format!("{name} is given twice")));
            }
            *place = Some(value);
        }
        let Some(method) = method else { return Err(wrong("sign-method is missing".to_owned())) };
        let path = |text: Option<&'a str>| text.filter(|text| !text.is_empty()).map(Path::new);
        Ok(JwtOptions { method, private: path(private), public: path(public), ttl })
    }
}

impl Jwt {
    /// Reads the options of `--auth-token=jwt,...`, and the key files.
    ///
    /// # Errors
    /// One sentence that names what is wrong. It never contains a key.
    pub fn from_options(options: &str) -> Result<Jwt, ConfigError> {
        let JwtOptions { method, private, public, ttl } = JwtOptions::parse(options)?;
        let Some(algorithm) = Method::named(method) else {
            return Err(wrong(format!("sign-method={method} is not supported; use {METHODS}")));
        };
        if ttl < Duration::from_secs(1) {
            return Err(wrong("ttl is shorter than a second".to_owned()));
        }
        let unusable = |name: &str, why: String| {
            ConfigError::new(format!("--auth-token=jwt: cannot use {name}={why}"))
        };
        let signer = private
            .map(|path| algorithm.signer(path))
            .transpose()
            .map_err(|why| unusable("priv-key", why))?;
        let is_shared = matches!(algorithm, Method::Hmac(_));
        let verifier = match (public, &signer) {
            (Some(path), _) if !is_shared => {
                algorithm.verifier(path).map_err(|why| unusable("pub-key", why))?
            }
            // Both ends of an HMAC have the same secret, and other private keys contain the public
            // one.
            (_, Some(signer)) => algorithm
                .verifier_of(signer)
                .ok_or_else(|| wrong(format!("{method} needs pub-key, too")))?,
            _ if is_shared => {
                return Err(wrong(format!("{method} needs priv-key, the shared secret")));
            }
            _ => return Err(wrong(format!("{method} needs priv-key, or pub-key to verify only"))),
        };
        // With keys that do not match, every login would succeed and every token would be refused.
        if let Some(signer) = &signer {
            let signature = signer.sign(b"probe");
            if !signature.is_some_and(|signature| verifier.accepts(b"probe", &signature)) {
                return Err(wrong("priv-key and pub-key do not match".to_owned()));
            }
        }
        Ok(Jwt { method: method.to_owned(), signer, verifier, ttl, verified: Mutex::default() })
    }

    /// Creates a token for a user. Returns `None` without a private key.
    #[must_use]
    pub fn sign(&self, caller: &Caller) -> Option<String> {
        let expiry = now().saturating_add(self.ttl).as_secs();
        self.sign_claims(
            &json!({ "username": caller.name, "revision": caller.revision, "exp": expiry }),
        )
    }

    fn sign_claims(&self, claims: &Value) -> Option<String> {
        let header = json!({ "alg": self.method, "typ": "JWT" });
        let message =
            [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = self.signer.as_ref()?.sign(message.as_bytes())?;
        Some(format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }

    /// Returns the user of a valid token. As in etcd, `exp` and `nbf` are optional, and claims such
    /// as `aud` are ignored.
    #[must_use]
    pub fn verify(&self, token: &str) -> Option<Caller> {
        self.verify_at(token, now())
    }

    fn verify_at(&self, token: &str, now: Duration) -> Option<Caller> {
        let digest: [u8; 32] = Sha256::digest(token).into();
        if let Some(claims) = self.verified.lock().get(&digest) {
            return claims.caller_at(now);
        }
        let claims = self.claims(token)?;
        let mut verified = self.verified.lock();
        if verified.len() >= VERIFIED_MAX {
            verified.clear();
        }
        verified.entry(digest).or_insert(claims).caller_at(now)
    }

    /// Returns the claims of a token with a valid signature, even if it has expired.
    fn claims(&self, token: &str) -> Option<Claims> {
        // The configured algorithm verifies the signature before anything is parsed. If the token's
        // header chose the algorithm, a forger could name `none` (RFC 8725, 2.1).
        let (message, signature) = token.rsplit_once('.')?;
        if !self.verifier.accepts(message.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).ok()?) {
            return None;
        }
        let (header, claims) = message.split_once('.')?;
        let header = decode(header)?;
        if header["alg"] != *self.method {
            return None;
        }
        let claims = decode(claims)?;
        let time = |name: &str, absent: f64| match claims.get(name) {
            Some(seconds) => seconds.as_f64().map(f64::floor),
            None => Some(absent),
        };
        let validity = time("nbf", f64::MIN)?..time("exp", f64::MAX)?;
        let revision = claims["revision"].as_f64().filter(|revision| *revision >= 0.0)? as u64;
        // The empty name stands for the member itself, which no client may claim to be.
        let name = claims["username"].as_str().filter(|name| !name.is_empty())?;
        let caller = Caller { name: name.to_owned(), revision };
        Some(Claims { caller, validity })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller() -> Caller {
        Caller { name: "anna".to_owned(), revision: 7 }
    }

    /// Tokens of every kind of key are valid where they were made for, and nowhere else, and not
    /// after their time.
    #[test]
    fn tokens_are_signed() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).expect("written");
            path.display().to_string()
        };
        let mut all = Vec::new();
        let secret = file("secret", "shared by both ends");
        for method in ["HS256", "HS384", "HS512"] {
            all.push(
                Jwt::from_options(&format!("sign-method={method},priv-key={secret}"))
                    .expect("a secret"),
            );
        }
        let kinds: [(&[&str], &rcgen::SignatureAlgorithm); 5] = [
            (&["ES256"], &rcgen::PKCS_ECDSA_P256_SHA256),
            (&["ES384"], &rcgen::PKCS_ECDSA_P384_SHA384),
            (&["ES512"], &rcgen::PKCS_ECDSA_P521_SHA512),
            (&["EdDSA"], &rcgen::PKCS_ED25519),
            (&["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"], &rcgen::PKCS_RSA_SHA256),
        ];
        for (methods, kind) in kinds {
            let pair = rcgen::KeyPair::generate_for(kind).expect("a key");
            let (private, public) =
                (file("a", &pair.serialize_pem()), file("b", &pair.public_key_pem()));
            for method in methods {
                let options =
                    format!("pub-key={public},priv-key={private},sign-method={method},ttl=1h");
                all.push(
                    Jwt::from_options(&options).unwrap_or_else(|error| panic!("{method}: {error}")),
                );
                let verifier = Jwt::from_options(&format!("pub-key={public},sign-method={method}"))
                    .expect("a key");
                let token = all.last().and_then(|jwt| jwt.sign(&caller())).expect("signed");
                assert_eq!(verifier.verify(&token), Some(caller()), "{method}");
                assert_eq!(verifier.sign(&caller()), None, "it has no private key");
                let alone = Jwt::from_options(&format!("priv-key={private},sign-method={method}"));
                assert_eq!(alone.expect("a key").verify(&token), Some(caller()), "{method}");
            }
        }
        for (place, jwt) in all.iter().enumerate() {
            let token = jwt.sign(&caller()).expect("it has a private key");
            for (other, verifier) in all.iter().enumerate() {
                let expected = (place == other).then(caller);
                assert_eq!(verifier.verify(&token), expected, "{jwt:?} for {verifier:?}");
            }
            assert_eq!(
                jwt.verify_at(&token, now() + jwt.ttl),
                None,
                "a remembered token expires too"
            );
            assert_eq!(jwt.verify(&token[..token.len() - 4]), None, "cut short");
            assert_eq!(
                jwt.sign(&Caller::member()).and_then(|token| jwt.verify(&token)),
                None,
                "a member has no token"
            );
        }
        let expired = Jwt { ttl: Duration::ZERO, ..all.swap_remove(0) };
        assert_eq!(expired.verify(&expired.sign(&caller()).expect("signed")), None);
    }

    /// Tokens of other issuers need `username` and `revision` alone; `exp` and `nbf` count if they
    /// are there.
    #[test]
    fn claims_are_judged_as_in_etcd() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "secret").expect("written");
        let jwt =
            Jwt::from_options(&format!("sign-method=HS256,priv-key={}", file.path().display()));
        let (jwt, now) = (jwt.expect("a secret"), now().as_secs());
        for (name, value, is_valid) in [
            ("aud", json!("etcd"), true),
            ("aud", json!(["a", "b"]), true),
            ("iat", json!(now + 3600), true),
            ("exp", json!(now as f64 + 3600.5), true),
            ("exp", json!(now), false),
            ("exp", json!(-1), false),
            ("exp", json!("never"), false),
            ("exp", Value::Null, false),
            ("nbf", json!(now), true),
            ("nbf", json!(now + 3600), false),
            ("nbf", json!(now as f64 + 3600.5), false),
            ("nbf", json!("1"), false),
            ("revision", json!(7.0), true),
            ("revision", json!(-7), false),
            ("revision", json!("7"), false),
            ("username", json!(7), false),
        ] {
            let mut claims = json!({ "username": "anna", "revision": 7 });
            claims[name] = value;
            let token = jwt.sign_claims(&claims).expect("signed");
            assert_eq!(jwt.verify(&token), is_valid.then(caller), "{claims}");
        }
        let renamed = Jwt { method: "none".to_owned(), ..jwt };
        let token = renamed.sign(&caller()).expect("signed");
        assert_eq!(
            Jwt { method: "HS256".to_owned(), ..renamed }.verify(&token),
            None,
            "another `alg`"
        );
    }

    /// An elliptic key may be in SEC 1, and a certificate may stand for the public key.
    #[test]
    fn keys_are_read_as_openssl_writes_them() {
        use aws_lc_rs::encoding::{AsDer, EcPrivateKeyRfc5915Der};
        use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};

        let directory = tempfile::tempdir().expect("a directory");
        let [private, public] = ["key", "certificate"].map(|name| directory.path().join(name));
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("a key");
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, key.serialized_der())
            .expect("a key");
        let sec1: EcPrivateKeyRfc5915Der<'_> = pair.private_key().as_der().expect("encoded");
        let sec1 = base64::engine::general_purpose::STANDARD.encode(sec1.as_ref());
        let text =
            format!("-----BEGIN EC PRIVATE KEY-----\n{sec1}\n-----END EC PRIVATE KEY-----\n");
        std::fs::write(&private, text).expect("written");
        std::fs::write(
            &public,
            rcgen::CertificateParams::default().self_signed(&key).expect("signed").pem(),
        )
        .expect("written");
        let keys = format!("priv-key={},pub-key={}", private.display(), public.display());
        let jwt = Jwt::from_options(&format!("sign-method=ES256,{keys}")).expect("both forms");
        assert_eq!(jwt.verify(&jwt.sign(&caller()).expect("signed")), Some(caller()));
        let wrong =
            Jwt::from_options(&format!("sign-method=ES384,{keys}")).expect_err("another curve");
        assert!(wrong.to_string().contains("the curve P-384"), "{wrong}");
    }

    /// Wrong options are refused with what is wrong; no message contains a key.
    #[test]
    fn wrong_options_are_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = |name: &str| folder.path().join(name).display().to_string();
        for (name, text) in [("key", "hidden-words"), ("empty", "")] {
            std::fs::write(path(name), text).expect("written");
        }
        let (key, empty, missing) = (path("key"), path("empty"), path("missing"));
        for (options, why) in [
            (String::new(), "sign-method is missing"),
            ("sign-method=ES256K".to_owned(), "ES256K is not supported"),
            ("sign-method=none".to_owned(), "none is not supported"),
            ("sign-method=HS256".to_owned(), "needs priv-key"),
            ("sign-method=RS256".to_owned(), "needs priv-key"),
            (format!("sign-method=HS256,pub-key={key}"), "needs priv-key, the shared secret"),
            ("sign-method".to_owned(), "is not NAME=VALUE"),
            ("colour=red".to_owned(), "unknown option 'colour'"),
            ("sign-method=HS256,sign-method=HS256".to_owned(), "given twice"),
            (format!("sign-method=HS256,priv-key={empty}"), "the shared secret is empty"),
            (format!("sign-method=HS256,priv-key={missing}"), "cannot use priv-key"),
            (format!("sign-method=RS256,pub-key={key}"), "there is no public key"),
            (format!("sign-method=HS256,priv-key={key},ttl=soon"), "ttl"),
            (format!("sign-method=HS256,priv-key={key},ttl=5ms"), "shorter than a second"),
        ] {
            let wrong = Jwt::from_options(&options).expect_err(&options).to_string();
            assert!(wrong.contains(why) && !wrong.contains("hidden-words"), "{options}: {wrong}");
        }
    }
}
