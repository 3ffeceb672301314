//! Interprets `--auth-token`, `--auth-token-ttl` and `--bcrypt-cost` while the configuration is
//! built. It follows `decomposeOpts` and `NewTokenProvider` in etcd's `server/auth/store.go`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{AuthToken, ConfigError};
use crate::logging::DeferredEvent;

const MIN_BCRYPT_COST: u64 = 4;
const MAX_BCRYPT_COST: u64 = 31;
const BCRYPT_DEFAULT: u32 = 10;
const TOKEN_TTL_DEFAULT: u64 = 300;

/// Parses the value of `--auth-token`: a type, followed by options, all separated by commas.
///
/// # Errors
/// The type is unknown, an option is not `name=value`, or an option is given twice.
pub(super) fn token(text: &str) -> Result<AuthToken, ConfigError> {
    let mut parts = text.split(',');
    let kind = parts.next().unwrap_or_default();

    let mut options = BTreeMap::new();
    for option in parts {
        let key_value: Vec<_> = option.split('=').collect();
        let [name, value] = key_value[..] else {
            return Err(ConfigError::AuthOptions);
        };
        if options.insert(name.to_owned(), value.to_owned()).is_some() {
            return Err(ConfigError::AuthOptions);
        }
    }

    match kind {
        "simple" => Ok(AuthToken::Simple),
        "jwt" if options.contains_key("sign-method") => Ok(AuthToken::Jwt(options)),
        "" => Ok(AuthToken::None),
        _ => Err(ConfigError::AuthOptions),
    }
}

/// Returns `cost` if it is valid. Otherwise adds a warning to `events` and returns etcd's default.
pub(super) fn bcrypt_cost(cost: u64, events: &mut Vec<DeferredEvent>) -> u32 {
    if (MIN_BCRYPT_COST..=MAX_BCRYPT_COST).contains(&cost) {
        return cost as u32;
    }

    events.push(
        DeferredEvent::warn("use default bcrypt cost instead of the invalid given cost")
            .with("min-cost", MIN_BCRYPT_COST)
            .with("max-cost", MAX_BCRYPT_COST)
            .with("default-cost", BCRYPT_DEFAULT)
            .with("given-cost", cost),
    );
    BCRYPT_DEFAULT
}

/// Returns how long an unused token stays valid. As in etcd, 0 selects the default.
pub(super) fn token_ttl(seconds: u64) -> Duration {
    Duration::from_secs(match seconds {
        0 => TOKEN_TTL_DEFAULT,
        seconds => seconds,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_type_and_its_options_are_parsed() {
        assert_eq!(token("simple").expect("a token"), AuthToken::Simple);
        assert_eq!(token("").expect("no token"), AuthToken::None);
        let Ok(AuthToken::Jwt(options)) = token("jwt,sign-method=HS256,ttl=10m") else {
            panic!()
        };
        assert_eq!(options["ttl"], "10m");
        for text in [
            "foo",
            "jwt",
            "jwt,ttl=10m",
            "simple,a",
            "simple,a=b=c",
            "jwt,sign-method=a,sign-method=b",
        ] {
            assert_eq!(
                token(text).expect_err(text).to_string(),
                "auth: invalid auth options"
            );
        }
    }

    #[test]
    fn a_token_ttl_of_zero_means_the_default() {
        assert_eq!([0, 7].map(|seconds| token_ttl(seconds).as_secs()), [300, 7]);
    }

    #[test]
    fn a_cost_outside_of_bcrypt_becomes_the_default() {
        for (given, cost, warnings) in [(4, 4, 0), (31, 31, 0), (1, 10, 1), (32, 10, 1)] {
            let mut events = Vec::new();
            assert_eq!(bcrypt_cost(given, &mut events), cost, "{given}");
            assert_eq!(events.len(), warnings, "{given}");
        }
    }
}
