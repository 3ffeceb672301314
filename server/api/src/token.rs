//! Verifies authentication tokens, and creates simple ones (etcd: `server/auth/simple_token.go`, `jwt.go`).
//!
//! A simple token consists of 32 random bytes in Base64, a dot, and the index of the log entry that published it.
//! Members store only its hash. The index tells another member how much of the log it must have applied before it can
//! reject the token as unknown. Does not depend on: how JWTs are signed.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use http::HeaderValue;
use metastore_node::TokenHash;
use metastore_proto::commandpb::Caller;
use rand::TryRng as _;
use rand::rngs::{SysError, SysRng};
use sha2::{Digest, Sha256};

use crate::client_api::ClientApi;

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
    /// The name of the user.
    pub user: String,
    /// The auth revision at which it was issued. The token is invalid after the revision has changed.
    pub auth_revision: u64,
}

/// Signs and verifies tokens.
pub trait TokenSigner: Send + Sync + 'static {
    /// Creates a token with these claims.
    ///
    /// # Errors
    /// Fails with the message of etcd.
    fn sign(&self, claims: &TokenClaims) -> Result<String, String>;

    /// Returns the claims of a token if its signature is valid and it has not expired.
    fn verify(&self, token: &str) -> Option<TokenClaims>;
}

/// The random part of a new simple token.
pub(crate) struct SimpleTokenSecret(String);

impl SimpleTokenSecret {
    /// Creates a random secret.
    ///
    /// # Errors
    /// Fails if the operating system provides no random numbers.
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

impl ClientApi {
    /// Verifies a token. Returns its user, or None if the token is invalid or has expired.
    pub(crate) async fn verify_token(&self, token: &HeaderValue) -> Option<Caller> {
        let token = text(token)?;
        match &self.options.tokens {
            TokenProvider::Simple => self.verify_simple_token(token).await,
            TokenProvider::Signed(tokens) => tokens.verify(token).map(|claims| Caller {
                user: claims.user,
                auth_revision: claims.auth_revision,
            }),
            TokenProvider::None => None,
        }
    }

    /// Returns the user of a token for the log. Does not wait for a token that another member has just issued.
    pub(crate) fn known_user(&self, token: &HeaderValue) -> Option<Arc<str>> {
        let token = text(token)?;
        match &self.options.tokens {
            TokenProvider::Simple => {
                let (hash, index) = parse(token)?;
                self.node.simple_tokens().user_for_token(&hash, index)
            }
            TokenProvider::Signed(tokens) => Some(tokens.verify(token)?.user.into()),
            TokenProvider::None => None,
        }
    }

    async fn verify_simple_token(&self, token: &str) -> Option<Caller> {
        let (hash, index) = parse(token)?;
        // Read the revision before the user, so that a deletion in between is detected.
        let mut caller = self.caller_for_user("");
        let tokens = self.node.simple_tokens();
        let mut user = tokens.user_for_token(&hash, index);
        if user.is_none() {
            // Another member may have issued the token, and this one may not have applied its log entry yet. This is rare,
            // and each request has memory for this future.
            let applied = self.node.wait_applied(index);
            let applied = Box::pin(tokio::time::timeout(self.request_timeout(), applied));
            applied.await.ok()?;
            caller = self.caller_for_user("");
            user = tokens.user_for_token(&hash, index);
        }
        caller.user = user?.to_string();
        Some(caller)
    }
}

/// Logs an invalid token by the start of its hash (etcd: `redactToken`).
#[cold]
pub(crate) fn warn_invalid(token: &HeaderValue) {
    let digest = hash(text(token).unwrap_or_default());
    let start = std::fmt::from_fn(|f| digest[..6].iter().try_for_each(|b| write!(f, "{b:02x}")));
    tracing::warn!(token_fingerprint = %start, "invalid auth token");
}

fn text(token: &HeaderValue) -> Option<&str> {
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
        let (first, second) = (
            SimpleTokenSecret::new().expect("random"),
            SimpleTokenSecret::new().expect("random"),
        );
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
