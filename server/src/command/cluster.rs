//! The flags that select the source cluster and the connection to it, and etcdctl's variables for those that are absent.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use metastore_transport::remote::{ClientTimeouts, ClusterAccess};
use metastore_transport::tls::TlsOptions;
use metastore_transport::url::reject_passwords;

use crate::flag::number::parse_bool;

/// A running cluster of etcd or MetaStore.
#[derive(Args)]
pub(super) struct ClusterArgs {
    /// Client URLs of its members, separated by commas. By default ETCDCTL_ENDPOINTS.
    #[arg(long, value_delimiter = ',')]
    from: Vec<String>,
    /// File with the trusted CA certificates, for https. By default ETCDCTL_CACERT.
    #[arg(long)]
    cacert: Option<PathBuf>,
    /// File with the client certificate. By default ETCDCTL_CERT.
    #[arg(long)]
    cert: Option<PathBuf>,
    /// File with the key of this certificate. By default ETCDCTL_KEY.
    #[arg(long)]
    key: Option<PathBuf>,
    /// `name:password` of a user with the role root, if authentication is enabled. By default ETCDCTL_USER and
    /// ETCDCTL_PASSWORD. Prefer a variable, because other users can see the command line.
    #[arg(long, env = "METASTORE_SOURCE_USER", hide_env_values = true)]
    user: Option<String>,
}

impl ClusterArgs {
    pub(super) fn access(&self) -> anyhow::Result<ClusterAccess> {
        self.access_or("")
    }

    pub(super) fn access_or(&self, default_endpoint: &str) -> anyhow::Result<ClusterAccess> {
        self.resolve(
            default_endpoint,
            &Variables(&|name| std::env::var(name).ok()),
        )
    }

    fn resolve(
        &self,
        default_endpoint: &str,
        variables: &Variables<'_>,
    ) -> anyhow::Result<ClusterAccess> {
        let inherited = variables.tls()?;
        let wants_tls = variables.bool("ETCDCTL_INSECURE_TRANSPORT")? == Some(false);
        let tls = TlsOptions {
            cert_file: self.cert.clone().or(inherited.cert_file),
            key_file: self.key.clone().or(inherited.key_file),
            trusted_ca_file: self.cacert.clone().or(inherited.trusted_ca_file),
            insecure_skip_verify: inherited.insecure_skip_verify && self.cacert.is_none(),
            ..TlsOptions::default()
        };
        ensure!(
            tls.cert_file.is_some() == tls.key_file.is_some(),
            "a client certificate needs both --cert and --key, or ETCDCTL_CERT and ETCDCTL_KEY"
        );
        let endpoints = if self.from.is_empty() {
            let list = variables.text("ETCDCTL_ENDPOINTS");
            let is_secure = wants_tls || tls != TlsOptions::default();
            urls(list.as_deref().unwrap_or(default_endpoint), is_secure)?
        } else {
            // Scripts rely on what `--from` means, whatever they have set for etcdctl.
            urls(&self.from.join(","), false)?
        };
        ensure!(
            !endpoints.is_empty(),
            "no endpoint: use --from, or set ETCDCTL_ENDPOINTS"
        );
        let defaults = ClientTimeouts::default();
        Ok(ClusterAccess {
            endpoints,
            tls,
            timeouts: ClientTimeouts {
                connect: variables.timeout("ETCDCTL_DIAL_TIMEOUT", defaults.connect)?,
                request: variables.timeout("ETCDCTL_COMMAND_TIMEOUT", defaults.request)?,
                ..defaults
            },
            user: self.credentials(variables)?,
        })
    }

    fn credentials(&self, variables: &Variables<'_>) -> anyhow::Result<Option<(String, String)>> {
        let own = self.user.clone().filter(|user| !user.is_empty());
        let is_complete = own.as_ref().is_some_and(|user| user.contains(':'));
        let Some(user) = own.or_else(|| variables.text("ETCDCTL_USER")) else {
            return Ok(None);
        };
        if !is_complete && let Some(password) = variables.text("ETCDCTL_PASSWORD") {
            return Ok(Some((user, password)));
        }
        let (name, password) = user.split_once(':').context(
            "the user has no password: write name:password in --user or ETCDCTL_USER, or set ETCDCTL_PASSWORD",
        )?;
        Ok(Some((name.to_owned(), password.to_owned())))
    }
}

fn urls(list: &str, is_secure: bool) -> anyhow::Result<Vec<String>> {
    reject_passwords(list).map_err(|error| anyhow!("{error}; use --user or ETCDCTL_USER"))?;
    let with_scheme = |url: &str| match url {
        _ if url.contains("://") => url.to_owned(),
        _ if is_secure => format!("https://{url}"),
        _ => format!("http://{url}"),
    };
    let urls = list.split(',').map(str::trim).filter(|url| !url.is_empty());
    Ok(urls.map(with_scheme).collect())
}

/// The environment. As in etcdctl, an empty variable counts as unset.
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

    fn timeout(&self, name: &str, default: Duration) -> anyhow::Result<Duration> {
        let Some(text) = self.text(name) else {
            return Ok(default);
        };
        let timeout = super::values::timeout(text.trim())
            .with_context(|| format!("{name} must be a duration such as 30s"))?;
        Ok(timeout.positive().unwrap_or(default))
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
        arguments.resolve("default:1", &Variables(&variable))
    }

    #[test]
    fn the_variables_of_etcdctl_stand_for_absent_flags() {
        for (line, flags) in [
            ("USER= CACERT= PASSWORD=p", "--from=http://default:1"),
            ("--cacert=ca", "--cacert=ca --from=https://default:1"),
            ("--cacert=ca --from=a:1", "--cacert=ca --from=http://a:1"),
            (
                "ENDPOINTS=a:1,http://b:2 CACERT=ca",
                "--cacert=ca --from=https://a:1,http://b:2",
            ),
            ("ENDPOINTS=a:1 --from=b:2", "--from=http://b:2"),
            ("INSECURE_TRANSPORT=false", "--from=https://default:1"),
            ("CACERT=ca --from=a:1", "--cacert=ca --from=http://a:1"),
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
