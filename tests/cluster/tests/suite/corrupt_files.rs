//! Every kind of file of a single member, with every kind of damage.
//!
//! A start serves the right data, or stops with advice and deletes nothing. `snapshot save` gives all data or fails. With
//! `--salvage` it gives keys, and names what is lost. Neither changes the directory.

pub(crate) mod damage;
mod sample;

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use metastore_harness::{Engine, Exit};

use crate::cluster::files;
use damage::Damage::{self, *};
use sample::{LastRun, Sample, read_keys};

const WAIT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Start {
    Serves,
    /// The member starts, and finds the damage later.
    ReadFails,
    Stops,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Saved {
    /// Without `--salvage`.
    Complete,
    /// The salvage cannot prove it.
    AllKeys,
    AllButNamedKeys,
    SomeKeys,
}

async fn check_save(sample: &mut Sample) -> Result<Saved> {
    let before = files(&sample.member)?;
    let (is_saved, mut output) = sample.save(&[])?;
    if !is_saved {
        ensure!(
            output.contains("--salvage") && !sample.snapshot.exists(),
            "{output}"
        );
        let is_salvaged;
        (is_salvaged, output) = sample.save(&["--salvage"])?;
        ensure!(is_salvaged, "the salvage gave nothing: {output}");
        ensure!(
            output.contains("lost: ") && output.contains("--bump-revision"),
            "{output}"
        );
    }
    ensure!(
        files(&sample.member)? == before,
        "the directory was changed"
    );
    if fs::read(&sample.snapshot)? == sample.intact_snapshot {
        return Ok(if is_saved {
            Saved::Complete
        } else {
            Saved::AllKeys
        });
    }
    let keys = sample.read_snapshot().await.context(output.clone())?;
    if is_saved {
        ensure!(keys == sample.keys, "a silent loss: {output}");
        return Ok(Saved::Complete);
    }
    ensure!(!keys.is_empty(), "the salvage gave nothing: {output}");
    let is_written = |kv: &_| sample.was_written(kv);
    ensure!(keys.iter().all(is_written), "a value that no client wrote");
    let mut losses = output
        .lines()
        .filter_map(|line| line.strip_prefix("lost: "));
    if losses.all(|loss| loss.starts_with("key") || loss.starts_with("the history")) {
        let mut expected = sample.keys.clone();
        expected.retain(|kv| !output.contains(&format!("lost: key \"{}\"", kv.key.escape_ascii())));
        ensure!(keys == expected, "other keys are lost: {output}");
        return Ok(Saved::AllButNamedKeys);
    }
    let has_all = keys
        .iter()
        .map(|kv| &kv.value)
        .eq(sample.keys.iter().map(|kv| &kv.value));
    Ok(if has_all {
        Saved::AllKeys
    } else {
        Saved::SomeKeys
    })
}

async fn check_start(sample: &mut Sample) -> Result<Start> {
    let before = files(&sample.member)?;
    let member = sample.cluster.member(0);
    let start = if member.start().await.is_ok() {
        let keys = read_keys(member).await;
        member.kill()?;
        if let Ok(keys) = keys {
            ensure!(keys == sample.keys, "the member serves other data");
            return Ok(Start::Serves);
        }
        Start::ReadFails
    } else {
        let process = member.process()?;
        let (exit, log) = (process.wait(WAIT).await?, process.tail(5));
        ensure!(exit == Exit::Code(65), "{exit:?}\n{log}");
        let has_advice =
            log.contains("--salvage --data-dir") && !log.contains("empty data directory");
        ensure!(has_advice, "a stop without advice:\n{log}");
        Start::Stops
    };
    for (path, (content, _)) in before {
        if path
            .extension()
            .is_some_and(|kind| kind == "sst" || kind == "dump" || kind == "wal")
        {
            let data = &content[..damage::used_bytes(&content)];
            let is_kept = fs::read(&path).unwrap_or_default().starts_with(data);
            ensure!(is_kept, "the start has deleted {}", path.display());
        }
    }
    Ok(start)
}

/// Returns none if this damage does not change the file.
async fn check(sample: &mut Sample, file: &str, damage: Damage) -> Result<Option<(Start, Saved)>> {
    sample.reset()?;
    if !damage.apply(&sample.member.join(file), &sample.older.join(file))? {
        return Ok(None);
    }
    let saved = check_save(sample).await?;
    Ok(Some((check_start(sample).await?, saved)))
}

/// Each case damages the first file with a text in its path.
async fn check_cases(mut sample: Sample, cases: &[(&str, Damage, Start, Saved)]) -> Result<()> {
    let paths = sample.paths()?;
    for &(text, damage, start, saved) in cases {
        let file = paths
            .iter()
            .find(|path| path.contains(text))
            .context("no such file")?;
        let outcome = check(&mut sample, file, damage)
            .await
            .context(format!("{file} {damage:?}"))?;
        ensure!(
            outcome == Some((start, saved)),
            "{file} {damage:?}: {outcome:?}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_of_rocksdb_and_small_files_is_noticed_and_salvaged() -> Result<()> {
    let cases = [
        ("state/CURRENT", Flipped, Start::Stops, Saved::Complete),
        ("rocksdb/CURRENT", Missing, Start::Stops, Saved::Complete),
        ("MANIFEST", Truncated, Start::Stops, Saved::AllKeys),
        (".sst", Missing, Start::Stops, Saved::AllButNamedKeys),
        ("IDENTITY", Missing, Start::Stops, Saved::Complete),
        ("METASTORE", Flipped, Start::Stops, Saved::Complete),
    ];
    check_cases(
        Sample::create(Engine::RocksDb, LastRun::Stopped).await?,
        &cases,
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_of_the_log_and_the_dump_is_noticed_and_salvaged() -> Result<()> {
    let cases = [
        ("1.wal", Zeroed, Start::Stops, Saved::Complete),
        ("2.wal", Zeroed, Start::Stops, Saved::SomeKeys),
        ("2.wal", Older, Start::Stops, Saved::SomeKeys),
        (".dump", Flipped, Start::Stops, Saved::AllButNamedKeys),
    ];
    check_cases(
        Sample::create(Engine::Memory, LastRun::Killed).await?,
        &cases,
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make soak"]
async fn soak_damages_every_file_in_every_way() -> Result<()> {
    let (mut outcomes, mut failures) = (BTreeMap::<_, usize>::new(), Vec::new());
    for engine in [Engine::RocksDb, Engine::Memory] {
        for last_run in [LastRun::Stopped, LastRun::Killed, LastRun::NeverPurged] {
            let mut sample = Sample::create(engine, last_run).await?;
            for file in sample.paths()? {
                for damage in Damage::ALL {
                    let case = format!("{engine:?} {last_run:?} {file} {damage:?}");
                    match check(&mut sample, &file, damage).await {
                        Ok(None) => {}
                        Ok(Some(outcome)) => {
                            eprintln!("{case}: {outcome:?}");
                            *outcomes.entry(outcome).or_default() += 1;
                        }
                        Err(error) => {
                            eprintln!("{case} failed: {error:#}");
                            failures.push(format!("{error:#}"));
                        }
                    }
                }
            }
        }
    }
    let count = |text| {
        failures
            .iter()
            .filter(|failure| failure.contains(text))
            .count()
    };
    eprintln!(
        "soak: {} cases, {} stops without advice, {} deletions, {} salvages that gave nothing; {outcomes:?}",
        outcomes.values().sum::<usize>() + failures.len(),
        count("without advice"),
        count("has deleted"),
        count("gave nothing"),
    );
    ensure!(failures.is_empty(), "{} cases failed", failures.len());
    Ok(())
}
