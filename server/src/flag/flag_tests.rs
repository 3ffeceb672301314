//! The test for each flag with an effect, which shows that its value changes something.
//!
//! A flag cannot be effective in the table without a line here, and the test must exist and name the flag outside of
//! comments.

/// Flag, test file (relative to the repository), name of the test.
type FlagTest = (&'static str, &'static str, &'static str);

const FLAGS: &str = "tests/conformance/tests/suite/flags.rs";
const MEMBERS: &str = "tests/conformance/tests/suite/members.rs";
const DATA_INCONSISTENCY: &str = "tests/conformance/tests/suite/data_inconsistency.rs";
const TLS: &str = "tests/conformance/tests/suite/tls.rs";
const DISK: &str = "server/tests/flags/disk.rs";
const OUR_TLS: &str = "server/tests/flags/tls.rs";
const AUTH: &str = "server/tests/flags/auth.rs";
const QUOTAS: &str = "server/tests/flags/quotas.rs";
const COMMAND_LINE: &str = "server/tests/command_line.rs";
const TRACING: &str = "tests/conformance/tests/suite/tracing.rs";
const LOG: &str = "server/src/config/log_options.rs";
const DISCOVERY: &str = "tests/conformance/tests/suite/discovery/dns.rs";
const REGISTRY: &str = "tests/conformance/tests/suite/discovery/registry.rs";

#[rustfmt::skip]
const FLAG_TESTS: &[FlagTest] = &[
    ("name", FLAGS, "a_member_reports_the_name_and_client_urls_of_its_flags"),
    ("data-dir", FLAGS, "the_ids_follow_the_peer_urls_and_the_token"),
    ("wal-dir", FLAGS, "the_log_is_written_to_the_configured_directory"),
    ("heartbeat-interval", FLAGS, "the_election_timeout_is_a_multiple_of_the_heartbeat_interval"),
    ("election-timeout", "tests/conformance/tests/suite/lease.rs", "the_minimum_ttl_depends_on_the_election_timeout"),
    ("listen-peer-urls", FLAGS, "a_member_serves_clients_on_all_its_urls"),
    ("listen-client-urls", FLAGS, "a_member_serves_clients_on_all_its_urls"),
    ("listen-client-http-urls", FLAGS, "http_pages_can_have_their_own_port"),
    ("memory-mlock", DISK, "memory_is_locked_with_the_flag"),
    ("quota-backend-bytes", "tests/conformance/tests/suite/quota.rs", "the_small_quota_of_operator_tests_raises_the_alarm"),
    ("max-txn-ops", "tests/conformance/tests/suite/txn_checks.rs", "the_limit_of_operations_is_configurable"),
    ("max-request-bytes", "tests/conformance/tests/suite/requests.rs", "the_limit_follows_its_flag"),
    ("max-concurrent-streams", FLAGS, "the_number_of_streams_of_a_connection_is_limited"),
    ("grpc-keepalive-interval", FLAGS, "an_idle_connection_is_pinged_and_closed_after_the_configured_times"),
    ("grpc-keepalive-timeout", FLAGS, "an_idle_connection_is_pinged_and_closed_after_the_configured_times"),
    ("socket-reuse-port", FLAGS, "a_port_can_be_shared_with_the_flag"),
    ("enable-grpc-gateway", "tests/conformance/tests/suite/json.rs", "the_paths_exist_only_with_the_flag"),
    ("raft-read-timeout", "server/tests/flags/cluster.rs", "a_connection_to_an_unresponsive_member_is_closed_after_raft_read_timeout"),
    ("raft-write-timeout", "server/src/serve/node_options.rs", "an_unread_peer_connection_is_closed_after_raft_write_timeout"),
    ("feature-gates", "server/src/serve/node_options.rs", "feature_gates_enable_lease_checkpoints_and_the_local_address"),
    ("storage-engine", DISK, "a_data_directory_keeps_its_engine"),
    ("transparent-huge-pages", DISK, "the_memory_of_a_member_does_not_depend_on_the_machine"),
    ("value-cache-bytes", "server/src/serve/node_options.rs", "the_store_has_the_bounds_of_the_flags"),
    ("engine-memory-bytes", DISK, "the_write_buffers_follow_the_engine_memory_flag"),
    ("response-memory-bytes", "server/tests/flags/requests.rs", "the_response_budget_follows_its_flag"),
    ("quota-recovery", QUOTAS, "a_store_that_old_revisions_fill_recovers_as_configured"),
    ("group-depth", "server/src/serve/node_options.rs", "the_store_has_the_bounds_of_the_flags"),
    ("group-quota-percent", QUOTAS, "a_group_is_limited_to_its_share_only_if_that_is_enforced"),
    ("group-quota-enforce", QUOTAS, "a_group_is_limited_to_its_share_only_if_that_is_enforced"),
    ("prefix-quota-bytes", QUOTAS, "a_prefix_is_limited_to_its_keys_and_bytes"),
    ("prefix-quota-keys", QUOTAS, "a_prefix_is_limited_to_its_keys_and_bytes"),
    ("raft-log-retention-bytes", DISK, "the_log_is_purged_down_to_its_retention"),
    ("auto-repair", "tests/cluster/tests/suite/repair.rs", "a_member_waits_for_a_quorum_and_a_leader_with_the_flag"),
    ("backup-dir", "tests/cluster/tests/suite/backups.rs", "a_stopped_member_is_restored_from_the_backups_beside_it"),
    ("backup-retention", "tests/cluster/tests/suite/backups.rs", "old_backups_are_deleted"),
    ("backup-max-bytes", "tests/cluster/tests/suite/backups.rs", "old_backups_are_deleted"),
    ("backup-reserve-bytes", "tests/cluster/tests/suite/backups/retention.rs", "a_shortage_below_the_reserve_pauses_the_backups_and_deletes_none"),
    ("force-new-cluster-bump-amount", "tests/cluster/tests/suite/revision_bump.rs", "the_flag_sets_the_amount_for_any_store"),
    ("client-cert-allowed-cn", OUR_TLS, "a_client_needs_an_allowed_common_name"),
    ("initial-advertise-peer-urls", FLAGS, "the_ids_follow_the_peer_urls_and_the_token"),
    ("initial-cluster", FLAGS, "the_ids_follow_the_peer_urls_and_the_token"),
    ("initial-cluster-state", FLAGS, "a_member_without_data_joins_only_an_existing_cluster"),
    ("initial-cluster-token", FLAGS, "the_ids_follow_the_peer_urls_and_the_token"),
    ("advertise-client-urls", FLAGS, "a_member_reports_the_name_and_client_urls_of_its_flags"),
    ("discovery-token", REGISTRY, "an_unresponsive_registry_is_retried_after_the_configured_timeouts"),
    ("discovery-endpoints", REGISTRY, "an_unresponsive_registry_is_retried_after_the_configured_timeouts"),
    ("discovery-dial-timeout", REGISTRY, "an_unresponsive_registry_is_retried_after_the_configured_timeouts"),
    ("discovery-request-timeout", REGISTRY, "an_unresponsive_registry_is_retried_after_the_configured_timeouts"),
    ("discovery-keepalive-time", REGISTRY, "a_lost_registry_connection_is_detected_after_the_configured_keepalive"),
    ("discovery-keepalive-timeout", REGISTRY, "a_lost_registry_connection_is_detected_after_the_configured_keepalive"),
    ("discovery-insecure-transport", REGISTRY, "a_registry_with_tls_uses_the_certificates_of_the_flags"),
    ("discovery-insecure-skip-tls-verify", REGISTRY, "a_registry_with_tls_uses_the_certificates_of_the_flags"),
    ("discovery-cert", REGISTRY, "a_registry_with_tls_uses_the_certificates_of_the_flags"),
    ("discovery-key", REGISTRY, "a_registry_with_tls_uses_the_certificates_of_the_flags"),
    ("discovery-cacert", REGISTRY, "a_registry_with_tls_uses_the_certificates_of_the_flags"),
    ("discovery-user", REGISTRY, "a_registry_with_authentication_requires_a_user"),
    ("discovery-password", REGISTRY, "a_registry_with_authentication_requires_a_user"),
    ("discovery-srv", DISCOVERY, "members_discover_each_other_by_srv_records"),
    ("discovery-srv-name", DISCOVERY, "members_discover_each_other_by_srv_records"),
    ("initial-election-tick-advance", "server/tests/flags/cluster.rs", "a_restarted_cluster_waits_for_the_election_timeout_only_without_the_advance"),
    ("pre-vote", "server/tests/flags/cluster.rs", "an_isolated_follower_raises_its_term_only_without_pre_vote"),
    ("strict-reconfig-check", MEMBERS, "without_the_strict_check_a_second_member_can_be_added_immediately"),
    ("max-learners", MEMBERS, "the_number_of_learners_is_limited_by_the_flag"),
    ("force-new-cluster", "tests/cluster/tests/suite/members.rs", "force_new_cluster_creates_a_cluster_of_one"),
    ("auto-compaction-retention", FLAGS, "history_is_compacted_automatically_after_the_retention"),
    ("auto-compaction-mode", FLAGS, "in_mode_revision_the_retention_is_a_number_of_revisions"),
    ("cert-file", TLS, "the_certificate_flags_of_the_client_port_are_applied"),
    ("key-file", TLS, "the_certificate_flags_of_the_client_port_are_applied"),
    ("client-cert-auth", TLS, "the_certificate_flags_of_the_client_port_are_applied"),
    ("trusted-ca-file", TLS, "the_certificate_flags_of_the_client_port_are_applied"),
    ("client-crl-file", TLS, "a_revoked_client_is_rejected_after_a_reload_of_the_list"),
    ("client-cert-allowed-hostname", TLS, "client_certificates_are_limited_to_a_host_name"),
    ("auto-tls", TLS, "a_member_generates_its_own_certificate"),
    ("self-signed-cert-validity", TLS, "a_member_generates_its_own_certificate"),
    ("cipher-suites", TLS, "only_the_configured_cipher_suites_are_offered"),
    ("tls-min-version", TLS, "the_minimum_and_maximum_tls_version_are_enforced"),
    ("tls-max-version", TLS, "the_minimum_and_maximum_tls_version_are_enforced"),
    ("peer-cert-file", TLS, "members_need_certificates_of_the_ca"),
    ("peer-key-file", TLS, "members_need_certificates_of_the_ca"),
    ("peer-client-cert-auth", TLS, "members_need_certificates_of_the_ca"),
    ("peer-trusted-ca-file", TLS, "members_need_certificates_of_the_ca"),
    ("peer-client-cert-file", TLS, "members_can_present_a_separate_client_certificate"),
    ("peer-client-key-file", TLS, "members_can_present_a_separate_client_certificate"),
    ("peer-cert-allowed-cn", TLS, "a_member_needs_an_allowed_common_name"),
    ("peer-cert-allowed-hostname", TLS, "a_member_needs_an_allowed_host_name"),
    ("peer-auto-tls", OUR_TLS, "three_members_create_their_own_certificates"),
    ("peer-crl-file", TLS, "a_revoked_member_is_rejected_after_a_reload_of_the_list"),
    ("peer-skip-client-san-verification", TLS, "the_address_check_of_member_certificates_can_be_skipped"),
    ("cors", FLAGS, "only_allowed_origins_and_hosts_are_accepted"),
    ("host-whitelist", FLAGS, "only_allowed_origins_and_hosts_are_accepted"),
    ("enable-distributed-tracing", TRACING, "spans_of_requests_are_children_of_the_clients_spans"),
    ("distributed-tracing-address", TRACING, "spans_of_requests_are_children_of_the_clients_spans"),
    ("distributed-tracing-service-name", TRACING, "spans_of_requests_are_children_of_the_clients_spans"),
    ("distributed-tracing-instance-id", TRACING, "spans_of_requests_are_children_of_the_clients_spans"),
    ("distributed-tracing-sampling-rate", TRACING, "calls_without_a_client_trace_are_sampled_at_the_configured_rate"),
    ("enable-pprof", FLAGS, "profiles_are_served_only_with_the_flag"),
    ("auth-token", AUTH, "signed_tokens_are_rejected_after_their_key_was_replaced"),
    ("bcrypt-cost", AUTH, "password_hashes_have_the_configured_cost"),
    ("auth-token-ttl", AUTH, "a_token_expires_after_its_ttl"),
    ("metrics", FLAGS, "extensive_metrics_contain_the_duration_of_each_method"),
    ("listen-metrics-urls", "tests/conformance/tests/suite/http.rs", "the_metrics_listener_serves_metrics_and_health"),
    ("logger", LOG, "invalid_log_options_are_rejected_with_the_errors_of_etcd"),
    ("log-outputs", COMMAND_LINE, "logs_are_written_to_the_configured_outputs"),
    ("log-level", COMMAND_LINE, "logs_are_written_to_the_configured_outputs"),
    ("log-format", COMMAND_LINE, "log_lines_have_the_format_of_etcd"),
    ("enable-log-rotation", COMMAND_LINE, "the_log_file_is_rotated"),
    ("log-rotation-config-json", COMMAND_LINE, "the_log_file_is_rotated"),
    ("warning-unary-request-duration", FLAGS, "slow_requests_are_logged_above_the_configured_durations"),
    ("warning-apply-duration", FLAGS, "slow_requests_are_logged_above_the_configured_durations"),
    ("compaction-batch-limit", FLAGS, "compaction_uses_the_configured_batch_size_and_pause"),
    ("compaction-sleep-interval", FLAGS, "compaction_uses_the_configured_batch_size_and_pause"),
    ("corrupt-check-time", DATA_INCONSISTENCY, "a_member_with_inconsistent_data_raises_the_alarm_and_stops_writes"),
    ("compact-hash-check-time", DATA_INCONSISTENCY, "a_minority_with_inconsistent_data_is_detected_at_the_next_compaction"),
    ("downgrade-check-time", "server/src/serve/node_options.rs", "a_downgrade_ends_when_every_member_runs_the_older_version"),
    ("watch-progress-notify-interval", "tests/conformance/tests/suite/watch_history.rs", "progress_is_notified_at_the_configured_interval"),
    ("experimental-initial-corrupt-check", "server/src/flag/experimental.rs", "the_flags_apply_unless_their_successors_are_set"),
    ("experimental-compact-hash-check-enabled", "server/src/flag/experimental.rs", "the_flags_apply_unless_their_successors_are_set"),
    ("experimental-watch-progress-notify-interval", "server/src/flag/experimental.rs", "the_flags_apply_unless_their_successors_are_set"),
    ("unsafe-no-fsync", "tests/cluster/tests/suite/fsync.rs", "the_flag_disables_syncs"),
    ("config-file", COMMAND_LINE, "a_configuration_file_overrides_flags_and_environment"),
    ("version", COMMAND_LINE, "the_version_is_printed_with_that_of_etcd"),
];

/// Returns the code of a test without its comments, if the file contains it.
fn text_of(file: &str, test: &str) -> Option<String> {
    let start = file.find(&format!("fn {test}("))?;
    let before = &file[..start];
    let attribute = before.rfind("#[")?;
    // A function ends with a brace at the same indentation.
    let line = before.rfind('\n').map_or(0, |newline| newline + 1);
    let indent = &before[line..][..before[line..].len() - before[line..].trim_start().len()];
    let end = file[start..].find(&format!("\n{indent}}}\n"))?;
    let code = file[start..start + end].lines();
    let code = code.filter(|line| !line.trim_start().starts_with("//"));
    before[attribute..]
        .contains("test")
        .then(|| code.collect::<Vec<_>>().join("\n"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::*;
    use crate::flag::Effect;
    use crate::flag::table::FLAGS as TABLE;

    #[test]
    fn every_flag_with_an_effect_has_a_test_and_no_other() {
        let effective: BTreeSet<&str> = TABLE
            .iter()
            .filter(|flag| flag.effect == Effect::Effective)
            .map(|flag| flag.name)
            .collect();
        let tested: BTreeSet<&str> = FLAG_TESTS.iter().map(|(flag, ..)| *flag).collect();
        let untested: Vec<_> = effective.difference(&tested).collect();
        assert!(untested.is_empty(), "flags without a test: {untested:?}");
        let superfluous: Vec<_> = tested.difference(&effective).collect();
        assert!(
            superfluous.is_empty(),
            "tests of flags without effect: {superfluous:?}"
        );
    }

    #[test]
    fn every_such_test_exists_and_names_its_flag() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let mut errors = Vec::new();
        for (flag, path, test) in FLAG_TESTS {
            let file = std::fs::read_to_string(root.join(path)).expect("the file of a test");
            match text_of(&file, test) {
                None => errors.push(format!("{path} has no test {test}")),
                Some(text) if !names(&text, flag) => {
                    errors.push(format!("{test} in {path} does not name --{flag}"));
                }
                Some(_) => {}
            }
        }
        assert!(errors.is_empty(), "{}", errors.join("\n"));
    }

    #[test]
    fn flags_in_comments_are_ignored() {
        let file = "\n\n/// `--a`.\n#[test]\nfn one() {\n    // --b\n    set(\"--c\");\n}\n";
        let text = text_of(file, "one").expect("a test");
        assert!(names(&text, "c"), "{text}");
        assert!(!names(&text, "a") && !names(&text, "b"), "{text}");
        assert_eq!(text_of(file, "two"), None);
    }

    /// Returns whether `text` contains `--flag`, not only as a prefix of another flag.
    fn names(text: &str, flag: &str) -> bool {
        let name = format!("--{flag}");
        text.match_indices(&name).any(|(position, _)| {
            let next = text[position + name.len()..].chars().next();
            next.is_none_or(|next| next != '-' && !next.is_ascii_alphanumeric())
        })
    }
}
