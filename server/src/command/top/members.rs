//! Makes the requests of `metastore top`. It asks all members for their usage at the same time, and
//! explains why a member does not report it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::bail;
use metastore_files::printable_line;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::etcdserverpb::{StatusRequest, StatusResponse};
use metastore_proto::metastorepb::usage_client::UsageClient;
use metastore_proto::metastorepb::{UsageRequest, UsageResponse};
use metastore_transport::remote::{self, ClusterAccess, ClusterClient, MAX_MESSAGE_BYTES, Token};
use parking_lot::Mutex;
use tonic::{Code, Status};

use super::report::{Report, Sample};

/// The minimum timeout of a request with `--depth`, for which the member reads its whole index.
const SCAN_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Members {
    members: Vec<Arc<Member>>,
    request: UsageRequest,
    /// The samples of the previous call, from which the rates are computed.
    previous: Vec<Sample>,
}

struct Member {
    client: ClusterClient,
    /// The token is reused, because each login costs the member a password hash.
    token: Mutex<Token>,
}

impl Members {
    /// Creates the clients, which connect on first use and again after a failure. The caller must
    /// be within a tokio runtime.
    pub(super) fn new(access: &ClusterAccess, request: UsageRequest) -> anyhow::Result<Self> {
        let member = |url: &String| {
            let mut access = access.clone();
            access.endpoints = vec![url.clone()];
            if request.depth > 0 {
                access.timeouts.request = access.timeouts.request.max(SCAN_TIMEOUT);
            }
            anyhow::Ok(Arc::new(Member {
                client: ClusterClient::new(access)?,
                token: Mutex::new(None),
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
    /// No member reports its usage. The error has a line for each member.
    pub(super) async fn sample(&mut self) -> anyhow::Result<Report> {
        let ask = |member: &Arc<Member>| tokio::spawn(member.clone().sample(self.request));
        let calls: Vec<_> = self.members.iter().map(ask).collect();

        let mut samples = Vec::new();
        let mut failures = Vec::new();
        for call in calls {
            match call.await? {
                Ok(sample) => samples.push(sample),
                Err(failure) => failures.push(printable_line(&failure).into_owned()),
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
        let usage = self.usage(request).await;
        let url = self.client.url();

        match usage {
            Ok(mut usage) => {
                // `group_quota` is the share of the store's quota that one group may use. It
                // applies only to the member's usual groups, and not to those that `--depth` forms.
                // 0 means none.
                if request.depth > 0 {
                    usage.group_quota = 0;
                }
                let time = Instant::now();
                let status = self.status().await;
                let status = status.map_err(|error| remote::explain(&error.context(url.clone())));
                Ok(Sample {
                    url,
                    time,
                    usage,
                    status,
                })
            }
            Err(error) => Err(explain(&error.context(url))),
        }
    }

    /// Requests the usage with the saved token. Logs in if there is none, or if the member rejects
    /// it.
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

    /// Requests the status, with the token that the member has just accepted for its usage.
    async fn status(&self) -> anyhow::Result<StatusResponse> {
        let token = self.token.lock().clone();
        let request = self.client.unary_request(&token, StatusRequest {});
        let mut client = MaintenanceClient::new(self.client.channel());
        Ok(client.status(request).await?.into_inner())
    }

    async fn call(&self, token: &Token, request: UsageRequest) -> Result<UsageResponse, Status> {
        let mut client =
            UsageClient::new(self.client.channel()).max_decoding_message_size(MAX_MESSAGE_BYTES);
        let request = self.client.unary_request(token, request);
        Ok(client.usage(request).await?.into_inner())
    }
}

fn explain(error: &anyhow::Error) -> String {
    if error.downcast_ref().map(Status::code) == Some(Code::Unimplemented) {
        return format!(
            "{error}: etcd, gRPC proxies and older versions of MetaStore do not report their usage: name a member, or run \
             `etcdctl snapshot save FILE`, then `metastore top --snapshot FILE`"
        );
    }
    remote::explain(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_says_what_to_do() {
        for (status, advice) in [
            (Status::unimplemented("unknown service"), "top --snapshot"),
            (Status::permission_denied("denied"), "the role root"),
        ] {
            let text = explain(&anyhow::Error::from(status).context("http://m1"));
            assert!(text.starts_with("http://m1: "), "{text}");
            assert!(text.contains(advice), "{text}");
        }
    }
}
