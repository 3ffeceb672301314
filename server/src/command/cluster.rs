//! The flags with which all client commands, such as `status` and `top`, connect to a cluster. If a
//! flag is absent, the corresponding variable of etcdctl is used.

mod password;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use metastore_transport::remote::{ClientTimeouts, ClusterAccess, has_scheme};
use metastore_transport::tls::TlsOptions;
use metastore_transport::url::{Url, reject_passwords};

use super::client_discovery::{ClientDiscovery, DiscoveredEndpoint};
use super::values;
use crate::duration::GoDuration;
use crate::flag::number::parse_bool;

/// The endpoint that `status` and `top` use if none is given. Commands that write or copy data have
/// no default.
pub(super) const DEFAULT_ENDPOINT: &str = "127.0.0.1:2379";
/// The client of gRPC for Go never sends pings more often than this, and an etcd server closes
/// connections that do.
const MIN_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const HEADING: &str =
    "Connection (as in etcdctl, ETCDCTL_DIAL_TIMEOUT stands for --dial-timeout, and so on)";

/// A running cluster of etcd or MetaStore.
#[derive(Args)]
pub(super) struct ClusterArgs {
    /// Client URLs of the members, separated by commas. With a certificate flag, host:port uses TLS
    /// if the member does not speak plain text.
    #[arg(long = "endpoints", visible_alias = "from", value_name = "URLS", value_delimiter = ',', help_heading = HEADING)]
    from: Vec<String>,
    /// File with the trusted CA certificates.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    cacert: Option<PathBuf>,
    /// File with the client certificate.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    cert: Option<PathBuf>,
    /// File with the key of this certificate.
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    key: Option<PathBuf>,
    /// `name` or `name:password` of a user with the role root, if authentication is enabled. A
    /// terminal is asked for a missing password.
    #[arg(long, env = "METASTORE_SOURCE_USER", hide_env_values = true, help_heading = HEADING)]
    user: Option<String>,
    /// The password of this user. Prefer ETCDCTL_PASSWORD, because other users can see the command
    /// line.
    #[arg(long, allow_hyphen_values = true, help_heading = HEADING)]
    password: Option<String>,
    /// A token to use instead of a user and a password.
    #[arg(long, value_name = "TOKEN", conflicts_with = "password", help_heading = HEADING)]
    auth_jwt_token: Option<String>,
    /// Timeout of a connection; 5s by default.
    #[arg(long, value_name = "DURATION", value_parser = values::timeout, help_heading = HEADING)]
    dial_timeout: Option<GoDuration>,
    /// Timeout of a short request; 5s by default.
    #[arg(long, value_name = "DURATION", value_parser = values::timeout, help_heading = HEADING)]
    command_timeout: Option<GoDuration>,
    /// Silence after which a member gets a ping; at least 10s, which is the default.
    #[arg(long, value_name = "DURATION", value_parser = values::timeout, help_heading = HEADING)]
    keepalive_time: Option<GoDuration>,
    /// Timeout of that ping; 5s by default.
    #[arg(long, value_name = "DURATION", value_parser = values::timeout, help_heading = HEADING)]
    keepalive_timeout: Option<GoDuration>,
    /// With false, host:port always uses TLS.
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = HEADING)]
    insecure_transport: Option<bool>,
    /// Accept any certificate of a member, which lets others pose as one.
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = HEADING)]
    insecure_skip_tls_verify: Option<bool>,
    /// Take the endpoints from the SRV records of this domain.
    #[arg(long, value_name = "DOMAIN", conflicts_with = "from", help_heading = HEADING)]
    discovery_srv: Option<String>,
    /// Suffix of the service in these records.
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    discovery_srv_name: Option<String>,
    /// With false, only the records of members with TLS are used.
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1, require_equals = true, default_missing_value = "true", help_heading = HEADING)]
    insecure_discovery: Option<bool>,
}

/// The scheme that is used for an address without one.
#[derive(Clone, Copy)]
enum DefaultScheme {
    Http,
    Https,
    /// The client uses plain text if the member speaks it, and otherwise TLS.
    Detected,
}

/// Returns the password that the user types, or `None` if there is no terminal.
type PasswordPrompt = fn() -> anyhow::Result<Option<String>>;

impl ClusterArgs {
    /// Returns the endpoints, certificates, credentials and timeouts. This may ask the user for a
    /// password, so a command calls it only once.
    pub(super) fn access(&self) -> anyhow::Result<ClusterAccess> {
        self.access_or("")
    }

    /// Does the same as [`Self::access`], with an endpoint for the case that the user names none.
    pub(super) fn access_or(&self, default_endpoint: &str) -> anyhow::Result<ClusterAccess> {
        let variables = Variables(&|name| std::env::var(name).ok());
        self.resolve(default_endpoint, &variables, password::ask)
    }

    /// Combines the flags with the variables. Tests pass their own variables and prompt.
    fn resolve(
        &self,
        default_endpoint: &str,
        variables: &Variables<'_>,
        prompt: PasswordPrompt,
    ) -> anyhow::Result<ClusterAccess> {
        let tls = self.tls(variables)?;
        let endpoints = self.endpoints(default_endpoint, &tls, variables)?;
        let timeouts = self.timeouts(variables)?;

        // The token of the flag takes precedence over a user, and a user over the token of the
        // variable.
        let mut token = self.auth_jwt_token.clone();
        let mut user = None;
        if token.is_none() {
            user = self.credentials(variables, prompt)?;
        }
        if token.is_none() && user.is_none() {
            token = variables.text("ETCDCTL_AUTH_JWT_TOKEN");
        }

        Ok(ClusterAccess {
            endpoints,
            tls,
            user,
            token,
            timeouts,
        })
    }

    fn tls(&self, variables: &Variables<'_>) -> anyhow::Result<TlsOptions> {
        // Here and below, "inherited" values are those from etcdctl's variables.
        let inherited = variables.tls()?;
        // An explicit `--cacert` asks for verification, even if `ETCDCTL_INSECURE_SKIP_TLS_VERIFY`
        // is set.
        let inherits_skip = inherited.insecure_skip_verify && self.cacert.is_none();
        let tls = TlsOptions {
            cert_file: self.cert.clone().or(inherited.cert_file),
            key_file: self.key.clone().or(inherited.key_file),
            trusted_ca_file: self.cacert.clone().or(inherited.trusted_ca_file),
            insecure_skip_verify: self.insecure_skip_tls_verify.unwrap_or(inherits_skip),
            ..TlsOptions::default()
        };

        ensure!(
            tls.cert_file.is_some() == tls.key_file.is_some(),
            "a client certificate needs both --cert and --key, or ETCDCTL_CERT and ETCDCTL_KEY"
        );
        Ok(tls)
    }

    fn endpoints(
        &self,
        default_endpoint: &str,
        tls: &TlsOptions,
        variables: &Variables<'_>,
    ) -> anyhow::Result<Vec<String>> {
        let inherited = variables.bool("ETCDCTL_INSECURE_TRANSPORT")?;
        let wants_tls =
            self.insecure_transport.or(inherited) == Some(false) || *tls != TlsOptions::default();
        // `self.from` is the value of `--endpoints`. Endpoints from a variable, and the default
        // one, always use TLS if it is wanted. Those of the flag do so only with
        // `--insecure-transport=false`.
        let scheme = if !wants_tls {
            DefaultScheme::Http
        } else if self.from.is_empty() || self.insecure_transport == Some(false) {
            DefaultScheme::Https
        } else {
            // Scripts pass host:port to `--endpoints` or `--from` and rely on plain text, even if
            // they have set TLS variables for etcdctl.
            DefaultScheme::Detected
        };

        let list = if !self.from.is_empty() {
            self.from.join(",")
        } else if let Some(domain) = &self.discovery_srv {
            self.discover(domain, variables)?
        } else if let Some(list) = variables.text("ETCDCTL_ENDPOINTS") {
            list
        } else if let Some(domain) = variables.text("ETCDCTL_DISCOVERY_SRV") {
            self.discover(&domain, variables)?
        } else {
            default_endpoint.to_owned()
        };
        urls(&list, scheme)
    }

    /// Returns the URLs in the SRV records of a domain, separated by commas.
    fn discover(&self, domain: &str, variables: &Variables<'_>) -> anyhow::Result<String> {
        let service = self.discovery_srv_name.clone();
        let service = service.or_else(|| variables.text("ETCDCTL_DISCOVERY_SRV_NAME"));
        let inherited = variables.bool("ETCDCTL_INSECURE_DISCOVERY")?;
        let allows_plain_text = self.insecure_discovery.or(inherited).unwrap_or(true);
        // With `insecure`, the lookup returns all records and connects to no member. Members
        // without TLS are removed below if the user does not allow them.
        let discovery = ClientDiscovery {
            domain,
            service: &service.unwrap_or_default(),
            insecure: true,
            trusted_ca_file: "",
        };

        // The lookup gets a thread of its own, because the caller may be within a runtime, whose
        // thread cannot run a second one.
        let find = || {
            let mut builder = tokio::runtime::Builder::new_current_thread();
            builder.enable_all().build()?.block_on(discovery.find())
        };
        let found = std::thread::scope(|scope| scope.spawn(find).join());
        let mut found = found
            .map_err(|_| anyhow!("the lookup of {domain} has failed"))?
            .map_err(|error| anyhow!("{error:#}; correct --discovery-srv, or use --endpoints"))?;

        found.retain(|member| member.is_secure || allows_plain_text);
        ensure!(
            !found.is_empty(),
            "no SRV record of {domain} names a usable member; use --endpoints"
        );
        let url = |member: &DiscoveredEndpoint| {
            let scheme = if member.is_secure { "https" } else { "http" };
            format!("{scheme}://{}", member.endpoint.address())
        };
        Ok(Vec::from_iter(found.iter().map(url)).join(","))
    }

    fn timeouts(&self, variables: &Variables<'_>) -> anyhow::Result<ClientTimeouts> {
        let timeout = |flag: Option<GoDuration>, variable| match flag {
            Some(timeout) => Ok(timeout.positive()),
            None => variables.timeout(variable),
        };
        let connect = timeout(self.dial_timeout, "ETCDCTL_DIAL_TIMEOUT")?;
        let request = timeout(self.command_timeout, "ETCDCTL_COMMAND_TIMEOUT")?;
        let interval = timeout(self.keepalive_time, "ETCDCTL_KEEPALIVE_TIME")?;
        let ping = timeout(self.keepalive_timeout, "ETCDCTL_KEEPALIVE_TIMEOUT")?;

        let defaults = ClientTimeouts::default();
        let interval = interval.map(|interval| interval.max(MIN_KEEPALIVE_INTERVAL));
        Ok(ClientTimeouts {
            connect: connect.unwrap_or(defaults.connect),
            request: request.unwrap_or(defaults.request),
            keepalive_interval: interval.or(defaults.keepalive_interval),
            ping: ping.unwrap_or(defaults.ping),
        })
    }

    /// Returns the name and the password, or `None` if neither a flag nor a variable names a user.
    fn credentials(
        &self,
        variables: &Variables<'_>,
        prompt: PasswordPrompt,
    ) -> anyhow::Result<Option<(String, String)>> {
        let own = self.user.clone().filter(|user| !user.is_empty());
        let is_complete = own.as_ref().is_some_and(|user| user.contains(':'));
        let mut password = self.password.clone().filter(|text| !text.is_empty());
        let Some(user) = own.or_else(|| variables.text("ETCDCTL_USER")) else {
            ensure!(
                password.is_none(),
                "--password needs --user or ETCDCTL_USER"
            );
            return Ok(None);
        };

        // `ETCDCTL_PASSWORD` does not apply if `--user` has the form `name:password`.
        if password.is_none() && !is_complete {
            password = variables.text("ETCDCTL_PASSWORD");
        }
        if let Some(password) = password {
            return Ok(Some((user, password)));
        }
        if let Some((name, password)) = user.split_once(':') {
            return Ok(Some((name.to_owned(), password.to_owned())));
        }
        let password = prompt()?.context(
            "the user has no password: write name:password in --user or ETCDCTL_USER, or set ETCDCTL_PASSWORD",
        )?;
        Ok(Some((user, password)))
    }
}

/// Splits a list of endpoints, and adds the scheme to those that have none. Fails only if the list
/// is empty, contains a password, or has no valid endpoint. An invalid endpoint among valid ones
/// later counts as an unreachable member.
fn urls(list: &str, scheme: DefaultScheme) -> anyhow::Result<Vec<String>> {
    reject_passwords(list).map_err(|error| anyhow!("{error}; use --user or ETCDCTL_USER"))?;

    let with_scheme = |url: &str, scheme| match scheme {
        _ if has_scheme(url) => url.to_owned(),
        DefaultScheme::Http => format!("http://{url}"),
        DefaultScheme::Https => format!("https://{url}"),
        DefaultScheme::Detected => url.to_owned(),
    };
    let urls = list.split(',').map(str::trim).filter(|url| !url.is_empty());
    let urls = Vec::from_iter(urls.map(|url| with_scheme(url, scheme)));

    let first = urls.first();
    let first = first.context("no endpoint: use --endpoints, or set ETCDCTL_ENDPOINTS")?;
    let parse = |url: &str| Url::parse(&with_scheme(url, DefaultScheme::Http));
    if urls.iter().all(|url| parse(url).is_err()) {
        parse(first).map_err(|error| {
            anyhow!("{error}; write an endpoint as host:port or https://host:port")
        })?;
    }
    Ok(urls)
}

/// Reads variables of the environment. As in etcdctl, an empty variable counts as unset.
struct Variables<'e>(&'e dyn Fn(&str) -> Option<String>);

impl Variables<'_> {
    fn text(&self, name: &str) -> Option<String> {
        self.0(name).filter(|text| !text.is_empty())
    }

    fn bool(&self, name: &str) -> anyhow::Result<Option<bool>> {
        let value = self.text(name).map(|text| parse_bool(text.trim()));
        value
            .transpose()
            .with_context(|| format!("{name} must be true or false"))
    }

    /// Returns `None` for an unset variable, and for 0.
    fn timeout(&self, name: &str) -> anyhow::Result<Option<Duration>> {
        let Some(text) = self.text(name) else {
            return Ok(None);
        };
        let timeout = values::timeout(text.trim())
            .with_context(|| format!("{name} must be a duration such as 30s"))?;
        Ok(timeout.positive())
    }

    fn tls(&self) -> anyhow::Result<TlsOptions> {
        let path = |name| self.text(name).map(PathBuf::from);
        Ok(TlsOptions {
            cert_file: path("ETCDCTL_CERT"),
            key_file: path("ETCDCTL_KEY"),
            trusted_ca_file: path("ETCDCTL_CACERT"),
            insecure_skip_verify: self.bool("ETCDCTL_INSECURE_SKIP_TLS_VERIFY")? == Some(true),
            ..TlsOptions::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    /// Returns the access for a line of flags, and of variables without `ETCDCTL_`.
    fn access(line: &str) -> anyhow::Result<ClusterAccess> {
        let command = ClusterArgs::augment_args(Command::new("test").no_binary_name(true));
        let flags = line.split(' ').filter(|word| word.starts_with("--"));
        let arguments = ClusterArgs::from_arg_matches(&command.try_get_matches_from(flags)?)?;
        let variable = |name: &str| {
            let start = format!("{}=", name.strip_prefix("ETCDCTL_")?);
            let value = line.split(' ').find_map(|word| word.strip_prefix(&start));
            value.map(String::from)
        };
        arguments.resolve("default:1", &Variables(&variable), || Ok(None))
    }

    #[test]
    fn the_variables_of_etcdctl_stand_for_absent_flags() {
        for (line, flags) in [
            ("USER= CACERT= PASSWORD=p", "--from=http://default:1"),
            ("--cacert=ca", "--cacert=ca --from=https://default:1"),
            ("--endpoints=a:1", "--from=http://a:1"),
            (
                "--insecure-transport=false --from=a:1",
                "--from=https://a:1",
            ),
            (
                "INSECURE_TRANSPORT=false --insecure-transport",
                "--from=default:1",
            ),
            (
                "INSECURE_SKIP_TLS_VERIFY=true",
                "--insecure-skip-tls-verify",
            ),
            ("DIAL_TIMEOUT=1s --dial-timeout=7", "DIAL_TIMEOUT=7s"),
            ("COMMAND_TIMEOUT=1m", "--command-timeout=60s"),
            (
                "KEEPALIVE_TIME=2s KEEPALIVE_TIMEOUT=6s",
                "--keepalive-timeout=6s",
            ),
            ("PASSWORD=a --user=u --password=p:q", "--user=u:p:q"),
            ("AUTH_JWT_TOKEN=t", "USER=u --auth-jwt-token=t"),
            ("AUTH_JWT_TOKEN=t USER=u:p", "--user=u:p"),
            (
                "ENDPOINTS=a:1,http://b:2 CACERT=ca",
                "--cacert=ca --from=https://a:1,http://b:2",
            ),
            ("ENDPOINTS=a:1 --from=b:2", "--from=http://b:2"),
            ("INSECURE_TRANSPORT=false", "--from=https://default:1"),
            ("CACERT=ca --from=a:1", "--cacert=ca --from=a:1"),
            ("INSECURE_SKIP_TLS_VERIFY=true --cacert=ca", "--cacert=ca"),
            ("CERT=c KEY=other --key=k", "--cert=c --key=k"),
            ("USER=u:p:q", "--user=u:p:q"),
            ("USER=u PASSWORD=p:q", "--user=u:p:q"),
            ("PASSWORD=p --user=u", "--user=u:p"),
            ("USER=a PASSWORD=b --user=u:p", "--user=u:p"),
        ] {
            assert_eq!(access(line).unwrap(), access(flags).unwrap(), "{line}");
        }
        let access =
            access("USER=u:p:q DIAL_TIMEOUT=7s COMMAND_TIMEOUT=1m INSECURE_SKIP_TLS_VERIFY=1")
                .unwrap();
        assert_eq!(access.user, Some(("u".into(), "p:q".into())));
        assert_eq!(access.timeouts.connect.as_secs(), 7);
        assert_eq!(access.timeouts.request.as_secs(), 60);
        assert!(access.tls.insecure_skip_verify);
    }

    #[test]
    fn a_certificate_leaves_the_scheme_of_an_address_to_the_member() {
        let access = access("--cacert=ca --from=a:1,http://b:2,unix:/c").unwrap();
        assert_eq!(access.endpoints, ["a:1", "http://b:2", "unix:/c"]);
    }

    #[test]
    fn incomplete_flags_are_rejected_at_once() {
        for (line, remedy) in [("--from=a", "host:port"), ("--password=p", "--user")] {
            let error = access(line).unwrap_err().to_string();
            assert!(error.contains(remedy), "{error}");
        }
        assert!(access("--from=a,b:1").is_ok());
    }

    #[test]
    fn an_invalid_variable_is_named() {
        for name in [
            "USER",
            "CERT",
            "ENDPOINTS",
            "DIAL_TIMEOUT",
            "INSECURE_TRANSPORT",
        ] {
            let error = access(&format!("{name}=,")).unwrap_err().to_string();
            assert!(error.contains(&format!("ETCDCTL_{name}")), "{error}");
        }
    }
}
