//! Membership changes: adding, removing, promoting and moving members.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use metastore_conformance::build::{RangeExt, get, put};
use metastore_conformance::errors::{
    BAD_TRANSFEREE, INVALID_URLS, MEMBER_NOT_FOUND, NOT_FOR_LEARNER, PEER_URLS_EXIST,
    TOO_MANY_LEARNERS, UNHEALTHY,
};
use metastore_conformance::{Session, Setup, check_with, expect, fails};
use metastore_harness::{Exit, Metrics, eventually, retry};
use metastore_proto::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberListRequest, MemberPromoteRequest,
    MemberPromoteResponse, MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest,
    MemberUpdateResponse, MoveLeaderRequest, MoveLeaderResponse,
};
use prost::Message;
use tonic::{Code, Status};

use crate::auth::matrix;
use crate::metrics::page::Page;

const NOT_ENOUGH: &str = "etcdserver: re-configuration failed due to not enough started members";

/// etcd rejects changes of the members until the existing ones have been connected for this time (`HealthInterval`).
const HEALTH_INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(60);

async fn add(t: &Session, url: &str, is_learner: bool) -> Result<MemberAddResponse, Status> {
    let request = MemberAddRequest {
        peer_urls: vec![url.to_owned()],
        is_learner,
    };
    t.call("etcdserverpb.Cluster/MemberAdd", &request).await
}

async fn remove(t: &Session, id: u64) -> Result<MemberRemoveResponse, Status> {
    let request = MemberRemoveRequest { id };
    t.call("etcdserverpb.Cluster/MemberRemove", &request).await
}

async fn promote(t: &Session, id: u64) -> Result<MemberPromoteResponse, Status> {
    let request = MemberPromoteRequest { id };
    t.call("etcdserverpb.Cluster/MemberPromote", &request).await
}

async fn update(t: &Session, id: u64, url: &str) -> Result<MemberUpdateResponse, Status> {
    let request = MemberUpdateRequest {
        id,
        peer_urls: vec![url.to_owned()],
    };
    t.call("etcdserverpb.Cluster/MemberUpdate", &request).await
}

async fn move_leader(t: &Session, target_id: u64) -> Result<MoveLeaderResponse, Status> {
    let request = MoveLeaderRequest { target_id };
    t.call("etcdserverpb.Maintenance/MoveLeader", &request)
        .await
}

/// Records members without their ids, which depend on the time at which they were added.
fn record_members(t: &Session, description: &str, members: &[Member]) {
    let mut formatted: Vec<String> = members
        .iter()
        .map(|member| {
            let has_started = !member.name.is_empty();
            format!(
                "{} started={has_started} learner={}",
                member.peer_urls.len(),
                member.is_learner
            )
        })
        .collect();
    formatted.sort();
    t.record(description, formatted.join("; "));
}

async fn member_ids(t: &Session) -> Vec<u64> {
    let cluster = t.cluster().await;
    cluster.members().iter().map(|member| member.id()).collect()
}

/// Adds a member to the cluster and starts it. Returns its index and id.
async fn add_and_start(t: &Session, peers: &[usize], is_learner: bool) -> Result<(usize, u64)> {
    let unrecorded = t.unrecorded();
    let index = t.cluster().await.prepare_member()?;
    t.cluster().await.set_initial_cluster(index, peers);
    let url = t.cluster().await.members()[index].peer_url().to_owned();
    let response = retry_until_healthy(async || add(&unrecorded, &url, is_learner).await).await?;
    record_members(t, "members after MemberAdd", &response.members);
    let id = response.member.context("the new member")?.id;
    wait_until_listed(t, peers, id).await?;
    let mut cluster = t.cluster().await;
    cluster.member(index).set_id(id);
    cluster.member(index).start().await?;
    Ok((index, id))
}

/// Waits until all `peers` list a new member. A new etcd exits if the first peer that it asks does not know it.
async fn wait_until_listed(t: &Session, peers: &[usize], id: u64) -> Result<()> {
    for peer in peers {
        let peer = t.at(*peer).await?.unrecorded();
        eventually("all peers should list the new member", async || {
            let listed = peer.member_list(MemberListRequest::default()).await?;
            Ok(listed.members.iter().any(|member| member.id == id))
        })
        .await?;
    }
    Ok(())
}

/// Repeats a request until the members have been connected for long enough.
async fn retry_until_healthy<T>(mut request: impl AsyncFnMut() -> Result<T, Status>) -> Result<T> {
    let start = Instant::now();
    loop {
        match request().await {
            Err(status) if status.code() == Code::Unavailable => {}
            response => return Ok(response?),
        }
        ensure!(start.elapsed() < TIMEOUT, "never healthy");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[test]
fn invalid_member_changes_are_rejected() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        // The requests contain ids and ports.
        let t = t.unrecorded();
        let (local_id, url) = {
            let cluster = t.cluster().await;
            let member = &cluster.members()[0];
            (member.id(), member.peer_url().to_owned())
        };
        fails(add(&t, "nothing", false).await, INVALID_URLS)?;
        fails(add(&t, "http://127.0.0.1", false).await, INVALID_URLS)?;
        fails(add(&t, &url, false).await, PEER_URLS_EXIST)?;
        fails(remove(&t, 7).await, MEMBER_NOT_FOUND)?;
        fails(remove(&t, local_id).await, (Code::Unknown, NOT_ENOUGH))?;
        fails(promote(&t, 7).await, MEMBER_NOT_FOUND)?;
        fails(
            promote(&t, local_id).await,
            (
                Code::FailedPrecondition,
                "etcdserver: can only promote a learner member",
            ),
        )?;
        fails(update(&t, 7, "http://a:1").await, MEMBER_NOT_FOUND)?;
        fails(move_leader(&t, 7).await, BAD_TRANSFEREE)?;
        move_leader(&t, local_id).await?;
        Ok(())
    })
}

#[test]
fn a_cluster_grows_from_one_to_three_members_and_shrinks_again() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.put(put("a", "1")).await?;
        let (second, second_id) = add_and_start(t, &[0], false).await?;
        let (third, third_id) = add_and_start(t, &[0, second], false).await?;
        let list = MemberListRequest { linearizable: true };
        let members = t.unrecorded().member_list(list).await?.members;
        record_members(t, "members", &members);
        let session_of_third = t.at(third).await?.unrecorded();
        expect("read", session_of_third.range(get("a")).await?.count, 1)?;
        for (index, id) in [(third, third_id), (second, second_id)] {
            let unrecorded = t.unrecorded();
            let response = retry_until_healthy(async || remove(&unrecorded, id).await).await?;
            record_members(t, "members after MemberRemove", &response.members);
            let mut cluster = t.cluster().await;
            let process = cluster.member(index).process()?;
            let exit = process.wait(TIMEOUT).await?;
            expect("the end of a removed member", exit, Exit::Code(0))?;
        }
        t.put(put("a", "2")).await?;
        Ok(())
    })
}

#[test]
fn a_learner_serves_serializable_reads_and_is_promoted() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.put(put("a", "1")).await?;
        let unrecorded = t.unrecorded();
        // A member that was never started is not ready.
        let unstarted = add(&unrecorded, "http://127.0.0.1:9", true).await?;
        let unstarted = unstarted.member.context("the new member")?.id;
        fails(
            promote(&unrecorded, unstarted).await,
            (
                Code::FailedPrecondition,
                "etcdserver: can only promote a learner member which is in sync with leader",
            ),
        )?;
        let second = add(&unrecorded, "http://127.0.0.1:10", true).await;
        fails(second, TOO_MANY_LEARNERS)?;
        remove(&unrecorded, unstarted).await?;
        let (index, id) = add_and_start(t, &[0], true).await?;
        fails(move_leader(&unrecorded, id).await, BAD_TRANSFEREE)?;
        let learner = t.at(index).await?;
        let serializable = get("a").with_serializable();
        let read = learner.unrecorded().range(serializable).await?;
        expect("a serializable read", read.count, 1)?;
        fails(learner.range(get("a")).await, NOT_FOR_LEARNER)?;
        fails(learner.put(put("a", "2")).await, NOT_FOR_LEARNER)?;
        fails(learner.leases().await, NOT_FOR_LEARNER)?;
        expect(
            "learner",
            learner.unrecorded().status().await?.is_learner,
            true,
        )?;
        let response = retry_until_healthy(async || promote(&unrecorded, id).await).await?;
        record_members(t, "members after MemberPromote", &response.members);
        // The learner applies its promotion a little later than the leader.
        let is_voter = async || Ok(!learner.unrecorded().status().await?.is_learner);
        eventually("still a learner", is_voter).await?;
        learner.unrecorded().put(put("a", "3")).await?;
        Ok(())
    })
}

#[test]
fn a_learner_accepts_the_same_methods_as_in_etcd() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        t.put(put("key", "1")).await?;
        let (index, _) = add_and_start(t, &[0], true).await?;
        let learner = t.at(index).await?.unrecorded();
        let serializable = get("key").with_serializable();
        let other_requests = [
            (
                "KV/Range@serializable",
                "etcdserverpb.KV/Range",
                serializable.encode_to_vec(),
            ),
            ("health", "grpc.health.v1.Health/Check", Vec::new()),
        ];
        let other_requests =
            other_requests.map(|(name, method, body)| (name, method.to_owned(), body.into()));
        for (name, method, request) in matrix::requests().chain(other_requests) {
            let response = match learner.call_any(&method, request).await {
                Ok(_) => "answered".to_owned(),
                Err(status) => format!("{:?}: {}", status.code(), status.message()),
            };
            if name == "Maintenance/Defragment" {
                // etcd's learner rejects it, although its file needs it as much as any other.
                let is_answered = response == "answered";
                ensure!(is_answered != t.is_etcd().await, "{name}: {response}");
                continue;
            }
            t.record(format!("{name} at a learner"), response);
        }
        Ok(())
    })
}

#[test]
fn failed_and_successful_promotions_are_counted() -> Result<()> {
    check_with(&Setup::single(), async |t| {
        let unrecorded = t.unrecorded();
        let unstarted = add(&unrecorded, "http://127.0.0.1:9", true).await?;
        let unstarted = unstarted.member.context("the new member")?.id;
        let rejection = promote(&unrecorded, unstarted).await.err();
        let rejection = rejection.context("it has no log")?;
        let reason = format!("Reason=\"{}\"", rejection.message());
        let page = Page::get(t).await?;
        let failures = page.value("etcd_server_learner_promote_failures", &reason);
        expect(&reason, failures as i64, 1)?;
        remove(&unrecorded, unstarted).await?;
        let (_, id) = add_and_start(t, &[0], true).await?;
        retry(TIMEOUT, async || Ok(promote(&unrecorded, id).await?)).await?;
        let page = Page::get(t).await?;
        let successes = page.value("etcd_server_learner_promote_successes", "");
        expect("successes", successes as i64, 1)
    })
}

/// The usual way to replace a machine: the old member is removed, and then a new one is added at the same address.
#[test]
fn a_failed_member_is_replaced_at_the_same_address() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        t.put(put("a", "1")).await?;
        let failed = (t.index() + 1) % 3;
        let remaining = [t.index(), (t.index() + 2) % 3];
        let (id, url) = {
            let mut cluster = t.cluster().await;
            cluster.member(failed).kill()?;
            let member = &cluster.members()[failed];
            std::fs::remove_dir_all(member.data_dir())?;
            (member.id(), member.peer_url().to_owned())
        };
        let unrecorded = t.unrecorded();
        let removed = retry_until_healthy(async || remove(&unrecorded, id).await).await?;
        record_members(t, "members after MemberRemove", &removed.members);
        let added = retry_until_healthy(async || add(&unrecorded, &url, false).await).await?;
        record_members(t, "members after MemberAdd", &added.members);
        let new_id = added.member.context("the new member")?.id;
        ensure!(new_id != id, "a member that was removed has come back");
        wait_until_listed(t, &remaining, new_id).await?;
        let mut cluster = t.cluster().await;
        cluster.set_initial_cluster(failed, &remaining);
        let member = cluster.member(failed);
        member.set_id(new_id);
        let flags = member.flags_mut();
        flags.push("--initial-cluster-state=existing".into());
        member.start().await?;
        drop(cluster);
        let replacement = t.at(failed).await?.unrecorded();
        expect("read", replacement.range(get("a")).await?.count, 1)?;
        // Its vote counts: the cluster continues without one of the others.
        wait_until_voters(&replacement).await?;
        t.cluster().await.member(remaining[1]).kill()?;
        write_when_possible(&unrecorded, "2").await?;
        expect(
            "read",
            replacement.range(get("a")).await?.kvs[0].value.as_ref(),
            b"2",
        )
    })
}

#[test]
fn a_member_moves_to_another_address() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        t.put(put("a", "1")).await?;
        let moved = (t.index() + 1) % 3;
        let other_member = (t.index() + 2) % 3;
        let (id, used_url, free_url) = {
            let mut cluster = t.cluster().await;
            // Only the port of this member is used.
            let spare = cluster.prepare_member()?;
            let url = |index: usize| cluster.members()[index].peer_url().to_owned();
            (cluster.members()[moved].id(), url(other_member), url(spare))
        };
        let unrecorded = t.unrecorded();
        let rejection = update(&unrecorded, id, &used_url).await;
        fails(rejection, PEER_URLS_EXIST)?;
        let updated = update(&unrecorded, id, &free_url).await?;
        record_members(t, "members after MemberUpdate", &updated.members);
        let member = updated.members.iter().find(|member| member.id == id);
        expect(
            "url",
            &member.context("the member")?.peer_urls,
            &vec![free_url.clone()],
        )?;
        {
            let mut cluster = t.cluster().await;
            let member = cluster.member(moved);
            member.stop().await?;
            let flags = member.flags_mut();
            flags.push(format!("--listen-peer-urls={free_url}").into());
            flags.push(format!("--initial-advertise-peer-urls={free_url}").into());
            member.start().await?;
        }
        let moved_session = t.at(moved).await?.unrecorded();
        wait_until_voters(&moved_session).await?;
        t.cluster().await.member(other_member).kill()?;
        write_when_possible(&unrecorded, "2").await?;
        expect(
            "read",
            moved_session.range(get("a")).await?.kvs[0].value.as_ref(),
            b"2",
        )
    })
}

/// Waits until all three members are voters, if the target reports that: in etcd they are voters immediately.
async fn wait_until_voters(t: &Session) -> Result<()> {
    eventually("all members should be voters", async || {
        let voters = Metrics::scrape(t.url())
            .await?
            .value("metastore_raft_voters")
            .ok();
        Ok(voters.is_none_or(|voters| voters as usize == 3))
    })
    .await
}

/// Writes `a`, and retries until there is a leader.
async fn write_when_possible(t: &Session, value: &'static str) -> Result<()> {
    retry(TIMEOUT, async || {
        Ok(t.put(put("a", value)).await.map(drop)?)
    })
    .await
}

#[test]
fn the_number_of_learners_is_limited_by_the_flag() -> Result<()> {
    check_with(&Setup::single().flags(&["--max-learners=2"]), async |t| {
        let unrecorded = t.unrecorded();
        add(&unrecorded, "http://127.0.0.1:9", true).await?;
        add(&unrecorded, "http://127.0.0.1:10", true).await?;
        let third = add(&unrecorded, "http://127.0.0.1:11", true).await;
        fails(third, TOO_MANY_LEARNERS)
    })
}

#[test]
fn leadership_moves_to_the_requested_member() -> Result<()> {
    check_with(&Setup::three().leader(), async |t| {
        let leader = t.cluster().await.leader().await?;
        let ids = member_ids(t).await;
        let target = (leader + 1) % 3;
        let follower = t.at(target).await?.unrecorded();
        fails(
            move_leader(&follower, ids[leader]).await,
            (Code::FailedPrecondition, "etcdserver: not leader"),
        )?;
        move_leader(&t.unrecorded(), ids[target]).await?;
        expect("leader", t.unrecorded().status().await?.leader, ids[target])?;
        t.unrecorded().put(put("a", "1")).await?;
        Ok(())
    })
}

/// A follower has been connected to the others for as long as the leader.
#[test]
fn a_follower_adds_a_member_after_the_health_interval() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        tokio::time::sleep(HEALTH_INTERVAL).await;
        let added = add(&t.unrecorded(), "http://127.0.0.1:9", false).await?;
        record_members(t, "members after MemberAdd", &added.members);
        Ok(())
    })
}

#[test]
fn membership_changes_cannot_cost_the_quorum() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        tokio::time::sleep(HEALTH_INTERVAL).await;
        let ids = member_ids(t).await;
        let failed = (t.index() + 1) % 3;
        let healthy = (t.index() + 2) % 3;
        t.cluster().await.member(failed).kill()?;
        write_when_possible(&t.unrecorded(), "1").await?;
        let unrecorded = t.unrecorded();
        let removed = remove(&unrecorded, ids[healthy]).await;
        fails(removed, UNHEALTHY)?;
        let added = add(&unrecorded, "http://127.0.0.1:9", false).await;
        fails(added, UNHEALTHY)?;
        let removed = remove(&unrecorded, ids[failed]).await?;
        record_members(t, "members after MemberRemove", &removed.members);
        // The removed member cannot rejoin with its old data.
        let mut cluster = t.cluster().await;
        let member = cluster.member(failed);
        member.launch()?;
        let exit = member.process()?.wait(TIMEOUT).await?;
        ensure!(
            exit == Exit::Code(1) || exit == Exit::Code(0),
            "a removed member came back: {exit:?}"
        );
        Ok(())
    })
}

#[test]
fn without_the_strict_check_a_second_member_can_be_added_immediately() -> Result<()> {
    let setup = Setup::single().flags(&["--strict-reconfig-check=false"]);
    check_with(&setup, async |t| {
        let unrecorded = t.unrecorded();
        let added = add(&unrecorded, "http://127.0.0.1:9", false).await?;
        record_members(t, "members", &added.members);
        Ok(())
    })?;
    check_with(&Setup::single(), async |t| {
        let unrecorded = t.unrecorded();
        add(&unrecorded, "http://127.0.0.1:9", false).await?;
        let second = add(&unrecorded, "http://127.0.0.1:10", false).await;
        fails(second, (Code::Unknown, NOT_ENOUGH))
    })
}
