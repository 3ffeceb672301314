//! The measurements of each load, which are stored as JSON beside the report.
//!
//! A new measurement of a load replaces only the earlier one of this load, so that a run can be split, and an
//! interrupted run keeps its completed loads.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};
use metastore_harness::median;
use serde::{Deserialize, Serialize};

use crate::cluster::Target;
use crate::sample::Sample;

/// All samples of one load.
pub(crate) type Samples = BTreeMap<Target, Vec<Sample>>;

/// The runs of a load, and their conditions.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Measurement {
    /// MetaStore's commit.
    pub(crate) commit: String,
    /// The commit of [`Target::Earlier`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) earlier_commit: Option<String>,
    /// The day, as 2026-11-26.
    pub(crate) date: String,
    /// The share of the load's full size.
    pub(crate) scale: f64,
    /// The command line of each target.
    pub(crate) commands: BTreeMap<Target, String>,
    pub(crate) samples: Samples,
}

/// The measurements of clusters of one size, by load.
#[derive(Debug, Default)]
pub(crate) struct Record {
    file: Option<PathBuf>,
    loads: BTreeMap<String, Measurement>,
}

impl Record {
    /// Opens the record in a directory, or returns an empty one if there is none.
    ///
    /// # Errors
    /// A file that cannot be read, or is no record.
    pub(crate) fn open(directory: &Path, members: usize) -> Result<Self> {
        let file = directory.join(format!("load-{members}.json"));
        let loads = match fs::read(&file) {
            Ok(text) => serde_json::from_slice(&text)
                .with_context(|| format!("{} is no record of loads", file.display()))?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeMap::new(),
            Err(error) => return Err(error).with_context(|| file.display().to_string()),
        };
        let file = Some(file);
        Ok(Self { file, loads })
    }

    /// Adds the measurement of a load, which replaces an earlier one, and writes the file if the record has one.
    pub(crate) fn add(&mut self, load: &str, measurement: Measurement) -> Result<()> {
        self.loads.insert(load.to_owned(), measurement);
        let Some(file) = &self.file else {
            return Ok(());
        };
        if let Some(directory) = file.parent() {
            fs::create_dir_all(directory)?;
        }
        let new = file.with_extension("json.new");
        fs::write(&new, self.to_json()?)?;
        Ok(fs::rename(new, file)?)
    }

    /// Returns the record as a JSON object with one line for each load.
    fn to_json(&self) -> Result<String> {
        let mut lines = Vec::new();
        for (load, measurement) in &self.loads {
            let load = serde_json::to_string(load)?;
            let measurement = serde_json::to_string(measurement)?;
            lines.push(format!("  {load}: {measurement}"));
        }
        Ok(format!("{{\n{}\n}}\n", lines.join(",\n")))
    }

    pub(crate) fn get(&self, load: &str) -> Option<&Measurement> {
        self.loads.get(load)
    }
}

/// One figure of one target, from each run that has it.
pub(crate) fn figures(samples: &Samples, target: Target, name: &str) -> Vec<f64> {
    let runs = samples.get(&target).into_iter().flatten();
    runs.filter_map(|sample| sample.figures.get(name).copied())
        .collect()
}

/// The median of one figure of one target.
pub(crate) fn figure(samples: &Samples, target: Target, name: &str) -> Option<f64> {
    let figures = figures(samples, target, name);
    (!figures.is_empty()).then(|| median(figures))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(commit: &str, rate: f64) -> Measurement {
        let mut sample = Sample::default();
        sample.set("rate", rate);
        Measurement {
            commit: commit.to_owned(),
            samples: BTreeMap::from([(Target::MetaStore, vec![sample])]),
            ..Measurement::default()
        }
    }

    #[test]
    fn a_repeated_load_replaces_only_its_figures() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut first = Record::open(directory.path(), 3).expect("empty");
        first.add("put", measured("a", 1.0)).expect("written");
        first.add("range", measured("a", 2.0)).expect("written");
        let mut second = Record::open(directory.path(), 3).expect("read");
        second.add("put", measured("b", 3.0)).expect("written");
        let third = Record::open(directory.path(), 3).expect("read");
        let measurement = |load: &str| third.get(load).expect("kept").clone();
        assert_eq!(
            (measurement("put").commit, measurement("range").commit),
            ("b".into(), "a".into())
        );
        assert_eq!(
            measurement("put").samples[&Target::MetaStore][0].figures["rate"],
            3.0
        );
        assert!(
            Record::open(directory.path(), 1)
                .expect("another size")
                .get("put")
                .is_none()
        );
    }

    #[test]
    fn an_invalid_record_is_not_overwritten() {
        let directory = tempfile::tempdir().expect("a directory");
        fs::write(directory.path().join("load-1.json"), "[]").expect("written");
        let error = Record::open(directory.path(), 1).expect_err("refused");
        assert!(error.to_string().contains("is no record of loads"));
    }
}
