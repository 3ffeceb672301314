//! Collects warnings about settings that are valid but probably not meant: flags without effect,
//! flags that are ignored, and the settings about which etcd warns. The module `load` calls these
//! functions before the log is open, so they append the warnings to `events`.

use metastore_raft::MAX_COMMAND_BYTES;
use metastore_transport::url::Scheme;

use super::Config;
use crate::flag::values::Values;
use crate::flag::{Effect, Flag, Section, usage};
use crate::logging::DeferredEvent;

const RECOMMENDED_REQUEST_BYTES: usize = 10 << 20;

/// Adds one warning about all flags that were set and have no effect.
pub(super) fn warn_ineffective_flags(values: &Values, events: &mut Vec<DeferredEvent>) {
    let flags = without_effect(values);
    if !flags.is_empty() {
        events.push(
            DeferredEvent::warn("flags that have no effect in MetaStore were set")
                .with("flags", flags),
        );
    }
}

/// Adds a warning for each flag with a list that was given several times with different values.
pub(super) fn warn_replaced_lists(values: &Values, events: &mut Vec<DeferredEvent>) {
    let message = "a flag is repeated, and only its last list applies; give it once, with commas";
    let warning = |flag| DeferredEvent::warn(message).with("flag", flag);
    events.extend(values.replaced_lists().map(warning));
}

/// Adds a warning for each of MetaStore's own flags that is set, as an argument or as a variable,
/// although a configuration file is used. Such flags are ignored like all others. They get a
/// warning because another tool may have written the file for etcd, so that it lacks them.
pub(super) fn warn_flags_beside_file(
    values: &Values,
    environment: &[(String, String)],
    events: &mut Vec<DeferredEvent>,
) {
    let is_set = |flag: &&Flag| {
        let variable = flag.environment_variable();
        let mut variables = environment.iter();
        values.is_set(flag.name)
            || variables.any(|(key, value)| *key == variable && !value.is_empty())
    };

    let message =
        "a flag or its variable is ignored because of the configuration file; set it in that file";
    let warning = |flag: &Flag| DeferredEvent::warn(message).with("flag", flag.name);
    events.extend(
        usage::of_section(Section::MetaStore)
            .filter(is_set)
            .map(warning),
    );
}

/// Adds a warning if the member's name cannot be written in `--initial-cluster`. The error that
/// such a name causes later is about a URL, and does not show the cause.
pub(super) fn warn_name_with_separator(values: &Values, events: &mut Vec<DeferredEvent>) {
    let name = values.text("name");
    for (separator, called) in [(',', "a comma"), ('=', "an equals sign")] {
        if name.contains(separator) {
            let message = format!(
                "the name contains {called}, which is a separator in --initial-cluster; choose another name"
            );
            events.push(DeferredEvent::warn(message).with("name", name));
        }
    }
}

/// Adds the warnings about a valid configuration.
pub(super) fn warn_config(config: &Config, events: &mut Vec<DeferredEvent>) {
    if config.name == "default" {
        events.push(
            DeferredEvent::warn(
                "it isn't recommended to use default name, please set a value for --name. Note that etcd might \
                 run into issue when multiple members have the same default name",
            )
            .with("name", config.name.as_str()),
        );
    }

    if config.limits.max_request_bytes > RECOMMENDED_REQUEST_BYTES {
        events.push(
            DeferredEvent::warn("exceeded recommended request limit")
                .with("max-request-bytes", config.limits.max_request_bytes)
                .with("recommended-request-bytes", RECOMMENDED_REQUEST_BYTES),
        );
    }
    if config.limits.max_request_bytes > MAX_COMMAND_BYTES {
        events.push(
            DeferredEvent::warn("members take no larger requests from each other")
                .with("max-request-bytes", config.limits.max_request_bytes)
                .with("largest-request-bytes", MAX_COMMAND_BYTES),
        );
    }

    if !config.cluster.force_new
        && config
            .cluster
            .revision_bump
            .is_some_and(|amount| amount > 0)
    {
        let message = "--force-new-cluster-bump-amount has no effect; the revision is not raised";
        events.push(DeferredEvent::warn(message).with("reason", "--force-new-cluster is not set"));
    }

    if !config.raft.fsync {
        events.push(DeferredEvent::warn(
            "--unsafe-no-fsync is set: a power cut loses acknowledged writes",
        ));
    }

    warn_ignored_tls(config, events);
}

/// Returns a text for each flag and each feature gate that was set and has no effect.
fn without_effect(values: &Values) -> Vec<String> {
    let flags = values.set_flags().filter_map(|flag| match flag.effect {
        // The section `Ignored` has the flags that etcd itself has removed.
        Effect::NoEffect(reason) if flag.section != Section::Ignored => {
            Some(format!("--{}: {reason}", flag.name))
        }
        Effect::NoEffect(_) => Some(format!(
            "--{}: flag is no longer supported - ignoring",
            flag.name
        )),
        Effect::Effective => None,
    });

    let gates = values.gates("feature-gates");
    let gates = gates
        .without_effect()
        .map(|(name, reason)| format!("--feature-gates={name}: {reason}"));
    flags.chain(gates).collect()
}

/// Adds etcd's warnings about TLS options that do not apply: to a URL without TLS, and automatic
/// TLS beside a certificate.
fn warn_ignored_tls(config: &Config, events: &mut Vec<DeferredEvent>) {
    let peer_urls = config.listen.peer.iter();
    for url in peer_urls.filter(|url| url.scheme() == Scheme::Http) {
        if config.peer_tls.has_files() {
            events.push(
                DeferredEvent::warn("scheme is HTTP while key and cert files are present; ignoring key and cert files")
                    .with("peer-url", url.as_str()),
            );
        }
        if config.peer_tls.client_cert_auth {
            events.push(
                DeferredEvent::warn(
                    "scheme is HTTP while --peer-client-cert-auth is enabled; ignoring client cert auth for this URL",
                )
                .with("peer-url", url.as_str()),
            );
        }
    }

    let client_urls = config
        .listen
        .client
        .iter()
        .chain(&config.listen.client_http);
    for url in client_urls.filter(|url| !url.is_secure()) {
        if config.client_tls.has_files() {
            events.push(
                DeferredEvent::warn("scheme is http or unix while key and cert files are present; ignoring key and cert files")
                    .with("client-url", url.as_str()),
            );
        }
        if config.client_tls.client_cert_auth {
            events.push(
                DeferredEvent::warn(
                    "scheme is http or unix while --client-cert-auth is enabled; ignoring client cert auth for this URL",
                )
                .with("client-url", url.as_str()),
            );
        }
    }

    for (tls, flag) in [(&config.client_tls, "client"), (&config.peer_tls, "peer")] {
        if tls.auto && tls.has_files() {
            events.push(DeferredEvent::warn(format!(
                "ignoring {flag} auto TLS since certs given"
            )));
        }
    }
}
