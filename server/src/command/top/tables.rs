//! Formats the report of `metastore top` as text: a summary, and then tables of the groups, the
//! quotas of prefixes, the keys and the clients. In the tables, "current" is the size of the
//! current revisions, and "history" that of the old ones, which a compaction frees.

use std::cmp::Reverse;

use super::report::{Client, Group, Key, PrefixQuota, Report};
use crate::command::layout::{self, Line, Style, Table};
use crate::command::print::size;

/// The cell of a figure or a name that does not exist.
const NONE: &str = "-";
/// From this width on, all totals of the clients fit beside their rates.
const MIN_WIDE_COLUMNS: usize = 110;

/// Returns at most `rows` lines, whose tables are fitted into a width of `columns`. Rows at the end
/// of the tables are left out if they do not fit.
pub(super) fn lines(report: &Report, columns: usize, rows: usize) -> Vec<Line> {
    let mut lines = summary(report);
    let tables = [
        groups(report),
        prefix_quotas(&report.prefix_quotas),
        keys("LARGEST KEY", &report.largest_keys),
        keys("MOST REWRITTEN KEY", &report.most_rewritten_keys),
        clients(&report.clients, columns),
    ];
    let remaining = rows.saturating_sub(lines.len());
    lines.extend(layout::arrange(tables.into(), columns, remaining));
    lines.truncate(rows);
    lines
}

fn summary(report: &Report) -> Vec<Line> {
    let sum = |figure: fn(&Group) -> u64| report.groups.iter().map(figure).sum::<u64>();
    let mut source = format!("{} at revision {}", report.source, report.revision);
    if let Some(file_size) = report.file_size {
        source += &format!("; the file has {}", size(file_size));
    } else if report.members > 1 {
        source += &format!("; watchers and clients of {} members", report.members);
    }

    let of_quota = |quota| {
        let percent = report.size.saturating_mul(100) / quota;
        format!(" of {} ({percent} %)", size(quota))
    };
    let sizes = format!(
        "size {}{}: keys {}, current {}, history {}",
        size(report.size),
        report.quota.map(of_quota).unwrap_or_default(),
        sum(|group| group.keys),
        size(sum(|group| group.bytes)),
        size(sum(|group| group.history_bytes)),
    );
    let mut lines = vec![Style::Plain.line(source), Style::Summary.line(sizes)];

    if report.has_leader == Some(false) {
        let warning = "NO LEADER: writes fail; `metastore status` says what to do";
        lines.push(Style::Warning.line(warning.to_owned()));
    }
    for alarm in report.alarms.iter().flatten() {
        let warning = format!("ALARM {alarm}: writes fail; `metastore status` says what to do");
        lines.push(Style::Warning.line(warning));
    }

    // The table of groups marks each group above its share with "!", which this line explains.
    let has_mark = report.groups.iter().any(|group| group.is_above_share);
    if has_mark && let Some(share) = report.group_quota {
        let effect = if report.is_group_quota_enforced {
            "enforced"
        } else {
            "not enforced"
        };
        let share = size(share);
        let legend = format!("! exceeds the share of one group, with history: {share}, {effect}");
        lines.push(Style::Warning.line(legend));
    }

    let note = |note| Style::Warning.line(format!("note: {note}"));
    lines.extend(report.notes.iter().map(note));
    lines
}

fn groups(report: &Report) -> Table {
    let is_file = report.file_size.is_some();
    let figures: &[&str] = if is_file {
        &["KEYS", "CURRENT", "HISTORY", "REVISIONS"]
    } else {
        &["KEYS", "CURRENT", "HISTORY", "WRITES/S", "WATCHERS"]
    };
    let mut table = Table::new(&["GROUP"], figures);

    for group in &report.groups {
        let name = match group.prefix.as_str() {
            _ if group.is_other => "(other groups)",
            "" => "(no prefix)",
            prefix => prefix,
        };
        let (style, mark) = if group.is_above_share {
            (Style::Warning, "! ")
        } else {
            (Style::Plain, "")
        };

        let mut cells = vec![
            format!("{mark}{name}"),
            group.keys.to_string(),
            size(group.bytes),
            size(group.history_bytes),
        ];
        if is_file {
            cells.push(or_none(group.revisions));
        } else {
            let rate = group.writes_per_second.map(|rate| format!("{rate:.1}"));
            cells.extend([or_none(rate), or_none(group.watchers)]);
        }
        table.push(style, cells);
    }
    table
}

fn prefix_quotas(quotas: &[PrefixQuota]) -> Table {
    let figures = ["KEYS", "CURRENT", "HISTORY", "MAX KEYS", "MAX SIZE"];
    let mut table = Table::new(&["PREFIX QUOTA"], &figures);
    for quota in quotas {
        let cells = vec![
            quota.prefix.clone(),
            quota.keys.to_string(),
            size(quota.bytes),
            size(quota.history_bytes),
            or_none(quota.max_keys),
            or_none(quota.max_bytes.map(size)),
        ];
        table.push(Style::Plain, cells);
    }
    table
}

fn keys(title: &str, keys: &[Key]) -> Table {
    let mut table = Table::new(&[title], &["CURRENT", "HISTORY", "REVISIONS"]);
    for key in keys {
        let cells = vec![
            key.key.clone(),
            // A current size of 0 means that the key is deleted.
            or_none((key.bytes > 0).then(|| size(key.bytes))),
            size(key.history_bytes),
            key.revisions.to_string(),
        ];
        table.push(Style::Plain, cells);
    }
    table
}

/// Returns the table of the clients, with the currently busiest first.
fn clients(clients: &[Client], columns: usize) -> Table {
    let is_wide = columns >= MIN_WIDE_COLUMNS;
    let totals: &[&str] = if is_wide { &["IN", "OUT", "TIME"] } else { &[] };
    let figures = [&["REQUESTS"], totals, &["REQ/S", "IN/S", "OUT/S", "TIME/S"]].concat();
    let mut table = Table::new(&["CLIENT", "USER", "ADDRESS"], &figures);

    let name = |name: &str| or_none((!name.is_empty()).then_some(name));
    let whole = |rate: Option<f64>| rate.map(|rate| rate.round() as u64);

    let mut clients = Vec::from_iter(clients);
    clients.sort_by_key(|client| {
        Reverse([client.microseconds_per_second, client.sent_bytes_per_second].map(whole))
    });

    for client in clients {
        let mut cells = vec![
            name(if client.is_other {
                "(other clients)"
            } else {
                &client.common_name
            }),
            name(&client.user),
            name(&client.address),
            client.requests.to_string(),
        ];
        if is_wide {
            cells.extend([client.received_bytes, client.sent_bytes].map(size));
            cells.push(duration(client.microseconds));
        }
        cells.extend([
            or_none(client.requests_per_second.map(|rate| format!("{rate:.1}"))),
            or_none(whole(client.received_bytes_per_second).map(size)),
            or_none(whole(client.sent_bytes_per_second).map(size)),
            or_none(whole(client.microseconds_per_second).map(duration)),
        ]);
        table.push(Style::Plain, cells);
    }
    table
}

fn or_none(value: Option<impl ToString>) -> String {
    value.map_or_else(|| NONE.to_owned(), |value| value.to_string())
}

fn duration(microseconds: u64) -> String {
    let seconds = microseconds as f64 / 1e6;
    match seconds {
        ..1.0 => format!("{} ms", microseconds / 1000),
        ..600.0 => format!("{seconds:.1} s"),
        ..36_000.0 => format!("{:.0} min", seconds / 60.0),
        _ => format!("{:.0} h", seconds / 3600.0),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::super::report::tests::sample;
    use super::*;

    fn text(report: &Report, columns: usize, rows: usize) -> String {
        let lines = lines(report, columns, rows).into_iter();
        lines.map(|line| line.text + "\n").collect()
    }

    #[test]
    fn members_have_a_summary_and_five_tables() {
        let samples = [1, 2].map(|id| sample(id, "/registry/pods/"));
        let mut report = Report::of_members(&samples, &[]).unwrap();
        report.groups[0].writes_per_second = Some(12.34);
        report.notes.push("http://m3: no response".into());
        assert_eq!(
            text(&report, 80, 24),
            "\
http://m1 at revision 77; watchers and clients of 2 members
size 620 kB of 1.0 MB (62 %): keys 50, current 100 kB, history 500 kB
! exceeds the share of one group, with history: 500 kB, not enforced
note: http://m3: no response

GROUP                      KEYS  CURRENT  HISTORY  WRITES/S  WATCHERS
! /registry/pods/            50   100 kB   500 kB      12.3         4

PREFIX QUOTA               KEYS  CURRENT  HISTORY  MAX KEYS  MAX SIZE
/registry/pods/              50   100 kB   500 kB        60         -

LARGEST KEY                               CURRENT  HISTORY  REVISIONS
/registry/pods/                            2.0 kB    48 kB         25

MOST REWRITTEN KEY                        CURRENT  HISTORY  REVISIONS
/registry/pods/                            2.0 kB    48 kB         25

CLIENT           USER  ADDRESS   REQUESTS  REQ/S  IN/S  OUT/S  TIME/S
/registry/pods/  -     10.0.0.1        18      -     -      -       -
"
        );
    }

    #[test]
    fn alarms_and_a_missing_leader_follow_the_summary() {
        let mut samples = [1, 2].map(|id| sample(id, "/a/"));
        samples[1].status = Err("http://m2: timeout".into());
        let status = samples[0].status.as_mut().unwrap();
        status.leader = 0;
        status.errors = vec!["memberID:1 alarm:NOSPACE".into()];
        let text = text(&Report::of_members(&samples, &[]).unwrap(), 80, 24);
        let lines = Vec::from_iter(text.lines());
        assert!(lines[2].starts_with("NO LEADER"), "{text}");
        assert!(lines[3].starts_with("ALARM NOSPACE"), "{text}");
        assert!(text.contains("unknown: http://m2: timeout"), "{text}");
    }

    #[test]
    fn a_file_has_revisions_instead_of_writes_and_watchers() {
        let mut usage = sample(1, "").usage;
        (usage.quota, usage.group_quota) = (0, 0);
        let report = Report::of_file(Path::new("a.db"), 2_000_000, &usage);
        assert_eq!(
            text(&report, 80, 5),
            "\
a.db at revision 77; the file has 2.0 MB
size 620 kB: keys 50, current 100 kB, history 500 kB

GROUP        KEYS  CURRENT  HISTORY  REVISIONS
(no prefix)    50   100 kB   500 kB        300
"
        );
    }

    #[test]
    fn the_client_that_is_busy_now_comes_first() {
        let mut report = Report::of_members(&[sample(1, "a"), sample(2, "b")], &[]).unwrap();
        let client = &mut report.clients[1];
        client.requests_per_second = Some(2.5);
        client.received_bytes_per_second = Some(100.0);
        client.sent_bytes_per_second = Some(2e3);
        client.microseconds_per_second = Some(4e4);
        let expected = "\
CLIENT  USER  ADDRESS   REQUESTS      IN     OUT   TIME  REQ/S   IN/S   OUT/S  TIME/S
b       -     10.0.0.1         9  1.0 kB  3.0 kB  1.5 s    2.5  100 B  2.0 kB   40 ms
a       -     10.0.0.1         9  1.0 kB  3.0 kB  1.5 s      -      -       -       -
";
        let text = text(&report, MIN_WIDE_COLUMNS, 99);
        assert!(text.ends_with(expected), "{text}");
    }
}
