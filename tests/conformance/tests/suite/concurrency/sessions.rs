//! The duration of sessions, and how soon their loss is detected.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, ConnectOptions, Txn};
use metastore_concurrency::{
    Election, Error, Guard, Isolation, Mutex, MutexGuard, Session, transact,
};
use metastore_conformance::{Session as Member, Setup, check, check_with};
use tokio::time::{sleep, timeout};

use super::{TIMEOUT, TTL, client, wait_for_keys};
use crate::auth::enable_auth;
use crate::auth::steps::role_add;

async fn is_held(guard: &MutexGuard) -> Result<bool> {
    let condition = Txn::new().when([guard.is_owner()]);
    let mut kv = guard.session().client().kv_client();
    Ok(kv.txn(condition).await?.succeeded())
}

#[test]
fn a_session_outlives_the_ttl_of_its_lease() -> Result<()> {
    check(async |t| {
        let session = Session::open(client(t).await?, TTL).await?;
        let guard = Mutex::new(&session, "lock").lock().await?;
        sleep(3 * TTL).await;
        ensure!(!session.is_lost() && is_held(&guard).await?);
        guard.unlock().await?;
        Ok(())
    })
}

#[test]
fn a_session_keeps_an_existing_lease_alive() -> Result<()> {
    check(async |t| {
        let client = client(t).await?;
        let grant = async || {
            client
                .lease_client()
                .grant(TTL.as_secs() as i64, None)
                .await
        };
        let session = Session::with_lease(client.clone(), grant().await?.id()).await?;
        // Uses the former names of the method and of the guard.
        let former = Session::of_lease(client.clone(), grant().await?.id()).await?;
        let guard: Guard = Mutex::new(&former, "lock").lock().await?;
        sleep(3 * TTL).await;
        ensure!(!session.is_lost() && !former.is_lost() && is_held(&guard).await?);
        guard.unlock().await?;
        Ok(())
    })
}

#[test]
fn a_session_outlives_its_first_token() -> Result<()> {
    let setup = Setup::single().flags(&["--bcrypt-cost=4", "--auth-token-ttl=1"]);
    check_with(&setup, async |t| {
        enable_auth(t).await?;
        let options = ConnectOptions::new().with_user("ann", "ann");
        let options = options.with_auto_token_refresh(true);
        let client = Client::connect([t.url()], Some(options)).await?;
        // The token has expired at each renewal, which happens every three seconds.
        let session = Session::open(client, Duration::from_secs(9)).await?;
        let lock = Mutex::new(&session, "a/lock").lock().await?;
        sleep(Duration::from_secs(15)).await;
        ensure!(!session.is_lost() && is_held(&lock).await?);
        lock.unlock().await?;
        Ok(())
    })
}

#[test]
fn a_session_outlives_a_change_of_roles_that_invalidates_its_token() -> Result<()> {
    let keys = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../server/src/jwt/test_keys");
    let key = |name: &str, file: &str| format!("{name}={}", keys.join(file).display());
    let (public, private) = (key("pub-key", "ec.pub"), key("priv-key", "ec.key"));
    let token_flag = format!("--auth-token=jwt,sign-method=ES256,{public},{private},ttl=10m");
    let setup = Setup::single().flags(&["--bcrypt-cost=4", &token_flag]);
    check_with(&setup, async |t| {
        enable_auth(t).await?;
        let options = ConnectOptions::new().with_user("ann", "ann");
        let client = Client::connect([t.url()], Some(options)).await?;
        let session = Session::open(client, TTL).await?;
        let lock = Mutex::new(&session, "a/lock").lock().await?;
        let root = t.authenticated("root", "root").await?;
        role_add("more").execute(&root).await?;
        sleep(2 * TTL).await;
        ensure!(!session.is_lost() && is_held(&lock).await?);
        role_add("still more").execute(&root).await?;
        lock.unlock().await?;
        role_add("and more").execute(&root).await?;
        let transaction = transact(session.client(), Isolation::default(), |stm| {
            Box::pin(async move {
                let count = stm.get("a/count").await?.unwrap_or_default();
                stm.put("a/count", [&count[..], b"|"].concat());
                Ok(())
            })
        });
        transaction.await?;

        // The token is checked only for a lease that has keys.
        let _lock = Mutex::new(&session, "a/lock").lock().await?;
        role_add("the last").execute(&root).await?;
        session.close().await?;
        Ok(())
    })
}

#[test]
fn a_session_survives_an_unresponsive_member() -> Result<()> {
    check_with(&Setup::three(), async |t| {
        let client = client(t).await?;
        let session = Session::open(client.clone(), TTL).await?;
        let guard = Mutex::new(&session, "lock").lock().await?;
        // New requests are sent to another member, while the stream of renewals remains.
        let other_member = t.at((t.index() + 1) % t.size()).await?;
        client.add_endpoint(other_member.url()).await?;
        client.remove_endpoint(t.url()).await?;
        t.cluster().await.member(t.index()).pause()?;
        sleep(2 * TTL).await;
        ensure!(!session.is_lost() && is_held(&guard).await?);
        t.cluster().await.member(t.index()).resume()?;
        guard.unlock().await?;
        Ok(())
    })
}

/// Returns a session whose next renewal is in twenty minutes, long after each timeout.
async fn session_of_one_hour(t: &Member) -> Result<Session> {
    Ok(Session::open(client(t).await?, Duration::from_secs(3600)).await?)
}

#[test]
fn the_holder_of_a_lock_is_notified_of_a_lost_lease_immediately() -> Result<()> {
    check(async |t| {
        let session = session_of_one_hour(t).await?;
        let guard = Mutex::new(&session, "lock").lock().await?;
        let mut leases = client(t).await?.lease_client();
        leases.revoke(session.lease()).await?;
        let notification = timeout(TIMEOUT, session.lost()).await;
        notification.context("the loss is reported")?;
        ensure!(!is_held(&guard).await?);
        Ok(())
    })
}

/// Lets three sessions request a lock or a leadership, and revokes the lease of the second one while it waits.
async fn revoke_second_waiter<Asking, Held>(
    t: &Member,
    prefix: &str,
    request: impl Fn(Session) -> Asking,
) -> Result<()>
where
    Asking: Future<Output = Result<Held, Error>> + Send + 'static,
    Held: Send + 'static,
{
    let first = request(session_of_one_hour(t).await?).await?;
    let lost_session = session_of_one_hour(t).await?;
    let second = tokio::spawn(request(lost_session.clone()));
    wait_for_keys(t, prefix, 2).await?;
    let third = tokio::spawn(request(session_of_one_hour(t).await?));
    wait_for_keys(t, prefix, 3).await?;
    let mut leases = client(t).await?.lease_client();
    leases.revoke(lost_session.lease()).await?;
    let result = timeout(TIMEOUT, second).await;
    let result = result.context("the wait goes on")??;
    ensure!(matches!(result, Err(Error::SessionLost)), "another error");
    ensure!(lost_session.is_lost());
    // The key of the lost session is deleted, and the third session still waits for the first.
    wait_for_keys(t, prefix, 2).await?;
    ensure!(!third.is_finished(), "two have it");
    drop(first);
    let third = timeout(TIMEOUT, third).await.context("its turn")???;
    wait_for_keys(t, prefix, 1).await?;
    drop(third);
    wait_for_keys(t, prefix, 0).await
}

#[test]
fn a_waiter_for_a_mutex_is_notified_of_a_lost_session_immediately() -> Result<()> {
    check(async |t| {
        let lock = |session: Session| async move { Mutex::new(&session, "lock").lock().await };
        revoke_second_waiter(t, "lock/", lock).await
    })
}

#[test]
fn a_candidate_is_notified_of_a_lost_session_immediately() -> Result<()> {
    check(async |t| {
        let campaign = |session: Session| async move {
            let election = Election::new(&session, "election");
            election.campaign("candidate").await
        };
        revoke_second_waiter(t, "election/", campaign).await
    })
}
