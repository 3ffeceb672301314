//! The proxy while members hang, or have no leader.

use std::time::Duration;

use anyhow::{Context, Result};
use metastore_conformance::build::{put, watch};
use metastore_conformance::errors::NO_LEADER;
use metastore_conformance::{Session, Setup, check_with, expect, fails};
use metastore_harness::Target;

use super::{NO_FLAGS, Proxy};

/// Repeats an attempt until it succeeds. Each has a timeout, as the requests of real clients do.
async fn retry<T, E>(what: &str, attempt: impl AsyncFn() -> Result<T, E>) -> Result<T> {
    let attempts = async {
        loop {
            if let Ok(Ok(value)) = tokio::time::timeout(Duration::from_secs(2), attempt()).await {
                return value;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let result = tokio::time::timeout(Duration::from_secs(60), attempts).await;
    result.with_context(|| format!("{what} should succeed"))
}

async fn write(session: &Session, key: &'static str) -> Result<()> {
    retry("a write", async || {
        session.put(put(key, "1")).await.map(drop)
    })
    .await
}

#[test]
fn a_frozen_member_is_avoided() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        let running = Proxy::start(t, NO_FLAGS).await?;
        let p = running.session(t).await?.unrecorded();
        let (mut stream, mut renewals) = (p.watch(), p.keep_alive());
        stream.created(watch("k")).await?;
        // On a busy machine, a grant can time out during an election.
        let grant = async || retry("a grant", async || p.lease_grant(600, 0).await).await;
        renewals.renew(grant().await?.id).await?;
        // The proxy has not renewed this lease, so it has to ask a member.
        let unrenewed = grant().await?.id;
        let healthy = t.at(1).await?.unrecorded();
        let target = t.cluster().await.target();
        t.cluster().await.member(0).pause()?;

        let started = Proxy::start(t, NO_FLAGS).await?;
        write(&started.session(t).await?.unrecorded(), "a").await?;
        write(&p, "a").await?;
        // The streams of etcd's proxy stay at the frozen member.
        if !matches!(target, Target::Etcd) {
            write(&healthy, "k").await?;
            stream.events(1).await?;
            expect("the TTL", renewals.renew(unrenewed).await?.ttl, 600)?;
        }
        t.cluster().await.member(0).resume()
    })
}

#[test]
fn only_streams_that_require_a_leader_end_without_a_quorum() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        let proxy = Proxy::start(t, NO_FLAGS).await?;
        // etcd's proxy never ends these streams, so the reference is a member of etcd.
        let target = t.cluster().await.target();
        let p = match target {
            Target::Etcd => t.at(2).await?.unrecorded(),
            _ => proxy.session(t).await?.unrecorded(),
        };
        let requires_leader = p.with_metadata(&[("hasleader", "true")]);
        let watch_with_leader = async || {
            let mut stream = requires_leader.watch();
            stream.created(watch("k")).await.map(|_| stream)
        };
        let mut required = watch_with_leader().await?;
        let mut patient = p.watch();
        patient.created(watch("k")).await?;
        p.lease_grant(600, 1).await?;
        let mut renewals = requires_leader.keep_alive();
        renewals.renew(1).await?;

        // The proxy also loses the member that it has used.
        t.cluster().await.kill_all_but(2)?;
        let ended = [
            required.wait_ended().await?,
            renewals.wait_ended().await?,
            requires_leader.watch().wait_ended().await?,
        ];
        for status in ended {
            fails::<()>(Err(status), NO_LEADER)?;
        }
        let mut created_meanwhile = p.watch();
        created_meanwhile.created(watch("k")).await?;

        t.cluster().await.member(0).start().await?;
        let mut required = retry("a watch", watch_with_leader).await?;
        write(&p, "k").await?;
        for stream in [&mut required, &mut patient, &mut created_meanwhile] {
            stream.events(1).await?;
        }
        Ok(())
    })
}
