//! A cluster whose members listen on loopback addresses.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::client::{self, Clients};
use crate::handshake::{TlsClientOptions, get_over_http2};
use crate::http;
use crate::identity::{cluster_id, member_id};
use crate::member::{Member, Target};
use crate::ports::Port;
use crate::tls::{CertificateAuthority, Identity};

/// The `--initial-cluster-token` of all clusters.
pub const TOKEN: &str = "metastore-test";
/// The part of `/version` that a member reports after it has set both versions.
const FINAL_VERSIONS: &str = r#""etcdcluster":"3.7.0","storage":"3.7.0""#;
const VERSIONS_TIMEOUT: Duration = Duration::from_secs(60);

/// The specification of a cluster.
#[derive(Clone, Debug)]
pub struct Spec {
    /// The binary.
    pub target: Target,
    pub size: usize,
    /// Flags that are appended to those of the harness.
    pub flags: Vec<OsString>,
    /// Environment variables of the members.
    pub environment: Vec<(String, String)>,
    /// Whether the client port uses TLS and requests client certificates.
    pub client_tls: bool,
    /// Whether peer connections use TLS, with certificates of the same CA.
    pub peer_tls: bool,
    /// Whether peer connections use TLS with certificates that the members generate.
    pub peer_auto_tls: bool,
    /// Where the cluster's directory is created.
    pub parent_directory: PathBuf,
}

impl Spec {
    /// Specifies a cluster of `size` members without further options.
    pub fn new(target: Target, size: usize) -> Self {
        Self {
            target,
            size,
            flags: Vec::new(),
            environment: Vec::new(),
            client_tls: false,
            peer_tls: false,
            peer_auto_tls: false,
            parent_directory: std::env::temp_dir(),
        }
    }

    #[must_use]
    pub fn with_flags<F: Into<OsString>>(mut self, flags: impl IntoIterator<Item = F>) -> Self {
        self.flags.extend(flags.into_iter().map(Into::into));
        self
    }

    /// Lets the client ports use TLS and require a certificate of the cluster's CA.
    #[must_use]
    pub fn with_client_tls(mut self) -> Self {
        self.client_tls = true;
        self
    }

    /// Lets the peer connections use TLS.
    #[must_use]
    pub fn with_peer_tls(mut self) -> Self {
        self.peer_tls = true;
        self
    }
}

/// A running cluster. Dropping it kills every member and removes its directory. If the test panics or
/// `METASTORE_TEST_KEEP` is set, the directory with data and logs is not removed, and its path is printed.
pub struct Cluster {
    members: Vec<Member>,
    target: Target,
    id: u64,
    ca: Option<CertificateAuthority>,
    directory: Option<TempDir>,
    /// Flags of every member, in addition to those of the harness.
    flags: Vec<OsString>,
    ports: Vec<Port>,
}

impl Cluster {
    /// Starts the members and waits until each serves clients. Members of etcd also have their final versions then,
    /// because their snapshots and data directories contain them.
    pub async fn start(spec: &Spec) -> Result<Self> {
        let mut cluster = Self::prepare(spec)?;
        cluster.start_members(0..spec.size).await?;
        if spec.target == Target::Etcd {
            cluster.wait_for_versions().await?;
        }
        Ok(cluster)
    }

    /// Launches members together, because each may need the others for a quorum, and waits until they serve clients.
    pub async fn start_members(&mut self, indexes: impl IntoIterator<Item = usize>) -> Result<()> {
        let indexes: Vec<usize> = indexes.into_iter().collect();
        for &index in &indexes {
            self.members[index].launch()?;
        }
        for index in indexes {
            self.members[index].ready().await?;
        }
        Ok(())
    }

    /// Waits until all members have set the cluster version and the storage version. A new member serves clients
    /// before that, usually for some milliseconds, and etcd sometimes for four seconds.
    pub async fn wait_for_versions(&self) -> Result<()> {
        let start = Instant::now();
        for member in &self.members {
            loop {
                let page = self.version_page(member).await?;
                if page.contains(FINAL_VERSIONS) {
                    break;
                }
                ensure!(
                    start.elapsed() < VERSIONS_TIMEOUT,
                    "{} still reports {page}",
                    member.name
                );
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        Ok(())
    }

    async fn version_page(&self, member: &Member) -> Result<String> {
        let url = &member.client_url;
        let response = match self.client_ca(member) {
            None => http::get(url, "/version").await?,
            Some(ca) => {
                let identity = ca.issue("client", &["client"])?;
                get_over_http2(url, "/version", TlsClientOptions::new(ca, Some(&identity))).await?
            }
        };
        Ok(response.body)
    }

    /// Returns the CA if the member's client port uses TLS.
    fn client_ca(&self, member: &Member) -> Option<&CertificateAuthority> {
        let ca = self.ca.as_ref();
        ca.filter(|_| member.client_url.starts_with("https"))
    }

    /// Selects ports, directories and flags without starting a member.
    pub fn prepare(spec: &Spec) -> Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix(&format!("metastore-test-{}-", spec.target))
            .tempdir_in(&spec.parent_directory)
            .context("a directory for the cluster")?;
        let ports = (0..spec.size * 2)
            .map(|_| Port::reserve())
            .collect::<Result<Vec<_>>>()?;
        let url = |tls: bool, port: &Port| {
            format!(
                "{}://127.0.0.1:{}",
                if tls { "https" } else { "http" },
                port.number()
            )
        };
        let (peer_ports, client_ports) = ports.split_at(spec.size);
        let peer_tls = spec.peer_tls || spec.peer_auto_tls;
        let peers: Vec<String> = peer_ports.iter().map(|port| url(peer_tls, port)).collect();
        let clients: Vec<String> = client_ports
            .iter()
            .map(|port| url(spec.client_tls, port))
            .collect();
        let ids: Vec<u64> = peers.iter().map(|peer| member_id(&[peer], TOKEN)).collect();
        let initial_cluster: Vec<String> = peers
            .iter()
            .enumerate()
            .map(|(index, peer)| format!("m{}={peer}", index + 1))
            .collect();
        let tls = directory.path().join("tls");
        let ca = if spec.client_tls || spec.peer_tls {
            Some(CertificateAuthority::generate(&tls)?)
        } else {
            None
        };
        let mut members = Vec::new();
        for index in 0..spec.size {
            let name = format!("m{}", index + 1);
            let data_dir = directory.path().join(&name);
            let mut flags = member_flags(
                &name,
                &data_dir,
                &clients[index],
                &peers[index],
                &initial_cluster.join(","),
            );
            flags.extend(tls_flags(spec, ca.as_ref(), &name)?);
            flags.extend(spec.flags.iter().cloned());
            members.push(Member {
                id: ids[index],
                client_url: clients[index].clone(),
                peer_url: peers[index].clone(),
                log: directory.path().join(format!("{name}.log")),
                data_dir,
                name,
                flags,
                environment: spec.environment.clone(),
                ..Member::new(spec.target)
            });
        }
        let id = cluster_id(&ids);
        Ok(Self {
            members,
            target: spec.target,
            id,
            ca,
            directory: Some(directory),
            flags: spec.flags.clone(),
            ports,
        })
    }

    /// Selects ports, a directory and flags for one more member, and starts nothing. After it was added to the
    /// cluster, call [`Self::set_initial_cluster`]. Returns its index; the cluster selects its id.
    pub fn prepare_member(&mut self) -> Result<usize> {
        let index = self.members.len();
        let name = format!("m{}", index + 1);
        let (peer, client) = (Port::reserve()?, Port::reserve()?);
        let (peer_url, client_url) = (peer.url(), client.url());
        self.ports.extend([peer, client]);
        let data_dir = self.directory().join(&name);
        let mut flags = member_flags(&name, &data_dir, &client_url, &peer_url, "");
        flags.push("--initial-cluster-state=existing".into());
        flags.extend(self.flags.iter().cloned());
        self.members.push(Member {
            client_url,
            peer_url,
            log: self.directory().join(format!("{name}.log")),
            data_dir,
            name,
            flags,
            ..Member::new(self.target)
        });
        Ok(index)
    }

    /// Sets `--initial-cluster` of a prepared member to itself and these peers, from its next start on.
    pub fn set_initial_cluster(&mut self, joining: usize, peers: &[usize]) {
        let names_and_urls = peers.iter().chain([&joining]).map(|index| {
            let member = &self.members[*index];
            format!("{}={}", member.name, member.peer_url)
        });
        let initial = names_and_urls.collect::<Vec<_>>().join(",");
        let flags = &mut self.members[joining].flags;
        flags.push(format!("--initial-cluster={initial}").into());
    }

    /// Returns the binary that the members run.
    pub fn target(&self) -> Target {
        self.target
    }

    /// Returns the cluster id that etcd computes for these members.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the cluster's directory, which contains data directories, logs and certificates.
    pub fn directory(&self) -> &Path {
        self.directory
            .as_ref()
            .map_or(Path::new("."), TempDir::path)
    }

    /// Returns the members; `m1` is the first.
    pub fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns one member, to stop, kill, pause or start it. Panics if there are fewer.
    pub fn member(&mut self, index: usize) -> &mut Member {
        &mut self.members[index]
    }

    /// Kills every member but one. All of them are paused first, because the others would begin an election as soon as the
    /// leader has exited.
    pub fn kill_all_but(&mut self, survivor: usize) -> Result<()> {
        let others: Vec<_> = (0..self.members.len())
            .filter(|index| *index != survivor)
            .collect();
        for &index in &others {
            self.members[index].pause()?;
        }
        for &index in &others {
            self.members[index].kill()?;
        }
        Ok(())
    }

    /// Returns the CA of the certificates if the cluster uses TLS.
    pub fn ca(&self) -> Option<&CertificateAuthority> {
        self.ca.as_ref()
    }

    /// Returns gRPC clients of one member, with a new client certificate if the port uses TLS.
    pub async fn clients(&self, index: usize) -> Result<Clients> {
        let member = self.members.get(index).context("no such member")?;
        let channel = match self.client_ca(member) {
            None => client::connect(&member.client_url).await?,
            Some(ca) => {
                let identity: Identity = ca.issue("client", &["client"])?;
                client::connect_tls(&member.client_url, ca, Some(&identity)).await?
            }
        };
        Ok(Clients::new(channel))
    }

    /// Returns the index of the leader, as reported by the first running member that has one.
    pub async fn leader(&mut self) -> Result<usize> {
        let mut last_leader = None;
        for index in 0..self.members.len() {
            if !self.members[index]
                .process
                .as_mut()
                .is_some_and(crate::Process::is_running)
            {
                continue;
            }
            let status = self.clients(index).await?.status().await?;
            let position = self
                .members
                .iter()
                .position(|member| member.id == status.leader);
            if let Some(leader) = position {
                return Ok(leader);
            }
            last_leader = Some(status.leader);
        }
        ensure!(last_leader.is_some(), "no member runs");
        anyhow::bail!(
            "no running member reports a leader of this cluster (last response: {last_leader:?})"
        )
    }

    /// Returns the last lines of every member's log, for error messages.
    pub fn log_tails(&self, lines: usize) -> String {
        let mut text = String::new();
        for member in &self.members {
            let log = fs::read_to_string(&member.log).unwrap_or_default();
            let lines_of_log: Vec<&str> = log.lines().collect();
            let tail = lines_of_log[lines_of_log.len().saturating_sub(lines)..].join("\n");
            text.push_str(&format!(
                "--- log of {} {}\n{tail}\n",
                self.target, member.name
            ));
        }
        text
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            member.process = None;
        }
        let is_kept = std::thread::panicking() || std::env::var_os("METASTORE_TEST_KEEP").is_some();
        if is_kept && let Some(directory) = self.directory.take() {
            eprintln!(
                "{}: data and logs are kept in {}",
                self.target,
                directory.keep().display()
            );
        }
    }
}

fn tls_flags(spec: &Spec, ca: Option<&CertificateAuthority>, name: &str) -> Result<Vec<OsString>> {
    let mut flags = Vec::new();
    if let Some(ca) = ca {
        let identity = ca.issue(name, &["localhost", "127.0.0.1"])?;
        if spec.client_tls {
            flags.extend(identity.server_flags(ca));
        }
        if spec.peer_tls {
            flags.extend(identity.peer_flags(ca));
        }
    }
    if spec.peer_auto_tls {
        flags.push("--peer-auto-tls".into());
    }
    Ok(flags)
}

fn member_flags(
    name: &str,
    data_dir: &Path,
    client: &str,
    peer: &str,
    initial: &str,
) -> Vec<OsString> {
    let mut data = OsString::from("--data-dir=");
    data.push(data_dir);
    vec![
        format!("--name={name}").into(),
        data,
        format!("--listen-client-urls={client}").into(),
        format!("--advertise-client-urls={client}").into(),
        format!("--listen-peer-urls={peer}").into(),
        format!("--initial-advertise-peer-urls={peer}").into(),
        format!("--initial-cluster={initial}").into(),
        format!("--initial-cluster-token={TOKEN}").into(),
        "--initial-cluster-state=new".into(),
    ]
}
