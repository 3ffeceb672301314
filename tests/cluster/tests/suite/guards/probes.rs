//! Observes whether a listener enforces a guard. A rejection counts only after the listener has
//! answered a client that violates nothing.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use metastore_harness::requests::{get, put};
use metastore_harness::{Clients, Identity, TlsClientOptions, connect, connect_tls, exchange};
use metastore_proto::etcdserverpb::{
    AuthenticateRequest, LeaseGrantRequest, LeaseKeepAliveRequest, PutRequest,
};
use metastore_proto::peerpb::OfferRequest;
use metastore_proto::peerpb::repair_client::RepairClient;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Request;

use super::configuration::{ALLOWED_SUITE, Configuration};
use super::incomplete_requests::{self, Reaction};
use super::table::{Cell, Column, Guard};

pub(super) const ROOT: &str = "root";
pub(super) const PASSWORD: &str = "secret";
const KEY: &str = "key";
const HOST: &str = "Host: 127.0.0.1";
const OTHER_SUITE: &str = "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";
const TLS13_SUITE: &str = "TLS13_AES_128_GCM_SHA256";
/// Less than etcd accepts, and more than MetaStore does.
const OVERSIZED_HEADER_BYTES: usize = 600_000;
/// Detects a hang.
const PROBE_TIMEOUT: Duration = Duration::from_secs(90);
/// Ends before a member under repair restarts, which would close the connection, too.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(45);

#[derive(Clone)]
pub(super) struct Listener {
    pub(super) column: Column,
    pub(super) name: &'static str,
    pub(super) secure_url: String,
    /// The same kind of port without TLS.
    pub(super) plain_url: Option<String>,
    /// What a leader would offer to this process.
    pub(super) offer: OfferRequest,
}

pub(super) struct Observation {
    pub(super) guard: Guard,
    pub(super) column: Column,
    pub(super) listener: &'static str,
    pub(super) cell: Cell,
}

/// Observes the guards of the variant that `is_selected` accepts.
pub(super) async fn observe(
    configuration: &Configuration,
    listeners: &[Listener],
    is_selected: fn(Guard) -> bool,
) -> Result<Vec<Observation>> {
    let mut observations = Vec::new();
    for guard in Guard::ALL {
        if configuration.variant.has(guard) && is_selected(guard) {
            let probes = listeners.iter().map(|listener| Probe {
                configuration,
                listener,
            });
            observations.extend(try_join_all(probes.map(|probe| probe.observe(guard))).await?);
        }
    }
    Ok(observations)
}

struct Probe<'a> {
    configuration: &'a Configuration,
    listener: &'a Listener,
}

impl Probe<'_> {
    async fn observe(self, guard: Guard) -> Result<Observation> {
        let result = timeout(PROBE_TIMEOUT, self.run(guard)).await;
        let result = result.map_err(anyhow::Error::from).flatten();
        let cell = result.with_context(|| format!("{guard:?} at {}", self.listener.name))?;
        Ok(Observation {
            guard,
            column: self.listener.column,
            listener: self.listener.name,
            cell,
        })
    }

    async fn run(&self, guard: Guard) -> Result<Cell> {
        let all = self.configuration;
        let is_enforced = match guard {
            Guard::TrustedCa => {
                self.rejects(None).await? && self.rejects(Some(&all.untrusted)).await?
            }
            Guard::Revocation => self.rejects(Some(&all.revoked)).await?,
            Guard::AllowedNames => self.rejects(Some(&all.with_other_names)).await?,
            Guard::Address => self.rejects(Some(&all.for_other_address)).await?,
            // A client with only one suite offers only the version of that suite.
            Guard::MinVersion => self.rejects_suite(ALLOWED_SUITE).await?,
            Guard::MaxVersion => self.rejects_suite(TLS13_SUITE).await?,
            Guard::CipherSuites => self.rejects_suite(OTHER_SUITE).await?,
            Guard::HandshakeTimeout => self.closes_silent_connection().await?,
            Guard::HeaderSize => self.rejects_large_header().await?,
            Guard::RequestBudget => return self.check_request_budget().await,
            Guard::Host => return self.check_host().await,
            Guard::Origin => {
                let head = format!("GET /version HTTP/1.1\r\n{HOST}\r\nOrigin: http://other.test");
                self.never_sends(&head, "access-control-allow-origin")
                    .await?
            }
            Guard::Gateway => {
                let head = format!("POST /v3/auth/status HTTP/1.1\r\n{HOST}\r\nContent-Length: 0");
                self.never_sends(&head, "application/json").await?
            }
            Guard::Profiles => {
                let head = format!("GET /debug/pprof/cmdline HTTP/1.1\r\n{HOST}");
                self.never_sends(&head, "--listen").await?
            }
            Guard::Reads => return self.check_read().await,
            Guard::Renewals => return self.check_renewal().await,
            Guard::Offers => return self.check_offer().await,
        };
        Ok(self.cell(is_enforced))
    }

    fn cell(&self, is_enforced: bool) -> Cell {
        if is_enforced {
            Cell::Enforced
        } else if self.listener.column == Column::Passthrough {
            Cell::LeftToOthers
        } else {
            Cell::NotEnforced
        }
    }

    fn allowed_client(&self) -> TlsClientOptions<'_> {
        TlsClientOptions::new(&self.configuration.ca, Some(&self.configuration.allowed))
    }

    fn urls(&self) -> impl Iterator<Item = &String> {
        let plain_url = self.listener.plain_url.iter();
        plain_url.chain([&self.listener.secure_url])
    }

    async fn rejects(&self, identity: Option<&Identity>) -> Result<bool> {
        let client = TlsClientOptions::new(&self.configuration.ca, identity);
        self.rejects_client(client).await
    }

    async fn rejects_suite(&self, suite: &str) -> Result<bool> {
        let client = TlsClientOptions {
            suite: Some(suite),
            ..self.allowed_client()
        };
        self.rejects_client(client).await
    }

    async fn rejects_client(&self, client: TlsClientOptions<'_>) -> Result<bool> {
        let url = &self.listener.secure_url;
        probe_liveness(url, HOST, self.allowed_client()).await?;
        Ok(probe_liveness(url, HOST, client).await.is_err())
    }

    async fn closes_silent_connection(&self) -> Result<bool> {
        let address = self.listener.secure_url.trim_start_matches("https://");
        let mut stream = TcpStream::connect(address).await?;
        let mut received = Vec::new();
        let closed = timeout(SILENCE_TIMEOUT, stream.read_to_end(&mut received)).await;
        Ok(closed.is_ok())
    }

    async fn rejects_large_header(&self) -> Result<bool> {
        let headers = format!("{HOST}\r\nPadding: {}", "x".repeat(OVERSIZED_HEADER_BYTES));
        for url in self.urls() {
            probe_liveness(url, HOST, self.allowed_client()).await?;
            // The listener may reset the connection, because it does not read the rest.
            let status = probe_liveness(url, &headers, self.allowed_client()).await;
            if status.is_ok_and(|status| status != 431) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn check_host(&self) -> Result<Cell> {
        let Some(url) = &self.listener.plain_url else {
            return Ok(Cell::Absent);
        };
        let allowed = probe_liveness(url, HOST, self.allowed_client()).await?;
        ensure!(allowed != 421, "an allowed host is rejected");
        // The port serves only gRPC.
        if allowed == 415 {
            return Ok(Cell::Absent);
        }

        let other_host = "Host: other.test";
        let secure_url = &self.listener.secure_url;
        let with_tls = probe_liveness(secure_url, other_host, self.allowed_client()).await?;
        ensure!(with_tls != 421, "a host is rejected despite TLS");
        let without_tls = probe_liveness(url, other_host, self.allowed_client()).await?;
        Ok(self.cell(without_tls == 421))
    }

    /// Returns whether the responses with and without TLS lack a text in lower case.
    async fn never_sends(&self, head: &str, text: &str) -> Result<bool> {
        for url in self.urls() {
            let response = exchange(url, head, self.allowed_client()).await?;
            if response.to_lowercase().contains(text) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Connects without a user, and if possible without a certificate.
    async fn connect(&self) -> Result<Clients> {
        let Configuration { ca, allowed, .. } = self.configuration;
        Ok(Clients::new(match &self.listener.plain_url {
            Some(url) => connect(url).await?,
            None => connect_tls(&self.listener.secure_url, ca, Some(allowed)).await?,
        }))
    }

    async fn check_request_budget(&self) -> Result<Cell> {
        let method = match self.listener.column {
            Column::Peer => "/peerpb.Peer/Hello",
            Column::Repair => "/peerpb.Repair/Offer",
            _ => "/etcdserverpb.KV/Put",
        };
        let channel = self.connect().await?.channel;
        Ok(match incomplete_requests::send(channel, method).await? {
            Reaction::Refused => self.cell(true),
            Reaction::Waits => self.cell(false),
            Reaction::NoSuchMethod => Cell::Absent,
        })
    }

    async fn check_read(&self) -> Result<Cell> {
        let mut clients = self.connect().await?;
        let Some(token) = log_in(&mut clients).await else {
            return Ok(Cell::Absent);
        };

        // The proxy caches such reads.
        let mut read = get(KEY);
        read.serializable = true;
        clients.kv.range(with_token(&token, read.clone())?).await?;
        Ok(self.cell(clients.kv.range(read).await.is_err()))
    }

    async fn check_renewal(&self) -> Result<Cell> {
        let mut clients = self.connect().await?;
        let Some(token) = log_in(&mut clients).await else {
            return Ok(Cell::Absent);
        };
        let grant = with_token(&token, LeaseGrantRequest { ttl: 3600, id: 0 })?;
        let id = clients.lease.lease_grant(grant).await?.into_inner().id;
        let attachment = PutRequest {
            lease: id,
            ..put(format!("{KEY}/{id}"), "")
        };
        clients.kv.put(with_token(&token, attachment)?).await?;

        let renewal = || tokio_stream::once(LeaseKeepAliveRequest { id });
        let mut renew = async |request| -> Result<()> {
            let mut responses = clients.lease.lease_keep_alive(request).await?.into_inner();
            let response = responses.message().await?.context("no response")?;
            ensure!(response.ttl > 0, "{response:?}");
            Ok(())
        };
        renew(with_token(&token, renewal())?).await?;
        Ok(self.cell(renew(Request::new(renewal())).await.is_err()))
    }

    async fn check_offer(&self) -> Result<Cell> {
        let mut client = RepairClient::new(self.connect().await?.channel);
        Ok(match client.offer(self.listener.offer.clone()).await {
            Ok(response) => self.cell(response.into_inner().new_id == 0),
            Err(_) => Cell::Absent,
        })
    }
}

/// Returns the status of `/livez`, whichever it is.
async fn probe_liveness(url: &str, headers: &str, client: TlsClientOptions<'_>) -> Result<u16> {
    let response = exchange(url, &format!("GET /livez HTTP/1.1\r\n{headers}"), client).await?;
    Ok(response.split(' ').nth(1).context("no status")?.parse()?)
}

/// Returns a token of root; none if the port has no such service.
async fn log_in(clients: &mut Clients) -> Option<String> {
    let request = AuthenticateRequest {
        name: ROOT.to_owned(),
        password: PASSWORD.to_owned(),
    };
    let response = clients.auth.authenticate(request).await.ok()?;
    Some(response.into_inner().token)
}

fn with_token<T>(token: &str, message: T) -> Result<Request<T>> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token.parse()?);
    Ok(request)
}
