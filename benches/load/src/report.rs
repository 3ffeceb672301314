//! The tables of a record.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::Result;
use metastore_harness::median_and_range;

use crate::cluster::Target;
use crate::loads::{LOADS, Load};
use crate::record::{Measurement, Record, Samples, figure, figures};

/// The head of the table of figures.
pub(crate) const HEAD: &str =
    "| load | figure | etcd | MetaStore | ratio |\n|---|---|---|---|---|\n";

/// Returns the goals of all measured loads, and whether they were reached.
pub(crate) fn goals(record: &Record, members: usize) -> String {
    let mut text =
        "\n| load | goal for | bound | measured | reached |\n|---|---|---|---|---|\n".to_owned();
    for (load, measured) in measured(record) {
        let goals = load.goals.iter().filter(|goal| goal.is_for(members));
        text.extend(goals.filter_map(|goal| goal.row(load.name, &measured.samples)));
    }
    text
}

/// Returns the table that compares MetaStore with an earlier version, if one was measured.
pub(crate) fn changes(record: &Record) -> String {
    let mut text = String::new();
    for (load, measured) in measured(record) {
        if measured.samples.contains_key(&Target::Earlier) {
            let name = match &measured.earlier_commit {
                Some(commit) => format!("{}, since {commit}", load.name),
                None => load.name.to_owned(),
            };
            text.push_str(&rows(&name, &measured.samples, Target::Earlier));
        }
    }
    if text.is_empty() {
        return text;
    }
    format!("\n| load | change of | earlier | MetaStore | ratio |\n|---|---|---|---|---|\n{text}")
}

/// Writes the tables.
pub(crate) fn write(record: &Record, directory: &Path, members: usize) -> Result<()> {
    let mut text = goals(record, members);
    fs::create_dir_all(directory)?;
    let _ = write!(text, "\n{HEAD}");
    for (load, measured) in measured(record) {
        text.push_str(&rows(load.name, &measured.samples, Target::Etcd));
    }
    text.push_str(&changes(record));
    text.push_str(&conditions(record));
    fs::write(directory.join(format!("load-{members}.md")), text)?;
    Ok(())
}

fn measured(record: &Record) -> impl Iterator<Item = (&'static Load, &Measurement)> {
    let loads = LOADS.iter();
    loads.filter_map(|load| Some((load, record.get(load.name)?)))
}

/// Returns the runs, scale, commit and flags of the measurements.
fn conditions(record: &Record) -> String {
    let mut text =
        "\n| load | alternating runs | share of full size | commit | date |\n|---|---|---|---|---|\n"
            .to_owned();
    let mut commands = BTreeSet::new();
    for (load, measured) in measured(record) {
        let runs = measured.samples.values().map(Vec::len).min().unwrap_or(0);
        let Measurement {
            scale,
            commit,
            date,
            ..
        } = measured;
        let name = load.name;
        let _ = writeln!(text, "| {name} | {runs} | {scale} | {commit} | {date} |");
        commands.extend(measured.commands.values());
    }
    text.push_str("\nFlags beside names, addresses and directories:\n");
    for command in commands {
        let _ = write!(text, "\n`{command}`\n");
    }
    text
}

/// A row for each figure of a load: the medians of `reference` and of MetaStore with their ranges, and their ratio.
pub(crate) fn rows(load: &str, samples: &Samples, reference: Target) -> String {
    let mut names: Vec<&str> = [reference, Target::MetaStore]
        .iter()
        .filter_map(|target| samples.get(target))
        .flatten()
        .flat_map(|sample| sample.figures.keys().map(String::as_str))
        .collect();
    names.sort_unstable();
    names.dedup();
    let mut out = String::new();
    for name in names {
        let other = figure(samples, reference, name);
        let metastore = figure(samples, Target::MetaStore, name);
        let text = |target| median_and_range(&figures(samples, target, name));
        let ratio = match (other, metastore) {
            (Some(other), Some(metastore)) if other > 0.0 => format!("{:.2}", metastore / other),
            _ => "–".to_owned(),
        };
        let _ = writeln!(
            out,
            "| {load} | {name} | {} | {} | {ratio} |",
            text(reference),
            text(Target::MetaStore)
        );
    }
    out
}
