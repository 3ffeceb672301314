//! A client without a user sends each RPC large requests that are rejected, incomplete or left open. A member and a proxy
//! with 256 MiB survive that, and meanwhile serve the bursts of a user.

mod flood;
#[path = "../../../../../server/api/src/rpc/table.rs"]
mod table;

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use metastore_cluster_tests::client::retry;
use metastore_cluster_tests::memory_limit::MemoryLimit;
use metastore_harness::requests::{compaction, get, put};
use metastore_harness::{Clients, Cluster, Engine, Metrics, Port, Process, Spec, Target, connect};
use metastore_proto::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, AuthenticateRequest,
};
use tonic::Request;

use crate::memory::Memory;
use flood::{Ending, Flood, Format, Rpc};

const MEBIBYTES: u64 = 256;
const WAIT: Duration = Duration::from_secs(120);
/// The value of the largest put that the default of `--max-request-bytes` allows.
const MAX_VALUE_BYTES: usize = (3 << 19) - 64;

macro_rules! rpcs {
    ($($service:literal $field:ident {
        $($variant:ident $name:literal $kind:ident $handler:ident $(($inline:ident))? $permission:ident $on_learner:ident $effect:ident [$($path:literal),*];)*
    })*) => {
        const RPCS: &[Rpc] = &[$($(Rpc { service: $service, name: $name, json_paths: &[$($path),*] },)*)*];
    };
}

table::with_rpcs!(rpcs);

/// How much is sent.
struct Walk {
    /// The number of RPCs whose requests are open at the same time.
    rpcs_at_once: usize,
    /// The number of requests for each RPC and format.
    requests: [(Ending, usize); 3],
    /// The number of large puts in a burst of the user.
    burst: usize,
}

/// All RPCs together exceed the limit.
const QUICK: Walk = Walk {
    rpcs_at_once: RPCS.len(),
    requests: [
        (Ending::Rejected, 1),
        (Ending::LeftOpen, 1),
        (Ending::Incomplete, 4),
    ],
    burst: 40,
};

/// Each RPC alone exceeds the limit, in each format and with each ending that keeps its request open.
const FULL: Walk = Walk {
    rpcs_at_once: 1,
    requests: [
        (Ending::Rejected, 20),
        (Ending::LeftOpen, 200),
        (Ending::Incomplete, 200),
    ],
    burst: 20,
};

/// The user root on one connection.
struct User {
    clients: Clients,
    token: String,
}

impl User {
    async fn connect(url: &str) -> Result<Self> {
        let mut clients = Clients::new(connect(url).await?);
        let login = AuthenticateRequest {
            name: "root".to_owned(),
            password: "secret".to_owned(),
        };
        let token = clients.auth.authenticate(login).await?.into_inner().token;
        Ok(Self { clients, token })
    }

    fn request<T>(&self, message: T) -> Result<Request<T>> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("token", self.token.parse()?);
        Ok(request)
    }

    /// Sends `count` puts of the maximum size and as many small ones at once, without retries.
    async fn put_burst(&self, count: usize) -> Result<()> {
        let large = Bytes::from(vec![7; MAX_VALUE_BYTES]);
        let values = [large.clone(), large.slice(..100)].into_iter().cycle();
        let puts = values.take(2 * count).map(async |value| {
            let request = self.request(put("key", value))?;
            let response = self.clients.kv.clone().put(request).await?;
            anyhow::Ok(response.into_inner().header.unwrap_or_default().revision)
        });
        let revisions = try_join_all(puts).await?;

        let newest = revisions.into_iter().max().context("no put")?;
        let request = self.request(compaction(newest))?;
        self.clients.kv.clone().compact(request).await?;
        Ok(())
    }
}

async fn start_member(limit: &MemoryLimit) -> Result<Cluster> {
    let flags = ["--bcrypt-cost=4", "--auth-token-ttl=86400"];
    let spec = Spec::new(Target::MetaStore(Engine::RocksDb), 1).with_flags(flags);
    let mut cluster = Cluster::prepare(&spec)?;
    cluster.member(0).set_runner(limit.runner());
    cluster.member(0).start().await?;

    let mut auth = cluster.clients(0).await?.auth;
    let root = AuthUserAddRequest {
        name: "root".to_owned(),
        password: "secret".to_owned(),
        ..Default::default()
    };
    auth.user_add(root).await?;
    let grant = AuthUserGrantRoleRequest {
        user: "root".to_owned(),
        role: "root".to_owned(),
    };
    auth.user_grant_role(grant).await?;
    auth.auth_enable(AuthEnableRequest {}).await?;
    Ok(cluster)
}

async fn start_proxy(cluster: &Cluster, port: &Port, limit: &MemoryLimit) -> Result<Process> {
    let runner = limit.runner();
    let mut command = Command::new(&runner[0]);
    command
        .args(&runner[1..])
        .arg(cluster.target().binary()?)
        .args(["grpc-proxy", "start"])
        .arg(format!("--listen-addr=127.0.0.1:{}", port.number()))
        .arg(format!("--endpoints={}", cluster.members()[0].client_url()));
    let log = cluster.directory().join("proxy.log");
    let mut proxy = Process::spawn("gRPC proxy", &mut command, &log)?;
    proxy.wait_for_text("started gRPC proxy", WAIT).await?;
    Ok(proxy)
}

impl Walk {
    async fn run(&self, url: &str, formats: &[Format]) -> Result<()> {
        let user = User::connect(url).await?;
        let read = user.request(get("key"))?;
        user.clients.kv.clone().range(read).await?;
        for rpcs in RPCS.chunks(self.rpcs_at_once) {
            for format in formats {
                let step = tokio::time::timeout(10 * WAIT, self.step(url, rpcs, *format, &user));
                let result = step.await.context("no end").flatten();
                result.with_context(|| format!("{format:?}, from {:?}", rpcs[0]))?;
            }
        }
        Ok(())
    }

    /// Sends the requests of some RPCs, and closes their connections at the end.
    async fn step(&self, url: &str, rpcs: &[Rpc], format: Format, user: &User) -> Result<()> {
        let mut flood = Flood::connect(url, format).await?;
        let sending = async {
            for (ending, count) in self.requests {
                flood.send(rpcs, ending, count).await?;
            }
            anyhow::Ok(())
        };
        let (sent, served) = tokio::join!(sending, user.put_burst(self.burst));
        sent.and(served.context("a burst during the flood"))?;

        let new_user = async { User::connect(url).await?.put_burst(1).await };
        new_user.await.context("a new connection")?;
        let served = user.put_burst(self.burst).await;
        served.context("a burst while the requests are open")
    }

    async fn run_on_member(&self) -> Result<()> {
        let limit = MemoryLimit::new(MEBIBYTES)?;
        let mut cluster = start_member(&limit).await?;
        let url = cluster.members()[0].client_url().to_owned();
        let result = self.run(&url, &[Format::Grpc, Format::Json]).await;
        report("member", cluster.member(0).process()?, result)?;

        retry("the whole budget is free again", WAIT, async || {
            let metrics = Metrics::scrape(&url).await?;
            let reserved = metrics.value("metastore_request_reserved_bytes")?;
            ensure!(reserved == 0.0, "{reserved} bytes are reserved");
            Ok(())
        })
        .await
    }

    async fn run_on_proxy(&self) -> Result<()> {
        let member_limit = MemoryLimit::new(MEBIBYTES)?;
        let proxy_limit = MemoryLimit::new(MEBIBYTES)?;
        let mut cluster = start_member(&member_limit).await?;
        let port = Port::reserve()?;
        let mut proxy = start_proxy(&cluster, &port, &proxy_limit).await?;
        let result = self.run(&port.url(), &[Format::Grpc]).await;
        let result = report("proxy", &mut proxy, result);
        report("member behind it", cluster.member(0).process()?, result)
    }
}

/// Prints the peak memory of a process, or adds to the error of a walk that it has ended.
fn report(name: &str, process: &mut Process, result: Result<()>) -> Result<()> {
    ensure!(process.is_running(), "the {name} has ended: {result:?}");
    let peak = Memory::of_process(process).peak()? >> 20;
    eprintln!("soak: the {name} has needed {peak} MiB of {MEBIBYTES}");
    result
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_survives_the_requests_of_all_rpcs_together() -> Result<()> {
    QUICK.run_on_member().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proxy_survives_the_requests_of_all_rpcs_together() -> Result<()> {
    QUICK.run_on_proxy().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: make soak"]
async fn soak_a_member_survives_the_requests_of_each_rpc() -> Result<()> {
    FULL.run_on_member().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: make soak"]
async fn soak_a_proxy_survives_the_requests_of_each_rpc() -> Result<()> {
    FULL.run_on_proxy().await
}
