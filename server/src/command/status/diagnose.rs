//! Turns what `metastore status` has observed into a report with findings and advice, without any
//! I/O. A finding here is one line of the report: a problem, a warning, or something that could not
//! be observed. This file checks the cluster as a whole, and `member` checks a single member.
//!
//! Guarantees that a response counts for the member whose ID it has, at whichever URL it was
//! received. The report has a problem unless a quorum has confirmed a read and every listed member
//! has given its status.

mod findings;
mod member;
#[cfg(test)]
pub(super) mod tests;

use std::collections::BTreeSet;

use metastore_files::printable_line;
use metastore_proto::etcdserverpb::{Member as ListedMember, StatusResponse};

use super::observation::{self, Endpoint, Observation, Validity};
use super::report::{Certificate, Kind, Level, Member, Report, Role, duration};
use crate::command::member_error::MemberError;
use findings::{Findings, fact_of};

/// A certificate is a problem this long before it expires, or during the last sixth of its validity
/// if that is shorter. The operator uses the same rule.
const CERTIFICATE_MARGIN_SECONDS: i64 = 14 * 86_400;

struct Diagnosis<'o> {
    observation: &'o Observation,
    /// The endpoints that do not belong to another cluster.
    endpoints: Vec<&'o Endpoint>,
    /// The newest list of the cluster's members, if any member has returned one.
    listed: Option<&'o [ListedMember]>,
    findings: Findings,
    certificates: Vec<Certificate>,
}

pub(super) fn diagnose(observation: &Observation) -> Report {
    // The first endpoint that has given a status determines which cluster is diagnosed. An endpoint
    // without a status is assumed to belong to it.
    let cluster_id = observation::cluster_id(&observation.endpoints);
    let is_own = |endpoint: &&Endpoint| {
        endpoint
            .cluster_id()
            .is_none_or(|id| Some(id) == cluster_id)
    };
    let mut diagnosis = Diagnosis {
        observation,
        endpoints: observation.endpoints.iter().filter(is_own).collect(),
        listed: observation::listed_members(&observation.endpoints),
        findings: Findings::default(),
        certificates: Vec::new(),
    };

    let mut ids = Vec::from_iter(diagnosis.member_ids());
    ids.sort_by_key(|id| diagnosis.name(*id));
    let members = Vec::from_iter(ids.into_iter().map(|id| diagnosis.check_member(id)));
    diagnosis.check_given_endpoints(cluster_id);
    let has_quorum = diagnosis.check_quorum();
    let alarms = diagnosis.check_alarms(&members);
    diagnosis.compare(&members);
    for (name, validity) in &observation.own_certificates {
        diagnosis.check_certificate(name, *validity);
    }

    let leader = diagnosis.leader(has_quorum);
    let findings = diagnosis.findings.into_sorted();
    Report {
        has_problems: findings.iter().any(|one| one.level == Level::Problem),
        cluster_id: cluster_id.map(|id| format!("{id:x}")),
        has_quorum,
        leader,
        revision: members.iter().filter_map(|member| member.revision).max(),
        alarms,
        members,
        certificates: diagnosis.certificates,
        findings,
    }
}

impl<'o> Diagnosis<'o> {
    /// Returns the IDs of the listed members. Without a list, it returns those of the members that
    /// have responded.
    fn member_ids(&self) -> BTreeSet<u64> {
        match self.listed {
            Some(listed) => listed.iter().map(|member| member.id).collect(),
            None => self
                .endpoints
                .iter()
                .filter_map(|one| one.member_id())
                .collect(),
        }
    }

    fn listed_member(&self, id: u64) -> Option<&'o ListedMember> {
        self.listed?.iter().find(|member| member.id == id)
    }

    /// Returns the name of a member, or its ID if the name is unknown.
    fn name(&self, id: u64) -> String {
        match self.listed_member(id) {
            Some(member) if !member.name.is_empty() => printable_line(&member.name).into_owned(),
            _ => format!("{id:x}"),
        }
    }

    /// Returns the endpoint at which a member has responded. Among several, it prefers one with a
    /// status, and then one whose metrics are those of this member, and not of a proxy or of
    /// another member behind the same URL.
    fn endpoint(&self, id: u64) -> Option<&'o Endpoint> {
        let endpoints = self.endpoints.iter().copied();
        let own = endpoints.filter(|endpoint| endpoint.member_id() == Some(id));
        own.min_by_key(|endpoint| (endpoint.status.is_err(), endpoint.own_metrics().is_none()))
    }

    fn statuses(&self) -> impl Iterator<Item = &'o StatusResponse> {
        let endpoints = self.endpoints.iter().copied();
        endpoints.filter_map(|endpoint| endpoint.status.as_ref().ok())
    }

    /// Returns the name of the leader of the newest term. Returns `None` if the quorum is lost,
    /// because a member may still name a leader that no longer has a quorum.
    fn leader(&self, has_quorum: Option<bool>) -> Option<String> {
        // A leader of 0 means that the member knows none.
        let led = self.statuses().filter(|status| status.leader != 0);
        let newest = led.max_by_key(|status| status.raft_term)?;
        (has_quorum != Some(false)).then(|| self.name(newest.leader))
    }

    /// Adds the findings about one member, and returns its row of the report.
    fn check_member(&mut self, id: u64) -> Member {
        let mut member = Member {
            id: format!("{id:x}"),
            name: self.name(id),
            ..Member::default()
        };
        let endpoint = self.endpoint(id);
        if let Some(endpoint) = endpoint {
            // The lag is measured from the highest committed position in the log. Only members that
            // know a leader count for it: without a leader, a member that does not respond may know
            // of later entries.
            let led = self.statuses().filter(|status| status.leader != 0);
            let committed = led.map(StatusResponse::committed_position).max();
            member::describe(&mut member, endpoint, committed);
            member::check(&member, endpoint, &mut self.findings);
        } else if let Some(listed) = self.listed_member(id) {
            self.explain_absence(&member, listed);
        }

        self.check_certificates(id, endpoint, &mut member);
        member
    }

    /// Reports why a listed member has not responded.
    fn explain_absence(&mut self, member: &Member, listed: &ListedMember) {
        let Member { name, id, .. } = member;
        if listed.client_urls.is_empty() {
            return self.findings.problem(
                Kind::Unreachable,
                &format!("{name} was added, but has never started"),
                &format!("start it, or wait if --auto-repair is replacing it; otherwise run `etcdctl member remove {id}`"),
            );
        }

        let mut asked = self.observation.endpoints.iter();
        let endpoint = asked.find(|endpoint| listed.client_urls.contains(&endpoint.url));
        match endpoint.map(|endpoint| (endpoint, &endpoint.status)) {
            Some((endpoint, _)) if endpoint.is_waiting_to_switch() => {
                member::report_waiting(name, &mut self.findings);
            }
            Some((_, Err(error))) => {
                let subject = format!("{name} gives no status: ");
                self.findings.explained(Kind::Unreachable, &subject, error);
            }
            _ => self.findings.problem(
                Kind::Unreachable,
                &format!("{name} does not respond at the URL that it advertises, though another member may"),
                "name every member in --endpoints, or correct its --advertise-client-urls",
            ),
        }
    }

    /// Checks the certificates of a member's client port and peer port, and notes in its row
    /// whether it uses TLS and when the first one expires.
    fn check_certificates(&mut self, id: u64, endpoint: Option<&Endpoint>, member: &mut Member) {
        let name = &member.name;
        let mut expiries = Vec::new();
        // The row says "no TLS", or gives a time, only if both ports could be observed.
        let mut is_complete = endpoint.is_some() && self.listed.is_some();

        let is_secure = |endpoint: &&Endpoint| {
            endpoint.url.starts_with("https:") || endpoint.url.starts_with("unixs:")
        };
        let unread = "it could not be read".to_owned();
        // For each port, `None` means that it is not known to use TLS.
        let client = endpoint.filter(is_secure);
        let client = client.map(|endpoint| endpoint.certificate.ok_or(&unread));

        let mut peers = self.observation.peer_certificates.iter();
        let peer = peers.find(|(member, _)| *member == id);
        let peer = peer.map(|(_, certificate)| certificate.as_ref().copied());

        for (port, certificate) in [("client", client), ("peer", peer)] {
            let name = format!("the certificate of the {port} port of {name}");
            match certificate {
                None => {}
                Some(Ok(validity)) => {
                    self.check_certificate(&name, validity);
                    expiries.push(validity.not_after);
                }
                // A member that is absent has its own finding.
                Some(Err(_)) if endpoint.is_none() => {}
                Some(Err(error)) => {
                    is_complete = false;
                    let fact = format!("{name}: {}", fact_of(error));
                    self.findings.unknown(Kind::Certificate, &fact);
                }
            }
        }

        if client.is_some() || peer.is_some() {
            member.has_tls = Some(true);
        } else if is_complete {
            member.has_tls = Some(false);
        }
        if is_complete {
            let first = expiries.into_iter().min();
            member.certificate_seconds_left = first.map(|expiry| expiry - self.observation.now);
        }
    }

    fn check_certificate(&mut self, name: &str, validity: Validity) {
        self.certificates.push(Certificate {
            name: printable_line(name).into_owned(),
            not_after: validity.not_after,
        });

        let left = validity.not_after - self.observation.now;
        let margin = CERTIFICATE_MARGIN_SECONDS.min((validity.not_after - validity.not_before) / 6);
        let time = duration(left.unsigned_abs());
        let fact = match left {
            ..0 => format!("{name} has expired {time} ago"),
            _ if left < margin => format!("{name} expires in {time}"),
            _ => return,
        };
        let advice = "renew the certificate; a member uses its new files without a restart";
        self.findings.problem(Kind::Certificate, &fact, advice);
    }

    /// Reports each endpoint that the user has named, and at which no member of this cluster
    /// responds.
    fn check_given_endpoints(&mut self, cluster_id: Option<u64>) {
        let ids = self.member_ids();
        let listed = self.listed.unwrap_or_default();
        // The URL of an absent member already has a finding from `explain_absence`.
        let is_reported = |url: &String| {
            let mut absent = listed.iter().filter(|one| self.endpoint(one.id).is_none());
            absent.any(|member| member.client_urls.contains(url))
        };
        let given = self.observation.endpoints.iter().filter(|one| one.is_given);
        let given = Vec::from_iter(given.map(|one| (one, is_reported(&one.url))));

        for (endpoint, is_reported) in given {
            let url = &endpoint.url;
            let is_member = endpoint.member_id().is_some_and(|id| ids.contains(&id));
            match (&endpoint.status, endpoint.cluster_id()) {
                (_, Some(id)) if Some(id) != cluster_id => self.findings.problem(
                    Kind::OtherCluster,
                    &format!("{url} belongs to another cluster, {id:x}"),
                    "correct --endpoints; if both should be one cluster, keep clients from the wrong side, and save a snapshot of each",
                ),
                _ if is_member => {}
                (Err(_), _) if is_reported => {}
                (Err(error), _) => self.findings.explained(Kind::Unreachable, "", error),
                (Ok(_), _) => self.findings.problem(
                    Kind::Membership,
                    &format!("{url} is not a member of the cluster"),
                    "stop that server, and remove its URL from the endpoints of clients",
                ),
            }
        }
    }

    /// Returns whether a quorum has confirmed a read, and adds the findings about that. Returns
    /// `None` if the responses prove neither a quorum nor its loss.
    fn check_quorum(&mut self) -> Option<bool> {
        let ids = self.member_ids();
        let responding =
            Vec::from_iter(ids.iter().filter_map(|id| Some((*id, self.endpoint(*id)?))));
        if responding.iter().any(|(_, one)| one.has_confirmed_read()) {
            for (id, endpoint) in responding {
                self.check_reads(id, endpoint);
            }
            return Some(true);
        }

        if responding.is_empty() {
            self.findings.unknown(
                Kind::Quorum,
                "the state of the cluster, because no member responds",
            );
            return None;
        }

        // A learner is not asked for a read, and keeps naming a leader that is gone.
        let responding =
            Vec::from_iter(responding.into_iter().filter(|(_, one)| !one.is_learner()));
        if responding.is_empty() {
            self.findings.problem(
                Kind::Quorum,
                "only learners respond, which cannot confirm the quorum",
                "name a voting member in --endpoints, and start those that are down",
            );
            return None;
        }

        // No read has succeeded at this point, so each `read` that is set is an error. If the
        // member has refused even its local list of members, which needs no quorum, it has rejected
        // the request itself, for example because of the user. Its failed read then says nothing
        // about the quorum.
        let has_failed = |one: &Endpoint| one.has_leader() == Some(false) || one.read.is_some();
        let is_rejected = |one: &Endpoint| one.read.is_some() && one.members.is_err();
        let rejected = responding.iter().find(|(_, one)| is_rejected(one));
        if rejected.is_none() && responding.iter().all(|(_, one)| has_failed(one)) {
            self.report_lost_quorum();
            return Some(false);
        }

        let subject = "no member has confirmed the quorum";
        // The loss of the quorum is not proven. There are three cases: a member has rejected the
        // request, no member has given a status, or a voter was not asked for a read and is not
        // known to lack a leader.
        match responding
            .iter()
            .find_map(|(_, one)| one.members.as_ref().err())
        {
            Some(error) if rejected.is_some() => {
                self.findings
                    .explained(Kind::Quorum, &format!("{subject}: "), error);
            }
            _ if self.statuses().next().is_none() => {
                self.findings.unknown(
                    Kind::Quorum,
                    "the quorum, the other members, alarms and damage",
                );
            }
            _ => self.findings.problem(
                Kind::Quorum,
                subject,
                "name every voting member in --endpoints",
            ),
        }
        None
    }

    /// Reports a member that cannot serve reads, although another member has confirmed the quorum.
    fn check_reads(&mut self, id: u64, endpoint: &Endpoint) {
        // Damage, a full disk and a hung disk have their own findings, with the advice that helps.
        let is_hung = endpoint.own_metrics().is_some_and(member::is_disk_hung);
        if endpoint.is_damaged() || endpoint.is_disk_full() || is_hung {
            return;
        }

        let name = self.name(id);
        // After a majority has switched to MetaStore, a member that still runs etcd is left behind.
        // A member is known to run etcd only if its own metrics were read.
        let is_left_behind = endpoint.own_metrics().is_some()
            && !endpoint.is_metastore()
            && self
                .endpoints
                .iter()
                .any(|one| one.is_metastore() && one.has_confirmed_read());
        let advice = if is_left_behind {
            "switch this member to MetaStore, too: its etcd cannot follow the others"
        } else {
            "check the network between its peer port and the other members, and its log"
        };

        if endpoint.has_leader() == Some(false) {
            let fact = format!("{name} has no leader, unlike other members");
            self.findings.problem(Kind::Quorum, &fact, advice);
        } else if let Some(Err(error)) = &endpoint.read {
            let fact = format!("{name} serves no consistent reads: {}", fact_of(error));
            self.findings.problem(Kind::Lag, &fact, advice);
        }
    }

    fn report_lost_quorum(&mut self) {
        let start = "start the members that are down, and delete no data directory. Only if a majority is lost for good, \
                     follow \"Recover from permanent quorum loss\" in the manual";
        let fact = "there is no leader with a quorum, so writes fail";
        let Some(listed) = self.listed else {
            self.findings.unknown(Kind::Membership, "the other members");
            return self.findings.problem(Kind::Quorum, fact, start);
        };

        let voters = Vec::from_iter(listed.iter().filter(|member| !member.is_learner));
        let responding = voters.iter().filter(|one| self.endpoint(one.id).is_some());
        let responding = responding.count();
        let majority = voters.len() / 2 + 1;
        // If a majority responds and no member is damaged, no member needs to be started, and the
        // advice is about the network between them.
        let advice = if responding < majority || self.endpoints.iter().any(|one| one.is_damaged()) {
            start
        } else {
            "check that the members reach each other's peer ports, and their names and peer certificates; an election takes a \
             few seconds"
        };
        let fact = format!(
            "{fact}: {responding} of {} voters respond, and it takes {majority}",
            voters.len()
        );
        self.findings.problem(Kind::Quorum, &fact, advice);
    }

    /// Reports each alarm, and returns their names. Returns `None` if no member has given its
    /// status.
    fn check_alarms(&mut self, members: &[Member]) -> Option<Vec<String>> {
        self.statuses().next()?;

        let mut alarms = BTreeSet::new();
        for text in self.statuses().flat_map(|status| &status.errors) {
            if let MemberError::Alarm { name, member } = MemberError::parse(text) {
                alarms.insert((name, member));
            }
        }

        let responding = members.iter().find(|member| member.endpoint.is_some());
        let space_advice = responding.map_or("", member::space_advice);
        for (alarm, member) in &alarms {
            let (effect, advice) = match *alarm {
                "NOSPACE" => (
                    ", so writes are rejected",
                    format!("{space_advice}; then run `etcdctl alarm disarm`"),
                ),
                "CORRUPT" => (
                    ": the members have different data",
                    "find the member that differs with `etcdctl endpoint hashkv --cluster`, and replace it; only then run \
                     `etcdctl alarm disarm`".to_owned(),
                ),
                _ => ("", "read the log of the member".to_owned()),
            };
            let subject = match *member {
                0 => "the cluster".to_owned(),
                id => self.name(id),
            };
            let fact = format!("the alarm {alarm} is raised for {subject}{effect}");
            self.findings.problem(Kind::Alarm, &fact, &advice);
        }

        let names = alarms
            .iter()
            .map(|(name, _)| printable_line(name).into_owned());
        Some(BTreeSet::from_iter(names).into_iter().collect())
    }

    /// Reports what shows only when all members are compared, such as different versions.
    fn compare(&mut self, members: &[Member]) {
        let versions = BTreeSet::from_iter(members.iter().filter_map(Member::binary_version));
        if versions.len() > 1 {
            let versions = Vec::from_iter(versions).join(", ");
            let fact = format!("the members have different versions: {versions}");
            self.findings
                .warning(Kind::Versions, &fact, "finish the upgrade");
        }

        let leaders = members.iter().filter(|one| one.role == Some(Role::Leader));
        if leaders.count() > 1 {
            self.findings.problem(
                Kind::Quorum,
                "several members take themselves for the leader",
                "run this command again, because an election may be under way; if that stays, check the network between the members",
            );
        }

        let has_backups = |member: &Member| member.has_backups == Some(true);
        if !members.is_empty() && !members.iter().any(has_backups) {
            let fact = "the age of backups: no member shows any in its --backup-dir";
            self.findings.unknown(Kind::Backup, fact);
        }

        if members
            .iter()
            .any(|member| member.is_metastore == Some(false))
        {
            self.findings.unknown(
                Kind::Disk,
                "the free disk space, which etcd does not report",
            );
        }
    }
}
