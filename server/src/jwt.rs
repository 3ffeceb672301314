//! Signs and verifies JSON web tokens, for `--auth-token=jwt,...` (etcd: `server/auth/jwt.go`; RFC
//! 7515 and 7519). The client API calls `sign` when a user logs in, and `verify` when a request
//! carries a token.
//!
//! etcd's members accept these tokens, and MetaStore accepts theirs. A replaced key file takes
//! effect within a second. Tokens are not stored, so everyone with the private key can create them.

mod key;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use metastore_api::{TokenClaims, TokenSigner};
use metastore_transport::reload::ReloadedFiles;
use parking_lot::Mutex;
use serde::{Deserialize, Deserializer};
use serde_json::json;

use crate::duration::GoDuration;
use key::{Key, Method};

pub use key::Error;

/// The validity of a token without the option `ttl`.
const DEFAULT_TTL: Duration = Duration::from_secs(300);

/// The interval between two checks of the key files. A check at each request would load the file
/// system.
const KEY_FILE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Signs and verifies tokens.
pub struct Jwt {
    method: Method,
    ttl: Duration,
    files: ReloadedFiles<Key, Error>,
    key: Mutex<CachedKey>,
}

/// The key as of the last check of its files.
struct CachedKey {
    key: Arc<Key>,
    checked_at: Instant,
}

impl CachedKey {
    fn read(files: &ReloadedFiles<Key, Error>) -> Self {
        Self {
            checked_at: Instant::now(),
            key: files.current(),
        }
    }
}

#[derive(Deserialize)]
struct Header {
    alg: String,
}

/// The claims of a token. Go parses its numbers as floats, so every notation is valid.
#[derive(Deserialize)]
struct Claims {
    /// The Unix time at which the token expires.
    #[serde(default, deserialize_with = "read_time")]
    exp: Option<f64>,
    /// The Unix time before which the token is not valid.
    #[serde(default, deserialize_with = "read_time")]
    nbf: Option<f64>,
    /// The revision of the users and roles when the token was issued, and not that of the keys.
    revision: f64,
    username: String,
}

/// Reads a time claim that is present in the token. As in etcd, such a claim may be missing, but it
/// must not be `null`.
fn read_time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<f64>, D::Error> {
    f64::deserialize(deserializer).map(Some)
}

impl Jwt {
    /// Reads the keys from the options `sign-method`, `pub-key`, `priv-key` and `ttl`.
    ///
    /// # Errors
    /// The method is unknown, the duration is invalid, or no key is usable. The error has etcd's
    /// message.
    pub fn open(options: &BTreeMap<String, String>) -> Result<Self, Error> {
        let option = |name: &str| options.get(name).filter(|value| !value.is_empty());
        let ttl = option("ttl").map(|text| GoDuration::parse(text));
        let ttl = ttl.transpose().map_err(|_| Error::Options)?;
        let ttl = ttl.and_then(GoDuration::to_std).unwrap_or(DEFAULT_TTL);

        let method = option("sign-method").and_then(|name| Method::find(name));
        let method = method.ok_or(Error::Options)?;

        let public = option("pub-key").map(PathBuf::from);
        let private = option("priv-key").map(PathBuf::from);
        let paths = [&public, &private].into_iter().flatten().cloned().collect();
        let read_key = move || Key::read(method, public.as_deref(), private.as_deref());
        let files = ReloadedFiles::new("JWT", paths, Box::new(read_key))?;
        let key = Mutex::new(CachedKey::read(&files));

        Ok(Self {
            method,
            ttl,
            files,
            key,
        })
    }

    /// Returns the current key. If the last check of its files is too old, they are checked again.
    fn key(&self) -> Arc<Key> {
        let mut cached = self.key.lock();
        if cached.checked_at.elapsed() >= KEY_FILE_CHECK_INTERVAL {
            *cached = CachedKey::read(&self.files);
        }
        cached.key.clone()
    }

    /// Returns the claims of a token if it has a valid signature and is valid at the Unix time
    /// `now`.
    fn read_at(&self, now: f64, token: &str) -> Option<TokenClaims> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;

        let header = BASE64.decode(header).ok()?;
        let header: Header = serde_json::from_slice(&header).ok()?;
        // The method in the token is only compared. It must not choose how the token is verified.
        if header.alg != self.method.name() {
            return None;
        }

        let signature = BASE64.decode(signature).ok()?;
        if !self.key().verifies(signed.as_bytes(), &signature) {
            return None;
        }

        let claims: Claims = serde_json::from_slice(&BASE64.decode(claims).ok()?).ok()?;
        let in_time =
            claims.exp.is_none_or(|end| now < end) && claims.nbf.is_none_or(|start| start <= now);
        in_time.then_some(TokenClaims {
            user: claims.username,
            auth_revision: claims.revision as u64,
        })
    }
}

impl TokenSigner for Jwt {
    fn sign(&self, bearer: &TokenClaims) -> Result<String, String> {
        let header = json!({ "alg": self.method.name(), "typ": "JWT" });
        let claims = json!({
            "exp": (seconds_since_epoch() + self.ttl.as_secs_f64()) as u64,
            "revision": bearer.auth_revision,
            "username": bearer.user,
        });

        let [header, claims] = [header, claims].map(|part| BASE64.encode(part.to_string()));
        let signed = format!("{header}.{claims}");
        let signature = self.key().sign(signed.as_bytes());
        let signature = signature.map_err(|error| error.to_string())?;
        Ok(format!("{signed}.{}", BASE64.encode(signature)))
    }

    fn verify(&self, token: &str) -> Option<TokenClaims> {
        self.read_at(seconds_since_epoch(), token)
    }
}

fn seconds_since_epoch() -> f64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.unwrap_or_default().as_secs_f64()
}

#[cfg(test)]
mod tests;
