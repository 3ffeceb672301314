//! Formats the report of `metastore status` as text. The text has four paragraphs: a summary, a
//! table of the members, the findings, and what to do.

use super::report::{Level, Member, Report, Role, duration};
use crate::command::layout::{self, Style, Table};
use crate::command::print::size;

/// The word in the summary for a value that was not observed.
const UNKNOWN: &str = "unknown";

/// Returns the text. Its table is fitted into a width of `columns`.
pub(super) fn format(report: &Report, columns: usize) -> String {
    let mut paragraphs = Vec::new();
    if !report.members.is_empty() {
        paragraphs.push(summary(report));
        let table = layout::arrange(vec![members(report)], columns, usize::MAX);
        let lines = table.into_iter().map(|line| line.text);
        paragraphs.push(lines.filter(|line| !line.is_empty()).collect());
    }

    let findings = report.findings.iter().map(|finding| {
        let level = match finding.level {
            Level::Problem => "PROBLEM",
            Level::Warning => "warning",
            Level::Unknown => "unknown",
        };
        format!("{level}: {}", finding.fact)
    });
    paragraphs.push(findings.collect());
    paragraphs.push(advice(report));

    paragraphs.retain(|lines| !lines.is_empty());
    let paragraphs = paragraphs.iter().map(|lines| lines.join("\n") + "\n");
    Vec::from_iter(paragraphs).join("\n")
}

fn summary(report: &Report) -> Vec<String> {
    let leader = match (&report.leader, report.has_quorum) {
        (_, Some(false)) => "NO LEADER".to_owned(),
        (Some(leader), Some(true)) => format!("leader {leader}"),
        _ => "leader unknown".to_owned(),
    };
    let alarms = report.alarms.as_ref().map(|alarms| match &alarms[..] {
        [] => "none".to_owned(),
        alarms => alarms.join(", "),
    });

    let members = || report.members.iter();
    let damaged = members().filter(|member| member.is_damaged == Some(true));
    let damaged = Vec::from_iter(damaged.map(|member| member.name.as_str()));
    let damage = if !damaged.is_empty() {
        format!("in {}", damaged.join(", "))
    } else if members().all(|member| member.is_damaged == Some(false)) {
        "none reported".to_owned()
    } else {
        UNKNOWN.to_owned()
    };

    let id = or_unknown(report.cluster_id.as_ref());
    vec![
        format!(
            "cluster {id}: {leader}, revision {}",
            or_unknown(report.revision)
        ),
        format!("alarms: {}; damage: {damage}", or_unknown(alarms)),
    ]
}

fn members(report: &Report) -> Table {
    let figures = [
        "ID",
        "ROLE",
        "VERSION",
        "LAG",
        "SIZE/QUOTA",
        "BACKUP",
        "CERT",
    ];
    let mut table = Table::new(&["MEMBER"], &figures);

    for member in &report.members {
        let role = member.role.map(|role| match role {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Learner => "learner",
        });
        let sizes = member.size.map(|bytes| match member.quota {
            Some(quota) => format!("{}/{}", size(bytes), size(quota)),
            None => size(bytes),
        });
        // If the version of the binary is unknown, the cell has the version of etcd that the member
        // reports.
        let api_version = || Some(format!("API {}", member.version.as_ref()?));

        let cells = [
            Some(member.name.clone()),
            Some(member.id.clone()),
            role.map(String::from),
            member.binary_version().or_else(api_version),
            member.lag.map(|lag| lag.to_string()),
            sizes,
            backup(member),
            certificate(member),
        ];
        // A cell that was not observed gets a question mark. With "unknown" in each cell, the table
        // would not fit 80 columns.
        let cells = cells.map(|cell| cell.unwrap_or_else(|| "?".to_owned()));
        table.push(Style::Plain, cells.into());
    }
    table
}

/// Returns the cell with the age of the member's backups, or `None` if that is unknown.
fn backup(member: &Member) -> Option<String> {
    if member.has_backups == Some(false) {
        return Some("none".to_owned());
    }
    member.backup_age_seconds.map(duration)
}

/// Returns the cell with the time until a certificate of the member expires, or `None` if that is
/// unknown.
fn certificate(member: &Member) -> Option<String> {
    if member.has_tls == Some(false) {
        return Some("none".to_owned());
    }
    let left = u64::try_from(member.certificate_seconds_left?);
    Some(left.map_or_else(|_| "expired".to_owned(), duration))
}

/// Returns the numbered steps that the findings advise, each only once.
fn advice(report: &Report) -> Vec<String> {
    let mut steps = Vec::<&String>::new();
    for advice in report.findings.iter().flat_map(|one| &one.advice) {
        // An advice is also left out if an earlier one merely begins with it. For example, the
        // advice for the alarm NOSPACE begins with the advice for a store near its quota.
        if !steps.iter().any(|step| step.starts_with(advice)) {
            steps.push(advice);
        }
    }

    if steps.is_empty() {
        let limit = if report.findings.is_empty() {
            ""
        } else {
            " in what could be observed"
        };
        return vec![format!("nothing to do: no problem was found{limit}")];
    }

    let steps = steps.iter().zip(1..);
    let steps = steps.map(|(advice, number)| format!("{number}. {advice}"));
    std::iter::once("what to do:".to_owned())
        .chain(steps)
        .collect()
}

fn or_unknown(value: Option<impl ToString>) -> String {
    value.map_or_else(|| UNKNOWN.to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::super::diagnose::diagnose;
    use super::super::diagnose::tests::{healthy, stop};
    use super::*;

    #[test]
    fn a_report_ends_with_what_to_do() {
        let mut observation = healthy();
        assert!(
            format(&diagnose(&observation), 80)
                .ends_with("\n\nnothing to do: no problem was found\n")
        );

        stop(&mut observation, 2);
        let expected = "\
cluster c1: leader m1, revision 7
alarms: none; damage: unknown

MEMBER  ID      ROLE  VERSION  LAG    SIZE/QUOTA  BACKUP  CERT
m1       1    leader    0.2.0    0  100 B/1.0 kB      3s   90d
m2       2  follower    0.2.0    0  100 B/1.0 kB      3s   90d
m3       3         ?        ?    ?             ?       ?     ?

PROBLEM: m3 gives no status: https://m3:2379: connection refused

what to do:
1. start it
";
        assert_eq!(format(&diagnose(&observation), 80), expected);
    }
}
