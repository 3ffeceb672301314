//! Passes a client's TLS connection unchanged to another server, which performs the handshake. A
//! member that waits in a switch does this to forward clients to etcd with their own identity.
//!
//! Guarantees: this port's lowest allowed version of TLS and the timeout of the handshake still
//! apply, because the server's first TLS record shows the version. Nothing else can be checked: TLS
//! 1.3 encrypts the rest, including the certificate of the client.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::handshake::HANDSHAKE_TIMEOUT;
use super::options::Version;

/// The size of a TLS record's header: its type, a version and its length (RFC 8446, section 5.1).
const RECORD_HEADER_BYTES: usize = 5;
const ALERT_TYPE: u8 = 21;
/// A record with the fatal alert `protocol_version`.
const VERSION_ALERT: [u8; 7] = [ALERT_TYPE, 3, 3, 0, 2, 2, 70];
/// In a `ServerHello`, the session id follows a header, a version and a random number.
const SESSION_ID_OFFSET: usize = RECORD_HEADER_BYTES + 4 + 2 + 32;
/// The first byte of the cipher suites of TLS 1.3, which no earlier version can use.
const TLS13_SUITE_PREFIX: u8 = 0x13;

/// Copies in both directions until both sides have closed the connection.
///
/// # Errors
/// Fails with `PermissionDenied` if the negotiated version is below `min_version`.
pub(super) async fn pass(
    client: impl AsyncRead + AsyncWrite,
    server: impl AsyncRead + AsyncWrite,
    min_version: Option<Version>,
) -> io::Result<()> {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_server, mut to_server) = tokio::io::split(server);

    let requests = async {
        tokio::io::copy(&mut from_client, &mut to_server).await?;
        to_server.shutdown().await
    };
    let responses = async {
        let first = timeout(HANDSHAKE_TIMEOUT, read_record(&mut from_server)).await??;
        // An alert of the server is passed on, so that the client learns the real reason.
        let is_alert = first.starts_with(&[ALERT_TYPE]);
        if min_version == Some(Version::Tls13) && !is_alert && !selects_tls13(&first) {
            to_client.write_all(&VERSION_ALERT).await?;
            let reason = "tls: the negotiated version is below --tls-min-version";
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
        }

        to_client.write_all(&first).await?;
        tokio::io::copy(&mut from_server, &mut to_client).await?;
        to_client.shutdown().await
    };
    tokio::try_join!(requests, responses).map(drop)
}

/// Reads one record with its header.
async fn read_record(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut header = [0; RECORD_HEADER_BYTES];
    stream.read_exact(&mut header).await?;
    let [.., high, low] = header;
    let length = usize::from(u16::from_be_bytes([high, low]));

    let mut record = header.to_vec();
    record.resize(RECORD_HEADER_BYTES + length, 0);
    stream
        .read_exact(&mut record[RECORD_HEADER_BYTES..])
        .await?;
    Ok(record)
}

/// Returns whether a `ServerHello` selects a cipher suite of TLS 1.3.
fn selects_tls13(record: &[u8]) -> bool {
    let Some(id_bytes) = record.get(SESSION_ID_OFFSET) else {
        return false;
    };
    let suite_offset = SESSION_ID_OFFSET + 1 + usize::from(*id_bytes);
    record.get(suite_offset) == Some(&TLS13_SUITE_PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns what a client receives, with TLS 1.3 as the lowest version.
    async fn received(from_server: &[u8]) -> Vec<u8> {
        let mut received = Vec::new();
        let client = tokio::io::join(tokio::io::empty(), &mut received);
        let server = tokio::io::join(from_server, tokio::io::sink());
        let _ = pass(client, server, Some(Version::Tls13)).await;
        received
    }

    fn server_hello(session_id: &[u8], suite: [u8; 2]) -> Vec<u8> {
        let before_id = [2; SESSION_ID_OFFSET - RECORD_HEADER_BYTES];
        let hello = [
            &before_id[..],
            &[session_id.len() as u8],
            session_id,
            &suite,
        ]
        .concat();
        [&[22, 3, 3, 0, hello.len() as u8], &hello[..]].concat()
    }

    #[tokio::test]
    async fn only_tls13_and_alerts_reach_the_client() {
        for session_id in [&[][..], &[TLS13_SUITE_PREFIX; 32]] {
            let mut tls13 = server_hello(session_id, [0x13, 1]);
            tls13.extend(b"further records");
            assert_eq!(received(&tls13).await, tls13);

            let tls12 = server_hello(session_id, [0xc0, 0x13]);
            assert_eq!(received(&tls12).await, VERSION_ALERT);
        }

        let handshake_failure = [ALERT_TYPE, 3, 3, 0, 2, 2, 40];
        assert_eq!(received(&handshake_failure).await, handshake_failure);
        assert_eq!(received(&[22, 3, 3, 0, 1, 2]).await, VERSION_ALERT);
    }
}
