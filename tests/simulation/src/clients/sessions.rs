//! Clients that take turns with the sessions, mutexes and elections of `metastore-concurrency`.

use std::time::Duration;

use anyhow::Result;
use metastore_concurrency::{Election, Error, Mutex, Session};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_stream::StreamExt as _;

use super::Context;
use super::endpoints::RETRY_INTERVAL;
use crate::checks::owners::Ownership;
use crate::virtual_time::elapsed;

const CLIENTS: usize = 3;
const TTL: Duration = Duration::from_secs(4);
/// The maximum time that a client owns a lock, unless its session is lost before. It is longer than the TTL, so that the
/// lease must be renewed.
const MAX_TIME: Duration = Duration::from_secs(6);

/// What the clients compete for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Contest {
    Lock,
    Election,
}

pub(super) fn start(context: &Context, clients: &mut JoinSet<Result<()>>, contest: Contest) {
    for _ in 0..CLIENTS {
        clients.spawn(compete(context.clone(), contest));
    }
    if contest == Contest::Election {
        clients.spawn(observe(context.clone()));
    }
}

async fn compete(context: Context, contest: Contest) -> Result<()> {
    let client = context.connect().etcd_client().await?;
    while !context.is_stopped() {
        let Ok(session) = Session::open(client.clone(), TTL).await else {
            sleep(RETRY_INTERVAL).await;
            continue;
        };
        if let Err(error) = take_turns(&context, &session, contest).await {
            tracing::debug!(%error, "a client opens a new session");
        }
        // Otherwise, the lock is released when the lease expires.
        if rand::random() {
            session.close().await.unwrap_or_default();
        }
    }
    Ok(())
}

/// Owns the lock or the leadership again and again, until the session is lost or the clients have to end. A client that
/// waits at that time must still get its turn, so the simulation fails if one waits forever.
async fn take_turns(context: &Context, session: &Session, contest: Contest) -> Result<(), Error> {
    while !context.is_stopped() {
        match contest {
            Contest::Lock => {
                let guard = Mutex::new(session, "lock").lock().await?;
                let owner = own(context, session, guard.revision()).await;
                context.records.lock().locks.push(owner);
                guard.unlock().await?;
            }
            Contest::Election => {
                let leadership = Election::new(session, "election").campaign("first").await?;
                let owner = own(context, session, leadership.revision()).await;
                context.records.lock().leaders.push(owner);
                leadership.proclaim("second").await?;
                leadership.resign().await?;
            }
        }
        sleep(rand::random_range(Duration::ZERO..RETRY_INTERVAL)).await;
    }
    Ok(())
}

/// Keeps the ownership for a while, or until the session is lost or the clients have to end.
async fn own(context: &Context, session: &Session, revision: i64) -> Ownership {
    let begin = elapsed();
    tokio::select! {
        () = session.lost() => {}
        () = context.wait_stopped() => {}
        () = sleep(rand::random_range(Duration::ZERO..MAX_TIME)) => {}
    }
    Ownership {
        revision,
        begin,
        end: elapsed(),
        ttl: TTL,
    }
}

/// Records the leaders.
async fn observe(context: Context) -> Result<()> {
    let client = context.connect().etcd_client().await?;
    while !context.is_stopped() {
        let Ok(session) = Session::open(client.clone(), TTL).await else {
            sleep(RETRY_INTERVAL).await;
            continue;
        };
        let mut leaders = Election::new(&session, "election").observe();
        let mut observed = Vec::new();
        loop {
            let leader = tokio::select! {
                leader = leaders.next() => leader,
                () = context.wait_stopped() => None,
            };
            let Some(Ok(leader)) = leader else {
                break;
            };
            observed.push((leader.create_revision(), leader.mod_revision()));
        }
        context.records.lock().observed.push(observed);
    }
    Ok(())
}
