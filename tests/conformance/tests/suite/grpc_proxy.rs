//! `grpc-proxy start`: the same calls through the proxies of etcd and MetaStore, each with members of the same binary.

mod failures;
mod limits;
mod registry;
mod tls;
mod watch;

use std::ffi::OsStr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{
    IntoOp, PutExt, RangeExt, all, compare, delete, delete_range, get, physical_compaction, put,
    txn,
};
use metastore_conformance::{Session, Setup, check_with, expect};
use metastore_harness::{Port, Process, connect, get as read_page, request as request_page};
use metastore_proto::etcdserverpb::StatusRequest;
use metastore_proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use metastore_proto::etcdserverpb::kv_client::KvClient;
use metastore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use metastore_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::Status;
use tonic::codec::CompressionEncoding::Gzip;

const START: Duration = Duration::from_secs(60);
const NO_FLAGS: &[&str] = &[];

struct Proxy {
    process: Process,
    port: Port,
}

impl Proxy {
    /// Starts the proxy of the target in front of all members.
    async fn start(t: &Session, flags: &[impl AsRef<OsStr>]) -> Result<Self> {
        let port = Port::reserve()?;
        let address = format!("127.0.0.1:{}", port.number());
        let cluster = t.cluster().await;
        let members = cluster.members().iter();
        let endpoints: Vec<_> = members.map(|member| member.client_url()).collect();
        let mut command = Command::new(cluster.target().binary()?);
        command
            .args(["grpc-proxy", "start"])
            .arg(format!("--listen-addr={address}"))
            .arg(format!("--advertise-client-url={address}"))
            .arg(format!("--endpoints={}", endpoints.join(",")))
            .args(flags);
        let log = cluster
            .directory()
            .join(format!("proxy-{}.log", port.number()));
        let mut process = Process::spawn("gRPC proxy", &mut command, &log)?;
        let ready = process.wait_for_text("started gRPC proxy", START);
        ready.await?;
        Ok(Self { process, port })
    }

    fn url(&self) -> String {
        self.port.url()
    }

    /// Returns a client of the proxy.
    async fn session(&self, t: &Session) -> Result<Session> {
        Ok(t.over(connect(&self.url()).await?))
    }
}

/// Records the text of an error. The code of etcd's proxy is always `Unknown`.
fn record_error<R>(t: &Session, request_name: &str, response: Result<R, Status>) -> Result<()> {
    let Err(status) = response else {
        anyhow::bail!("{request_name} should fail");
    };
    t.record(request_name, status.message());
    Ok(())
}

#[test]
fn the_proxy_forwards_all_kinds_of_requests() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let proxy = Proxy::start(t, NO_FLAGS).await?;
        let p = proxy.session(t).await?;
        p.put(put("a", "1")).await?;
        let with_previous = put("a", "2").with_prev_kv();
        p.put(with_previous).await?;
        p.put(put("b", "1")).await?;
        p.range(all()).await?;
        p.range(get("a")).await?;
        let is_second_version = compare("a", CompareResult::Equal, TargetUnion::Version(2));
        let branch = [put("c", "1").op(), get("a").op(), delete("b").op()];
        p.txn(txn([is_second_version], branch, [])).await?;
        p.delete(delete_range("a", "b")).await?;
        p.range(all()).await?;
        p.compact(physical_compaction(4)).await?;
        p.lease_grant(600, 0x7a1).await?;
        let leased = put("leased", "1").with_lease(0x7a1);
        p.put(leased).await?;
        p.lease_time_to_live(0x7a1, true).await?;
        p.leases().await?;
        let lock = LockRequest {
            name: "lock".into(),
            lease: 0x7a1,
        };
        let locked: LockResponse = p.call("v3lockpb.Lock/Lock", &lock).await?;
        let unlock = UnlockRequest { key: locked.key };
        let _: UnlockResponse = p.call("v3lockpb.Lock/Unlock", &unlock).await?;
        p.lease_revoke(0x7a1).await?;
        p.range(all()).await?;

        let unrecorded = p.unrecorded();
        record_error(t, "an empty key", unrecorded.range(get("")).await)?;
        record_error(t, "an empty key to put", unrecorded.put(put("", "1")).await)?;
        let compacted_read = get("a").with_revision(2);
        record_error(
            t,
            "a compacted revision",
            unrecorded.range(compacted_read).await,
        )?;
        record_error(t, "an unknown lease", unrecorded.lease_revoke(5).await)
    })
}

#[test]
fn requests_may_be_compressed() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let proxy = Proxy::start(t, NO_FLAGS).await?;
        let channel = connect(&proxy.url()).await?;
        let mut kv = KvClient::new(channel.clone())
            .send_compressed(Gzip)
            .accept_compressed(Gzip);
        for length in [0, 10, 100_000] {
            kv.put(put("a", vec![b'v'; length])).await?;
            let response = kv.range(get("a")).await?.into_inner();
            expect("the value's length", response.kvs[0].value.len(), length)?;
        }
        let oversized = kv.put(put("a", vec![b'v'; 20 << 20])).await;
        let rejection = oversized.err().context("20 MiB are too much")?;
        t.record("a compressed message above the limit", rejection.message());
        // This service is not decoded by the proxy.
        let mut maintenance = MaintenanceClient::new(channel)
            .send_compressed(Gzip)
            .accept_compressed(Gzip);
        maintenance.status(StatusRequest::default()).await?;
        Ok(())
    })
}

#[test]
fn serializable_reads_are_cached_until_a_write_through_the_proxy() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let proxy = Proxy::start(t, NO_FLAGS).await?;
        let p = proxy.session(t).await?;
        p.put(put("a", "1")).await?;
        p.range(get("a").with_serializable()).await?;
        // This write does not pass the proxy.
        t.put(put("a", "2")).await?;
        p.range(get("a").with_serializable()).await?;
        p.range(get("a")).await?;
        p.range(get("a").with_serializable()).await?;
        p.put(put("a", "3")).await?;
        p.range(get("a").with_serializable()).await?;
        let page = read_page(&proxy.url(), "/proxy/metrics").await?.body;
        let cache = page
            .lines()
            .filter(|line| line.starts_with("etcd_grpc_proxy_cache"));
        t.record("metrics", cache.collect::<Vec<_>>().join("\n"));
        Ok(())
    })
}

#[test]
fn a_namespace_is_invisible_to_clients() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        // The last value of a repeated flag counts.
        let proxy = Proxy::start(t, &["--namespace=other/", "--namespace=app/"]).await?;
        let p = proxy.session(t).await?;
        t.put(put("a", "outside")).await?;
        t.put(put("app0", "outside")).await?;
        p.put(put("a", "1")).await?;
        p.put(put("b", "1")).await?;
        t.range(all()).await?;
        p.range(all()).await?;
        p.range(get("a")).await?;
        let exists = compare("a", CompareResult::Equal, TargetUnion::Version(1));
        let branch = [put("a", "2").op(), get("b").op()];
        p.txn(txn([exists], branch, [get("a").op()])).await?;
        p.lease_grant(600, 0x7a1).await?;
        for (session, key) in [(&p, "leased"), (t, "leased outside")] {
            let leased = put(key, "1").with_lease(0x7a1);
            session.put(leased).await?;
        }
        p.lease_time_to_live(0x7a1, true).await?;
        p.delete(delete_range("\0", "\0")).await?;
        t.range(all()).await?;
        record_error(t, "an empty key", p.unrecorded().put(put("", "1")).await)
    })
}

#[test]
fn the_pages_are_those_of_etcd() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let proxy = Proxy::start(t, NO_FLAGS).await?;
        for path in ["/health", "/proxy/health", "/", "/other"] {
            let response = read_page(&proxy.url(), path).await?;
            t.record(path, format!("{response:?}"));
        }
        let response = request_page(&proxy.url(), "/health", "POST", "").await?;
        t.record("POST /health", format!("{response:?}"));
        let page = read_page(&proxy.url(), "/metrics").await?;
        ensure!(
            page.body.contains("\netcd_server_has_leader 1\n"),
            "{page:?}"
        );
        let page = read_page(&proxy.url(), "/proxy/metrics").await?.body;
        let names = page
            .lines()
            .filter(|line| line.starts_with("# TYPE etcd_grpc_proxy_"));
        t.record("/proxy/metrics", names.collect::<Vec<_>>().join("\n"));
        t.cluster().await.member(0).kill()?;
        let response = read_page(&proxy.url(), "/health").await?;
        expect("status without members", response.status, 503)
    })
}

#[test]
fn a_client_that_cancels_many_calls_stays_connected() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let proxy = Proxy::start(t, NO_FLAGS).await?;
        crate::demanding_clients::cancel_many_calls(&proxy.url()).await
    })
}
