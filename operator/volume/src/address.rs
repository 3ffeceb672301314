//! Detects volumes that were made for another pod: copies, restored snapshots, and volumes of a
//! renamed cluster. A member on such a volume would connect to the peers of the original, which
//! cannot tell the two apart (docs/decisions/0059-copied-volumes.md). Both init containers check
//! this before a member starts.
//!
//! The file `HOST` on the volume records the DNS name of its pod. A pod without a DNS name, such as
//! that of a Job, checks and records nothing.

use std::fs;
use std::io;
use std::path::Path;

use serde_json::Value;

use crate::files::{IDENTITY, VOLUME_ID_FILE, with_path, write_durably};

const HOST_FILE: &str = "HOST";
/// Environment variable with which tests replace the path `/etc/hosts`.
const HOSTS_ENV: &str = "METASTORE_HOSTS_FILE";
/// Separates the namespace from the domain of the Kubernetes cluster in the DNS name of a pod.
const SERVICE_DOMAIN: &str = ".svc.";

/// Returns the DNS name for which a volume with a member's data was made, if that is not the name
/// of this pod.
pub(crate) fn original_host(volume: &Path) -> Option<String> {
    let own = own_host()?;
    match recorded_host(volume) {
        Some(recorded) => (recorded != own).then_some(recorded),
        // Without the file `HOST`, the member's peer URL shows for which pod the volume was made.
        // Its domain is ignored, because it is the domain of the spec, which may be an alias of the
        // kubelet's domain.
        None => peer_host(volume).filter(|peer| without_domain(peer) != without_domain(&own)),
    }
}

/// Records that a volume belongs to this pod. If the volume was recorded for another pod, the
/// volume's own ID is deleted, so that it gets a new one. The reason is that this pod may be a copy
/// of the other pod, with its annotations. These assign the volume with the former ID to a member
/// of the original cluster, so a member would start on it and join that cluster.
pub(crate) fn record_host(volume: &Path) -> io::Result<()> {
    let Some(own) = own_host() else {
        return Ok(());
    };
    match recorded_host(volume) {
        Some(recorded) if recorded == own => return Ok(()),
        Some(_) => remove_if_exists(&volume.join(VOLUME_ID_FILE))?,
        None => {}
    }
    let path = volume.join(HOST_FILE);
    write_durably(volume, &path, &own).map_err(|error| with_path(&path, &error))
}

/// Deletes the recorded host of a volume whose data has been replaced.
pub(crate) fn forget_host(volume: &Path) -> io::Result<()> {
    remove_if_exists(&volume.join(HOST_FILE))
}

fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(with_path(path, &error)),
        _ => Ok(()),
    }
}

/// Returns the DNS name of this pod, which the kubelet writes to `/etc/hosts` before the pod's
/// `hostAliases`.
fn own_host() -> Option<String> {
    let path = std::env::var(HOSTS_ENV).unwrap_or_else(|_| "/etc/hosts".into());
    let hosts = fs::read_to_string(path).ok()?;
    let lines = hosts.lines();
    let lines = lines.take_while(|line| !line.contains("HostAliases"));
    let mut names = lines.filter_map(|line| line.split_whitespace().nth(1));
    let name = names.find(|name| name.contains(SERVICE_DOMAIN))?;
    Some(name.trim_end_matches('.').to_owned())
}

fn recorded_host(volume: &Path) -> Option<String> {
    let host = fs::read_to_string(volume.join(HOST_FILE)).ok()?;
    let host = host.trim();
    host.contains(SERVICE_DOMAIN).then(|| host.to_owned())
}

/// Returns the host of the peer URL with which the member first started, for volumes without a
/// recorded host. The result is `None` for a member that started alone, because such a member may
/// have been moved here by hand, and have run here ever since.
fn peer_host(volume: &Path) -> Option<String> {
    let identity = fs::read_to_string(volume.join(IDENTITY)).ok()?;
    let identity: Value = serde_json::from_str(&identity).ok()?;
    let members = identity["founders"].as_array();
    let mut members = members.filter(|members| members.len() > 1)?.iter();
    let member = members.find(|member| member["id"] == identity["member_id"])?;
    let (_, address) = member["peer_urls"][0].as_str()?.split_once("://")?;
    let (host, _) = address.rsplit_once(':')?;
    host.contains(SERVICE_DOMAIN).then(|| host.to_owned())
}

fn without_domain(host: &str) -> &str {
    host.split_once(SERVICE_DOMAIN)
        .map_or(host, |(name, _)| name)
}
