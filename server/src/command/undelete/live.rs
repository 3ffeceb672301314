//! The requests of `metastore undelete` to the live cluster. They look for signs of Kubernetes,
//! check whether a key exists, and create it if it does not.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use metastore_backup::reject_proxy;
use metastore_past::is_of_kubernetes;
use metastore_proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use metastore_proto::mvccpb::KeyValue;
use metastore_proto::requests::{IntoOp, all, compare, get, put, txn};
use metastore_transport::remote::{
    ClusterAccess, ClusterClient, MAX_MESSAGE_BYTES, Token, connect_error,
};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::command::progress::ProgressPrinter;

/// A token is reused for this long, because each login makes a member hash the password. The time
/// is well below the five minutes after which a token expires by default.
const MAX_TOKEN_AGE: Duration = Duration::from_secs(20);
/// The number of keys that one request reads. etcd counts all remaining keys of the range for each
/// request, so small pages are expensive.
const KEYS_PER_PAGE: i64 = 10_000;

pub(super) struct LiveCluster {
    client: ClusterClient,
    token: Token,
    /// The time of the last login.
    authenticated: Option<Instant>,
    /// The header of the first response, which has the ID and the revision of the cluster.
    header: ResponseHeader,
}

impl LiveCluster {
    /// Connects to the first member that answers a linearizable read.
    pub(super) async fn connect(access: ClusterAccess) -> anyhow::Result<Self> {
        let endpoints = access.endpoints.clone();
        let mut cluster = Self {
            client: ClusterClient::new(access)?,
            token: None,
            authenticated: None,
            header: ResponseHeader::default(),
        };

        let mut failures = Vec::new();
        for endpoint in endpoints {
            match cluster.probe().await {
                Ok(()) => return Ok(cluster),
                Err(error) => failures.push(error.context(endpoint)),
            }
            cluster.client.use_next_endpoint();
            cluster.authenticated = None;
        }

        // The error of a member that has responded is preferred, because it says more than a closed
        // port, for example that the member has no leader.
        let failure = failures
            .into_iter()
            .min_by_key(|error| connect_error(error).is_some());
        Err(failure.context("no endpoint")?)
    }

    /// Logs in, and saves the header of a linearizable read. Fails if that read fails, or if the
    /// current endpoint is a gRPC proxy, which may show other keys than the members have.
    async fn probe(&mut self) -> anyhow::Result<()> {
        self.renew_token().await?;
        self.header = self.read_keys(get("\0")).await?.header.unwrap_or_default();
        reject_proxy(&self.client).await
    }

    /// Returns a line that names the cluster, and a warning if it cannot be the cluster that had
    /// the past revision.
    pub(super) fn describe(&self, past_revision: i64) -> String {
        let url = self.client.url();
        let ResponseHeader {
            cluster_id,
            revision,
            ..
        } = self.header;
        let mut text =
            format!("the live cluster is {cluster_id:x} at {url}, with revision {revision}");

        if revision < past_revision {
            text += &format!(
                "\nwarning: the past has the higher revision {past_revision}, so this is another \
                 cluster, or one that was restored or has lost data"
            );
        }
        text
    }

    /// Logs in, unless the last login is recent.
    pub(super) async fn renew_token(&mut self) -> anyhow::Result<()> {
        if self
            .authenticated
            .is_none_or(|at| at.elapsed() > MAX_TOKEN_AGE)
        {
            self.token = self.client.authenticate().await?;
            self.authenticated = Some(Instant::now());
        }
        Ok(())
    }

    /// Returns a key that shows that Kubernetes uses the cluster, if there is one. It reads the
    /// names of all keys, because an API server can have any `--etcd-prefix`.
    pub(super) async fn find_key_of_kubernetes(
        &mut self,
        progress: &ProgressPrinter,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        let mut request = RangeRequest {
            limit: KEYS_PER_PAGE,
            ..all()
        };
        loop {
            self.renew_token().await?;
            let page = self.read_keys(request.clone()).await;
            let page = page.context("read all keys, to check that Kubernetes has none")?;
            // The values are not read, so only the name of a key can reveal Kubernetes.
            if let Some(found) = page.kvs.iter().find(|it| is_of_kubernetes(&it.key, &[])) {
                return Ok(Some(found.key.to_vec()));
            }

            let last = match page.kvs.last() {
                Some(last) if page.more => last,
                _ => return Ok(None),
            };
            // The next page begins directly after the last key.
            request.key = [&last.key[..], b"\0"].concat().into();
            let flow = progress.report(|| format!("{} live keys are left to check", page.count));
            ensure!(flow.is_continue(), "interrupted");
        }
    }

    /// Returns the revision that has created a key in the live cluster, or `None` if the key does
    /// not exist there.
    pub(super) async fn create_revision(&self, past: &KeyValue) -> anyhow::Result<Option<i64>> {
        let found = self.read_keys(get(past.key.clone())).await?;
        Ok(found.kvs.first().map(|live| live.create_revision))
    }

    /// Puts a key with its past value, unless it exists. Returns whether the key was created.
    pub(super) async fn create_if_absent(&self, past: &KeyValue) -> anyhow::Result<bool> {
        let key = || past.key.clone();
        let is_absent = compare(key(), CompareResult::Equal, TargetUnion::CreateRevision(0));
        let request = txn([is_absent], [put(key(), past.value.clone()).op()], []);
        let request = self.client.unary_request(&self.token, request);
        Ok(self.kv().txn(request).await?.into_inner().succeeded)
    }

    async fn read_keys(&self, mut request: RangeRequest) -> anyhow::Result<RangeResponse> {
        request.keys_only = true;
        let request = self.client.unary_request(&self.token, request);
        Ok(self.kv().range(request).await?.into_inner())
    }

    fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.client.channel()).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }
}

/// Returns whether the cluster has rejected a request because of its key or its size, and so may
/// still accept other keys.
pub(super) fn is_about_key(error: &anyhow::Error) -> bool {
    error
        .downcast_ref()
        .is_some_and(|status: &Status| match status.code() {
            Code::InvalidArgument | Code::PermissionDenied | Code::OutOfRange => true,
            // The store uses this code for its quota, which affects all keys. gRPC uses it for a
            // message that is too large.
            Code::ResourceExhausted => !status.message().starts_with("etcdserver:"),
            _ => false,
        })
}
