//! Asks all members for their usage at the same time, and explains why one gives none.

use std::error::Error as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::bail;
use metastore_proto::metastorepb::usage_client::UsageClient;
use metastore_proto::metastorepb::{UsageRequest, UsageResponse};
use metastore_proto::printable_key;
use metastore_transport::remote::{ClusterAccess, ClusterClient, MAX_MESSAGE_BYTES, Token};
use parking_lot::Mutex;
use tonic::{Code, Status};

use super::report::{Report, Sample};

/// Timeout of a request for which the member reads its whole index.
const SCAN_TIMEOUT: Duration = Duration::from_secs(60);
/// The response to a client without a user, if authentication is enabled.
const NO_USER: &str = "etcdserver: user name is empty";

pub(super) struct Members {
    members: Vec<Arc<Member>>,
    request: UsageRequest,
    previous: Vec<Sample>,
}

struct Member {
    url: String,
    client: ClusterClient,
    /// The token is reused, because each login costs the member a password hash.
    token: Mutex<Token>,
    has_unused_certificates: bool,
}

impl Members {
    /// Creates the clients, which connect on first use and again after a failure. To be called within a runtime.
    pub(super) fn new(access: &ClusterAccess, request: UsageRequest) -> anyhow::Result<Self> {
        let has_certificates =
            access.tls.trusted_ca_file.is_some() || access.tls.cert_file.is_some();
        let member = |url: &String| {
            let mut access = access.clone();
            access.endpoints = vec![url.clone()];
            if request.depth > 0 {
                access.timeouts.request = access.timeouts.request.max(SCAN_TIMEOUT);
            }
            anyhow::Ok(Arc::new(Member {
                url: url.clone(),
                client: ClusterClient::new(access)?,
                token: Mutex::new(None),
                has_unused_certificates: has_certificates && url.starts_with("http:"),
            }))
        };
        let members = access.endpoints.iter().map(member);
        Ok(Self {
            members: members.collect::<Result<_, _>>()?,
            request,
            previous: Vec::new(),
        })
    }

    /// Returns a report, with the rates since the previous call.
    ///
    /// # Errors
    /// No member gives its usage. The error has a line for each.
    pub(super) async fn sample(&mut self) -> anyhow::Result<Report> {
        let ask = |member: &Arc<Member>| tokio::spawn(member.clone().sample(self.request));
        let calls: Vec<_> = self.members.iter().map(ask).collect();
        let (mut samples, mut failures) = (Vec::new(), Vec::new());
        for call in calls {
            match call.await? {
                Ok(sample) => samples.push(sample),
                Err(failure) => failures.push(printable_key(failure.as_bytes())),
            }
        }
        let previous = std::mem::replace(&mut self.previous, samples);
        let Some(mut report) = Report::of_members(&self.previous, &previous) else {
            bail!("{}", failures.join("\n"));
        };
        report.notes.extend(failures);
        Ok(report)
    }
}

impl Member {
    async fn sample(self: Arc<Self>, request: UsageRequest) -> Result<Sample, String> {
        let url = self.url.clone();
        match self.usage(request).await {
            Ok(mut usage) => {
                // The share applies only to the groups that the member maintains.
                if request.depth > 0 {
                    usage.group_quota = 0;
                }
                let time = Instant::now();
                Ok(Sample { url, time, usage })
            }
            Err(error) if self.has_unused_certificates => Err(format!(
                "{url}: {}; for TLS the URL must start with https://",
                explain(&error)
            )),
            Err(error) => Err(format!("{url}: {}", explain(&error))),
        }
    }

    async fn usage(&self, request: UsageRequest) -> anyhow::Result<UsageResponse> {
        let saved = self.token.lock().clone();
        if saved.is_some() {
            match self.call(&saved, request).await {
                // The token has expired, or users or roles have changed.
                Err(status)
                    if matches!(status.code(), Code::Unauthenticated | Code::InvalidArgument) => {}
                result => return Ok(result?),
            }
        }
        let token = self.client.authenticate().await?;
        self.token.lock().clone_from(&token);
        Ok(self.call(&token, request).await?)
    }

    async fn call(&self, token: &Token, request: UsageRequest) -> Result<UsageResponse, Status> {
        let mut client =
            UsageClient::new(self.client.channel()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let request = self.client.unary_request(token, request);
        Ok(client.usage(request).await?.into_inner())
    }
}

fn explain(error: &anyhow::Error) -> String {
    let Some(status) = error.downcast_ref::<Status>() else {
        return format!("{error:#}");
    };
    let message = status.message();
    if status.code() == Code::Unimplemented {
        "etcd, gRPC proxies and older versions of MetaStore do not report their usage: name a member, or run `etcdctl snapshot save FILE`, then \
         `metastore top --snapshot FILE`"
            .to_owned()
    } else if status.code() == Code::PermissionDenied || message == NO_USER {
        format!(
            "{message}: only the role root sees the usage; set ETCDCTL_USER=name:password, or use --cert and --key"
        )
    } else if status.source().is_some() {
        error.root_cause().to_string()
    } else {
        message.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_says_what_to_do() {
        for (status, advice) in [
            (Status::unimplemented("unknown service"), "top --snapshot"),
            (Status::permission_denied("denied"), "the role root"),
            (Status::invalid_argument(NO_USER), "the role root"),
        ] {
            let text = explain(&status.into());
            assert!(text.contains(advice), "{text}");
        }
    }
}
