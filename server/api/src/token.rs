//! The kinds of authentication tokens, and the format of simple ones (etcd:
//! `server/auth/simple_token.go`, `jwt.go`). The Auth service issues a token for a password, and
//! the authorizer verifies it with each later request.
//!
//! A simple token consists of 32 random bytes in Base64, a dot, and the index of the log entry that
//! published it. Members store only its hash. The index tells another member how much of the log it
//! must have applied before it can reject the token as unknown.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use http::HeaderValue;
use metastore_node::TokenHash;
use rand::TryRng as _;
use rand::rngs::{SysError, SysRng};
use sha2::{Digest, Sha256};

/// The type of the tokens (`--auth-token`).
#[derive(Clone, Default)]
pub enum TokenProvider {
    /// Random tokens that all members store.
    #[default]
    Simple,
    /// Signed tokens that contain the user name.
    Signed(Arc<dyn TokenSigner>),
    /// No tokens: users authenticate only with certificates.
    None,
}

/// The content of a signed token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenClaims {
    pub user: String,
    /// The auth revision, which counts the changes of users and roles, at the time when the token
    /// was issued. The token is invalid after the next such change.
    pub auth_revision: u64,
}

/// Signs and verifies tokens. The server provides the implementation.
pub trait TokenSigner: Send + Sync + 'static {
    /// Returns a token with these claims. An error has the message of etcd.
    fn sign(&self, claims: &TokenClaims) -> Result<String, String>;

    /// Returns the claims of a token if its signature is valid and it has not expired.
    fn verify(&self, token: &str) -> Option<TokenClaims>;
}

/// The random part of a new simple token.
pub(crate) struct SimpleTokenSecret(String);

impl SimpleTokenSecret {
    pub(crate) fn new() -> Result<Self, SysError> {
        let mut bytes = [0; 32];
        SysRng.try_fill_bytes(&mut bytes)?;
        Ok(Self(BASE64.encode(bytes)))
    }

    /// Returns the hash for the log entry.
    pub(crate) fn hash(&self) -> TokenHash {
        hash(&self.0)
    }

    /// Returns the complete token after the index of the log entry is known.
    pub(crate) fn into_token(self, index: u64) -> String {
        format!("{}.{index}", self.0)
    }
}

/// Logs an invalid token. The line shows only the start of the token's hash (etcd: `redactToken`).
#[cold]
pub(crate) fn warn_invalid(token: &HeaderValue) {
    let digest = hash(text(token).unwrap_or_default());
    let start = std::fmt::from_fn(|f| digest[..6].iter().try_for_each(|b| write!(f, "{b:02x}")));
    tracing::warn!(token_fingerprint = %start, "invalid auth token");
}

/// Returns the token in a header, without the optional prefix `Bearer`.
pub(crate) fn text(token: &HeaderValue) -> Option<&str> {
    let token = token.to_str().ok()?;
    Some(token.strip_prefix("Bearer ").unwrap_or(token))
}

/// Parses a simple token. Returns the hash of its random part and its index.
pub(crate) fn parse(token: &str) -> Option<(TokenHash, u64)> {
    let (secret, index) = token.split_once('.')?;
    Some((hash(secret), index.parse().ok()?))
}

fn hash(secret: &str) -> TokenHash {
    Sha256::digest(secret).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_random_and_identified_by_their_hash() {
        let [first, second] = [(); 2].map(|()| SimpleTokenSecret::new().expect("random"));
        let hash = first.hash();
        assert_ne!(hash, second.hash());
        let token = first.into_token(17);
        assert_eq!(token.len(), 43 + ".17".len());
        assert_eq!(parse(&token), Some((hash, 17)));
    }

    #[test]
    fn invalid_tokens_are_rejected() {
        for text in [
            "",
            "a",
            "a.",
            "a.b",
            "a.1.2",
            "a.-1",
            "a.18446744073709551616",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
