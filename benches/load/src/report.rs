//! The tables and the plots of a record.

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

/// The figures with a plot.
const PLOTTED: [&str; 3] = ["rate", "server_cpu", "p99.9"];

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

/// Writes the tables and the plots.
pub(crate) fn write(record: &Record, directory: &Path, members: usize) -> Result<()> {
    let mut text = goals(record, members);
    fs::create_dir_all(directory)?;
    for name in PLOTTED {
        let title = format!("MetaStore / etcd: {name}, {members} member(s)");
        let file = format!("load-{members}-{name}.svg");
        fs::write(directory.join(&file), plot(&title, &ratios(record, name)))?;
        let _ = write!(text, "\n![{title}]({file})\n");
    }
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

/// MetaStore's figure over etcd's, of each load that has it.
fn ratios(record: &Record, name: &str) -> Vec<(&'static str, f64)> {
    let of = |(load, measured): (&'static Load, &Measurement)| {
        let etcd = figure(&measured.samples, Target::Etcd, name).filter(|etcd| *etcd > 0.0)?;
        Some((
            load.name,
            figure(&measured.samples, Target::MetaStore, name)? / etcd,
        ))
    };
    measured(record).filter_map(of).collect()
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

/// One bar for each load: MetaStore's figure over etcd's, on a logarithmic scale with 1.0 marked.
fn plot(title: &str, ratios: &[(&str, f64)]) -> String {
    let (width, row, left) = (900.0, 26.0, 330.0);
    let height = 60.0 + row * ratios.len() as f64;
    let x =
        |ratio: f64| left + (ratio.clamp(0.01, 100.0).log10() + 2.0) / 4.0 * (width - left - 60.0);
    let mut out = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" font-family=\"sans-serif\" \
         font-size=\"13\">\n<rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n<text x=\"10\" y=\"22\" \
         font-weight=\"bold\">{title}</text>\n"
    );
    let one = x(1.0);
    for (i, (name, ratio)) in ratios.iter().enumerate() {
        let y = 40.0 + row * i as f64;
        let (from, to) = if *ratio < 1.0 {
            (x(*ratio), one)
        } else {
            (one, x(*ratio))
        };
        let _ = writeln!(out, "<text x=\"10\" y=\"{}\">{name}</text>", y + 15.0);
        let _ = writeln!(
            out,
            "<rect x=\"{from:.1}\" y=\"{y}\" width=\"{:.1}\" height=\"18\" fill=\"#3b7dd8\"/>",
            (to - from).max(1.0)
        );
        let _ = writeln!(
            out,
            "<text x=\"{:.1}\" y=\"{}\">{ratio:.2}</text>",
            x(*ratio).max(one) + 6.0,
            y + 14.0
        );
    }
    let _ = writeln!(
        out,
        "<line x1=\"{one:.1}\" y1=\"32\" x2=\"{one:.1}\" y2=\"{height}\" stroke=\"#333\"/>\n</svg>"
    );
    out
}
