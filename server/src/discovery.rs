//! Discovers the other members of a new cluster if `--initial-cluster` does not name them. They are
//! found in the SRV records of a domain, or in a registry, which is a set of keys in another
//! cluster. The module `serve` calls this when a member starts without data.
//!
//! This module guarantees the same result as etcd 3.7 for the same records or keys. Afterwards the
//! configuration names the members as if the flag had listed them.

#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod registered_members;
mod registry;
mod srv;

use metastore_state_machine::membership::identity::member_id;
use metastore_transport::url::Url;

use crate::config::{
    Config, ConfigError, Discovery, format_members, has_duplicate_url, parse_members,
};
use crate::logging::DeferredEvent;

/// Why the discovery has failed, with etcd's messages.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Flags(#[from] ConfigError),
    /// The SRV records do not describe a cluster with this member.
    #[error("error setting up initial cluster: {0}")]
    Records(String),
    /// The registry has rejected this member.
    #[error("failed to join discovery cluster ({0})")]
    Registry(String),
    #[error("discovery cluster {0} has duplicate url")]
    DuplicateUrl(String),
}

impl Error {
    /// Logs the last lines before the process exits.
    pub fn log_fatal(&self) {
        if matches!(self, Self::Registry(_)) {
            DeferredEvent::warn("failed to bootstrap; discovery token was already used")
                .error(self)
                .log();
            let advice = "do not reuse discovery token; generate a new one to bootstrap a cluster";
            DeferredEvent::warn(advice).log();
        } else {
            DeferredEvent::fatal("discovery failed").error(self).log();
        }
    }
}

/// Discovers the members if the flags request that, and adds them to the configuration. With a
/// registry it waits, possibly forever, until all members have registered. If the future is
/// dropped, the configuration is unchanged.
///
/// # Errors
/// The records or the registry do not describe a valid cluster with this member, for example
/// because the token is unknown or the cluster is full.
pub async fn find_members(config: &mut Config) -> Result<(), Error> {
    match config.cluster.discovery.clone() {
        None => {}
        Some(Discovery::Dns(dns)) => {
            let initial = srv::initial_cluster_from_dns(config, &dns)
                .await
                .map_err(Error::Records)?;
            // Without a CA of its own, the member expects the certificates of the others to be
            // valid for the domain, as in etcd.
            if initial.contains("https://") && config.peer_tls.trusted_ca_file.is_none() {
                config.peer_tls.server_name = Some(dns.domain);
            }
            config.cluster.initial = initial;
        }
        Some(Discovery::Registry(registry)) => {
            tracing::info!("Bootstrapping cluster using v3 discovery.");
            // Before the discovery, the configuration lists only this member.
            let local = config.members_of_new_cluster()?;
            let urls: Vec<&str> = local.values().flatten().map(Url::as_str).collect();
            let id = member_id(&urls, &registry.token, None);

            let initial = registry::register_and_wait(&registry, id, &format_members(&local)).await;
            let initial = initial.map_err(|error| Error::Registry(error.to_string()))?;

            let members = parse_members(&initial)?;
            if has_duplicate_url(&members) {
                return Err(Error::DuplicateUrl(format_members(&members)));
            }
            config.cluster.initial = initial;
        }
    }
    Ok(())
}
