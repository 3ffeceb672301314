//! The crate's error type, and the helpers with which sessions, locks, elections and transactions
//! retry a request after a transient error or with a new token.

use std::time::Duration;

use etcd_client::{Client, Error as ClientError, GetOptions, GetResponse, Txn, TxnResponse};
use tokio::time::sleep;
use tonic::Code;

/// An error of a session, a lock, an election or a transaction.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The session's lease has expired, was revoked, or could not be renewed in time.
    #[error("the session is lost")]
    SessionLost,
    /// The leadership has ended.
    #[error("not leader")]
    NotLeader,
    /// The cluster is unreachable, or has rejected the request.
    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Interval between attempts to reach an unresponsive cluster.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Prepares the retry of a request that has failed with `error`. If the error says that users or
/// roles have changed, it gets the client a new authentication token. Then it waits briefly, so
/// that the retry can reach another member, or the cluster can elect a leader.
///
/// # Errors
/// Returns the error if it is not transient, because the same request would fail again.
pub(crate) async fn recover(client: &Client, error: ClientError) -> Result<(), ClientError> {
    // A successful refresh of the token resolves the error. If the refresh fails, its own error is
    // judged instead.
    let error = if is_stale(&error) {
        client.refresh_token().await.err()
    } else {
        Some(error)
    };

    match error {
        Some(error) if !is_transient(&error) => return Err(error),
        _ => sleep(RETRY_INTERVAL).await,
    }
    Ok(())
}

/// Sends a request. If the token is outdated, the request was not executed, and is sent once more
/// with a new token.
pub(crate) async fn retry_if_stale<T, F>(
    client: &Client,
    send: impl Fn() -> F,
) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    match send().await {
        Err(error) if is_stale(&error) => {}
        result => return result,
    }
    client.refresh_token().await?;
    send().await
}

/// Executes a transaction, and repeats it with a new token if the old one is outdated.
pub(crate) async fn execute_txn(client: &Client, txn: Txn) -> Result<TxnResponse, ClientError> {
    let send = || async { client.kv_client().txn(txn.clone()).await };
    retry_if_stale(client, send).await
}

/// Reads keys, and repeats the request with a new token if the old one is outdated.
pub(crate) async fn get_keys(
    client: &Client,
    key: &[u8],
    options: GetOptions,
) -> Result<GetResponse, ClientError> {
    let send = || async { client.kv_client().get(key, Some(options.clone())).await };
    retry_if_stale(client, send).await
}

/// Returns whether users or roles have changed since the client's token was signed (etcd:
/// `ErrAuthOldRevision`).
fn is_stale(error: &ClientError) -> bool {
    let text = "revision of auth store is old";
    matches!(error, ClientError::GRpcStatus(status) if status.message().contains(text))
}

/// Returns whether the same request can succeed later, through another member or after an election.
/// An exceeded deadline counts as transient, because a write exceeds its deadline if the cluster
/// has no leader. The code is `DeadlineExceeded` for the cluster's deadline, and `Cancelled` for
/// the client's own.
fn is_transient(error: &ClientError) -> bool {
    match error {
        ClientError::GRpcStatus(status) => matches!(
            status.code(),
            Code::Unavailable | Code::Unknown | Code::DeadlineExceeded | Code::Cancelled
        ),
        ClientError::TransportError(_) | ClientError::IoError(_) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tonic::Status;

    use super::*;
    use crate::unresponsive_server;

    #[test]
    fn transient_errors_are_retried() {
        let grpc_error = |code, text: &str| ClientError::GRpcStatus(Status::new(code, text));
        for error in [
            grpc_error(Code::Unavailable, "etcdserver: no leader"),
            grpc_error(Code::Unknown, "etcdserver: too many requests"),
            grpc_error(Code::DeadlineExceeded, "context deadline exceeded"),
            grpc_error(Code::Cancelled, "Timeout expired"),
            ClientError::IoError(std::io::ErrorKind::ConnectionReset.into()),
        ] {
            assert!(is_transient(&error), "{error}");
        }
        for error in [
            grpc_error(Code::PermissionDenied, "etcdserver: permission denied"),
            grpc_error(Code::NotFound, "etcdserver: requested lease not found"),
            ClientError::InvalidArgs("empty endpoints".to_owned()),
        ] {
            assert!(!is_transient(&error), "{error}");
        }
    }

    #[test]
    fn a_token_is_stale_after_a_change_of_users_for_any_status_code() {
        let text = "rpc error: etcdserver: revision of auth store is old";
        for code in [Code::InvalidArgument, Code::Unknown] {
            let error = ClientError::GRpcStatus(Status::new(code, text));
            assert!(is_stale(&error), "{error}");
        }
        let denied = Status::permission_denied("etcdserver: permission denied");
        assert!(!is_stale(&ClientError::GRpcStatus(denied)));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_request_with_a_stale_token_is_sent_again() {
        // This client has no password, so it refreshes its token without a request.
        let (_server, client) = unresponsive_server::client().await;
        for (text, expected_attempts) in [
            ("etcdserver: revision of auth store is old", 2),
            ("etcdserver: permission denied", 1),
        ] {
            let attempts = Cell::new(0);
            let send = || async {
                attempts.set(attempts.get() + 1);
                Err::<(), _>(ClientError::GRpcStatus(Status::invalid_argument(text)))
            };
            assert!(retry_if_stale(&client, send).await.is_err());
            assert_eq!(attempts.get(), expected_attempts, "{text}");
        }
    }
}
