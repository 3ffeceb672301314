//! Detects that a cluster is a copy, with volumes that were cloned from another cluster, by the
//! peer URLs that its running members report. The observation of a cluster applies this to each
//! list of members.
//!
//! A copy is normally detected before its members start, by the init container or by an annotation
//! of its claims. This is the last resort for members of older images on claims without that
//! annotation, which have started although they are a copy.

use std::collections::BTreeMap;

use metastore_plan::names::member_host;
use metastore_plan::{ClusterObject, MemberId, Ordinal, Pod, VolumeContent};
use metastore_proto::etcdserverpb as pb;

use super::cluster::ordinal;

/// The hosts in the peer URLs of another cluster's members, by member ID.
pub(crate) type ForeignHosts = BTreeMap<MemberId, String>;

/// Returns the hosts of the members if all of them are pods of another cluster, and otherwise an
/// empty map. A cluster with only one member is never reported: that member has no peer that it
/// could disturb, and may have been moved here by hand.
pub(crate) fn foreign_hosts(cluster: &ClusterObject, members: &[pb::Member]) -> ForeignHosts {
    let foreign = |member: &pb::Member| {
        let (_, address) = member.peer_urls.first()?.split_once("://")?;
        let (host, _) = address.rsplit_once(':')?;
        let own = ordinal(host.split('.').next()?, &cluster.name);
        let is_own = own.is_some_and(|ordinal| member_host(cluster, ordinal) == host);
        let id = MemberId::new(member.id);
        // A host with `.svc.` is the DNS name of a pod.
        (host.contains(".svc.") && !is_own).then(|| (id, host.to_owned()))
    };
    let hosts: Option<ForeignHosts> = members.iter().map(foreign).collect();
    hosts.filter(|hosts| hosts.len() > 1).unwrap_or_default()
}

/// Marks the volumes that have the data of the `foreign` members as copied. The member IDs must
/// match, because another cluster may respond at an address that was a member's a moment ago.
pub(crate) fn mark_copied(
    mut pods: BTreeMap<Ordinal, Pod>,
    foreign: &ForeignHosts,
) -> BTreeMap<Ordinal, Pod> {
    for pod in pods.values_mut() {
        if let VolumeContent::Member(id) = pod.volume
            && let Some(host) = foreign.get(&id)
        {
            pod.volume = VolumeContent::Copied(host.clone());
        }
    }
    pods
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::observe::interpret::pods::pod_states;
    use crate::testing::default_cluster;

    /// Returns the foreign hosts of members with the IDs 0, 1, … whose peer URLs have these
    /// domains.
    fn foreign(domains: &[&str]) -> ForeignHosts {
        let member = |(id, domain): (u64, &&str)| pb::Member {
            id,
            peer_urls: vec![format!("https://orders-{id}.{domain}:2380")],
            ..pb::Member::default()
        };
        let members: Vec<_> = (0..).zip(domains).map(member).collect();
        foreign_hosts(&default_cluster(), &members)
    }

    const OWN: &str = "orders-peer.shop.svc.cluster.local";
    const OTHER: &str = "orders-peer.live.svc.cluster.local";

    #[test]
    fn members_are_foreign_only_if_all_are_pods_of_another_cluster() {
        assert_eq!(
            foreign(&[OTHER, OTHER])[&MemberId::new(1)],
            format!("orders-1.{OTHER}")
        );
        for domains in [
            &[OWN, OWN][..],
            &[OTHER, OWN],
            &[OTHER],
            &["orders-peer"; 2],
        ] {
            assert_eq!(foreign(domains), ForeignHosts::new(), "{domains:?}");
        }
    }

    #[test]
    fn only_volumes_with_the_data_of_foreign_members_are_copied() {
        let pods = (0..2).map(|ordinal| (ordinal, k8s_openapi::api::core::v1::Pod::default()));
        let mut pods = pod_states(
            &default_cluster(),
            &pods.collect(),
            &BTreeSet::new(),
            &BTreeMap::new(),
        );
        for (pod, id) in pods.values_mut().zip([0, 7]) {
            pod.volume = VolumeContent::Member(MemberId::new(id));
        }
        let pods = mark_copied(pods, &foreign(&[OTHER, OTHER]));
        let copied = VolumeContent::Copied(format!("orders-0.{OTHER}"));
        assert_eq!(pods[&0].volume, copied);
        assert_eq!(pods[&1].volume, VolumeContent::Member(MemberId::new(7)));
    }
}
