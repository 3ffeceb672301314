//! `metastore history` and `metastore snapshot serve`

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use metastore_harness::requests::{all, put};
use metastore_harness::{Clients, Signal, connect};
use rand::RngExt;
use rand::seq::IteratorRandom;
use serde_json::Value;
use tokio::time::timeout;

use crate::mistakes::sequence::keys::{BUSY_KEYS, key_name};
use crate::mistakes::sequence::own_backups::format_time;
use crate::mistakes::sequence::processes::path_flag;
use crate::mistakes::sequence::{Sequence, TIMEOUT};
use crate::mistakes::step::Backups;
use crate::mistakes::timeline::{Burst, Items, Listing, PREFIX, State, Version, by_key};
use crate::mistakes::verdict::{Violation, require};

/// A listing that was confirmed.
pub(super) struct Found {
    pub(super) listing: Listing,
    /// The number of its history in the directory.
    history: u32,
}

impl Found {
    pub(super) fn flags_for(&self, revision: i64) -> Vec<String> {
        vec![
            format!("--until-revision={revision}"),
            history_flag(self.history),
        ]
    }
}

impl Sequence {
    pub(super) async fn list_versions(&mut self, backups: Backups) -> Result<()> {
        let key = key_name(self.random.random_range(0..BUSY_KEYS));
        let flags = [format!("--key={key}"), "--value".to_owned()];
        let parse = |items: &[Value]| {
            let versions = items.iter().map(parse_version).collect::<Option<_>>()?;
            Some(Items::Versions(key, versions))
        };
        self.list(backups, &flags, parse).await.map(drop)
    }

    pub(super) async fn list_deletions(&mut self, backups: Backups) -> Result<Option<Found>> {
        let flags = ["--deleted".to_owned(), format!("--prefix={PREFIX}")];
        let parse = |items: &[Value]| {
            let bursts = items.iter().map(parse_burst).collect::<Option<_>>()?;
            Some(Items::Bursts(bursts))
        };
        self.list(backups, &flags, parse).await
    }

    /// Serves one of the revisions that `history` offers, and one of the quiet times.
    pub(super) async fn serve_past(&mut self, backups: Backups) -> Result<()> {
        let Some(found) = self.list_deletions(backups).await? else {
            return Ok(());
        };
        let offered = found.listing.ranges.iter().cloned().flatten();
        let revision = offered.choose(&mut self.random).context("no revision")?;
        let state = self.serve(backups, &found.flags_for(revision)).await?;
        let state = state.ok_or(Violation::FalseAlarm(0))?;
        let pasts = self
            .timeline_of(backups)
            .find_pasts(&found.listing, revision);
        let is_requested = state.revision == revision && pasts.contains(&state.keys);
        require(is_requested, Violation::WrongPast(state.revision))?;

        let quiet_states = self.commands.quiet_states.clone().into_iter();
        let served = quiet_states.filter(|(_, states)| !states.is_empty());
        let Some((time, states)) = served.choose(&mut self.random) else {
            return Ok(());
        };
        let flags = [format!("--until-time={}", format_time(time)?)];
        if let Some(state) = self.serve(backups, &flags).await? {
            require(states.contains(&state), Violation::WrongTime(0))?;
            self.statistics
                .count("served states", "that were right for a time");
        }
        Ok(())
    }

    /// Returns the state that `snapshot serve` shows, or `None` if it refuses.
    pub(super) async fn serve(
        &mut self,
        backups: Backups,
        flags: &[String],
    ) -> Result<Option<State>> {
        let arguments = self.past_arguments(backups, flags);
        let mut process = self.spawn_command("snapshot serve", &arguments)?;
        let is_endpoint = |line: &str| line.starts_with("unix://");
        let Ok(endpoint) = process.wait_for_line(is_endpoint, TIMEOUT).await else {
            let output = self.finish_command("snapshot serve", process).await?;
            require(!output.has_succeeded, Violation::NoReason(0))?;
            return Ok(None);
        };

        let mut kv = Clients::new(connect(endpoint.trim()).await?).kv;
        let written = timeout(TIMEOUT, kv.put(put(key_name(0), "in the past"))).await?;
        let response = timeout(TIMEOUT, kv.range(all())).await??.into_inner();
        drop(kv);
        process.signal(Signal::TERM)?;
        self.finish_command("snapshot serve", process).await?;

        let state = State {
            revision: response.header.context("no header")?.revision,
            keys: by_key(response.kvs),
        };
        self.note(
            0,
            format!("has had revision {} for {flags:?}", state.revision),
        );
        let is_real = written.is_err() && self.timeline_of(backups).has_state(&state);
        require(is_real, Violation::WrongPast(state.revision))?;
        self.statistics.count("served states", "that have existed");
        Ok(Some(state))
    }

    /// Returns the last revision of each history that `snapshot status` prints, by its number.
    pub(super) async fn read_ends(&self, backups: Backups) -> Result<BTreeMap<u32, i64>> {
        let directory = self.directory_of(backups);
        let (lines, _) = self.output("snapshot status", &directory).await?;
        Ok(lines.iter().filter_map(|line| parse_end(line)).collect())
    }

    pub(super) fn past_arguments(&self, backups: Backups, flags: &[String]) -> Vec<String> {
        let mut arguments = vec![
            self.directory_of(backups).display().to_string(),
            path_flag("temp-dir", self.cluster.directory()),
            // The default follows the disk, which may be fuller than that.
            "--reserve-bytes=0".to_owned(),
        ];
        arguments.extend_from_slice(flags);
        arguments
    }

    /// Runs `history`, which may refuse only backups that are absent or damaged.
    async fn list(
        &mut self,
        backups: Backups,
        flags: &[String],
        parse_items: impl FnOnce(&[Value]) -> Option<Items>,
    ) -> Result<Option<Found>> {
        let ends = self.read_ends(backups).await?;
        let must_succeed = !self.is_damaged(backups) && !ends.is_empty();
        let history = match ends.last_key_value() {
            Some((last, _)) if backups != Backups::FirstHistory => *last,
            _ => 1,
        };
        let mut arguments = self.past_arguments(backups, flags);
        arguments.extend([
            history_flag(history),
            "--since=1h".to_owned(),
            "--write-out=json".to_owned(),
        ]);
        let process = self.spawn_command("history", &arguments)?;
        let output = self.finish_command("history", process).await?;
        if !output.has_succeeded {
            require(!must_succeed, Violation::FalseAlarm(0))?;
            return Ok(None);
        }

        let report = output.objects.first().context("history prints no report")?;
        self.note(0, format!("has had {report}"));
        let listing = parse_listing(report, parse_items).context("a field is missing")?;
        require(
            self.timeline_of(backups).confirms(&listing),
            Violation::WrongListing,
        )?;
        if ends.len() > 1 {
            self.statistics
                .count("listings", "of one of several histories");
        } else {
            self.statistics.count("listings", "of the only history");
        }
        Ok(Some(Found { listing, history }))
    }
}

pub(super) fn history_flag(number: u32) -> String {
    format!("--history={number}")
}

/// Returns the history and the revision of a row. A single history has no number there.
fn parse_end(line: &str) -> Option<(u32, i64)> {
    let mut fields = line.split(", ").skip(3);
    let revision = fields.next()?.parse().ok()?;
    Some((fields.next().unwrap_or("1").parse().ok()?, revision))
}

fn parse_listing(
    report: &Value,
    parse_items: impl FnOnce(&[Value]) -> Option<Items>,
) -> Option<Listing> {
    let items = report["items"].as_array()?;
    let ranges = report["revisions"].as_array()?.iter();
    let ranges = ranges.map(|ends| Some(ends[0].as_i64()?..=ends[1].as_i64()?));
    let way_back = |item: &Value| Some((item["revision"].as_i64()?, item["goBackTo"].as_i64()));
    Some(Listing {
        ranges: ranges.collect::<Option<_>>()?,
        items: parse_items(items)?,
        ways_back: items.iter().map(way_back).collect::<Option<_>>()?,
    })
}

fn parse_version(item: &Value) -> Option<Version> {
    let value = item["value"].as_str().unwrap_or_default();
    Some(Version {
        revision: item["revision"].as_i64()?,
        event: item["event"].as_str()?.to_owned(),
        lease: item["lease"].as_i64()?,
        value: BASE64_STANDARD.decode(value).ok()?.into(),
    })
}

fn parse_burst(item: &Value) -> Option<Burst> {
    Some(Burst {
        revisions: item["revision"].as_i64()?..=item["lastRevision"].as_i64()?,
        keys: item["keys"].as_u64()?.try_into().ok()?,
    })
}
