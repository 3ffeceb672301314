//! Members log one line when a peer becomes unreachable, and one when it returns, besides those of its new connections.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use metastore_cluster_tests::STABLE_LEADER;
use metastore_cluster_tests::client::{lazy_clients, retry};
use metastore_cluster_tests::faults::leader;
use metastore_harness::requests::put;
use metastore_harness::{Cluster, Engine, Process, Spec, Target};

/// Longer than the members keep a silent connection, so that some are opened and fail.
const AWAY: Duration = Duration::from_secs(8);
const INACTIVE: &str = "\"msg\":\"peer became inactive (message send to peer failed)\"";
const ACTIVE: &str = "\"msg\":\"peer became active\"";
const CONNECTED: &str = "established TCP streaming connection with remote peer";
/// The last line of a start, apart from those of peers.
const STARTED: &str = "successfully notified init daemon";
/// Messages that a stalled process causes.
const STALLS: [&str; 6] = [
    "slow fdatasync",
    "leader failed to send out heartbeat on time",
    "waiting for ReadIndex response took too long",
    "apply request took too long",
    "request stats",
    "this process was suspended",
];
const WAIT: Duration = Duration::from_secs(60);

/// Writes until `end`, so that the leader has something to send to each follower.
async fn write_until(end: Instant, url: &str) -> Result<()> {
    let mut kv = lazy_clients(url)?.kv;
    while Instant::now() < end {
        kv.put(put("key", "value")).await?;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    Ok(())
}

fn is_status(line: &str) -> bool {
    line.contains(ACTIVE) || line.contains(INACTIVE)
}

/// Waits until the last line about the status of the peer `id` is `status`. Returns all lines.
async fn wait_for_status(process: &Process, id: &str, status: &str) -> Result<Vec<String>> {
    retry("the status of a peer", WAIT, async || {
        let lines = process.lines();
        let last = lines
            .iter()
            .rfind(|line| is_status(line) && line.contains(id));
        ensure!(last.is_some_and(|line| line.contains(status)), "{last:?}");
        Ok(lines)
    })
    .await
}

/// Pauses a follower, then kills it, and checks what the others log. With `allows_stalls`, ignores the lines that a
/// stall of any member causes.
async fn check_logs(flags: &[&str], allows_stalls: bool) -> Result<()> {
    let spec = Spec::new(Target::MetaStore(Engine::Memory), 3).with_flags(flags);
    let mut cluster = Cluster::start(&spec).await?;
    let leader = leader(&cluster).await?;
    let (follower, url) = ((leader + 1) % 3, cluster.members()[leader].client_url());
    let (peers, url) = ([leader, (leader + 2) % 3], url.to_owned());
    let ids = cluster
        .members()
        .iter()
        .map(|member| format!("\"{:x}\"", member.id()));
    let ids: Vec<String> = ids.collect();
    let id = &ids[follower];
    for (peer, other) in [(peers[0], peers[1]), (peers[1], peers[0])] {
        let process = cluster.member(peer).process()?;
        // A start logs more lines, also after the first response to a client.
        process.wait_for_text(STARTED, WAIT).await?;
        wait_for_status(process, &ids[other], ACTIVE).await?;
    }
    for is_killed in [false, true] {
        let mut line_counts = Vec::new();
        for peer in peers {
            let process = cluster.member(peer).process()?;
            line_counts.push(wait_for_status(process, id, ACTIVE).await?.len());
        }
        if is_killed {
            cluster.member(follower).kill()?;
        } else {
            cluster.member(follower).pause()?;
        }
        write_until(Instant::now() + AWAY, &url).await?;
        for peer in peers {
            wait_for_status(cluster.member(peer).process()?, id, INACTIVE).await?;
        }
        if is_killed {
            cluster.member(follower).start().await?
        } else {
            cluster.member(follower).resume()?
        }
        for (peer, line_counts) in peers.into_iter().zip(line_counts) {
            let process = cluster.member(peer).process()?;
            let mut lines = wait_for_status(process, id, ACTIVE)
                .await?
                .split_off(line_counts);
            // Both members may open both connections; those of the start may be logged this late, too.
            let connections = lines
                .extract_if(.., |line| line.contains(CONNECTED))
                .count();
            ensure!(
                allows_stalls || connections <= 8,
                "{connections} new connections"
            );
            if allows_stalls {
                lines.retain(|line| {
                    if is_status(line) {
                        line.contains(id)
                    } else {
                        !STALLS.iter().any(|stall| line.contains(stall))
                    }
                });
                // The follower can miss another probe after its return.
                let active = lines.iter().position(|line| line.contains(ACTIVE));
                lines.truncate(active.map_or(0, |position| position + 1));
            }
            ensure!(
                lines.len() == 2 && lines[0].contains(INACTIVE),
                "member {peer} logged {} lines, the other member killed: {is_killed}:\n{}",
                lines.len(),
                lines.join("\n")
            );
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_log_two_lines_about_an_unreachable_member() -> Result<()> {
    check_logs(&[STABLE_LEADER], true).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "limits real time: make soak"]
async fn soak_timing_peers_log_nothing_else_while_a_member_is_unreachable() -> Result<()> {
    check_logs(&[], false).await
}
