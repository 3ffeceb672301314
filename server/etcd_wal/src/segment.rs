//! Finds the segment files in the directory of etcd's log, and selects those that an import must
//! read.
//!
//! The name of a segment is `<number>-<index of the first entry>.wal`, both as 16 hexadecimal
//! digits. The numbers of successive segments are consecutive.

use std::fs;
use std::path::{Path, PathBuf};

use crate::Error;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Segment {
    number: u64,
    /// The index of the segment's first entry.
    index: u64,
    pub(crate) name: String,
}

impl Segment {
    fn parse(name: &str) -> Option<Self> {
        let (number, index) = name.strip_suffix(".wal")?.split_once('-')?;
        let parse = |digits: &str| match digits.len() {
            16 => u64::from_str_radix(digits, 16).ok(),
            _ => None,
        };
        Some(Self {
            number: parse(number)?,
            index: parse(index)?,
            name: name.to_owned(),
        })
    }

    pub(crate) fn path(&self, directory: &Path) -> PathBuf {
        directory.join(&self.name)
    }
}

/// Returns the name of the last segment; none if there is no log of etcd.
pub fn last_segment(directory: &Path) -> Result<Option<String>, Error> {
    if !directory.is_dir() {
        return Ok(None);
    }
    let last = list_segments(directory)?.pop();
    Ok(last.map(|segment| segment.name))
}

/// Returns the segments in ascending order. As in etcd, other files are ignored.
pub(crate) fn list_segments(directory: &Path) -> Result<Vec<Segment>, Error> {
    let failed = |error| Error::io(directory, error);
    let mut segments = Vec::new();
    for entry in fs::read_dir(directory).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        segments.extend(name.to_str().and_then(Segment::parse));
    }
    segments.sort();
    Ok(segments)
}

/// Returns the segments that contain the entries from `index` on (etcd: `selectWALFiles`), and all
/// earlier segments that precede them without a gap in the numbers.
pub(crate) fn select_segments(directory: &Path, index: u64) -> Result<Vec<Segment>, Error> {
    let mut segments = list_segments(directory)?;
    if segments.is_empty() {
        return Err(Error::Missing(directory.to_owned()));
    }

    let first = segments.iter().rposition(|segment| segment.index <= index);
    let first = first.ok_or_else(|| Error::Gap {
        path: directory.to_owned(),
        applied: index,
    })?;

    // A missing segment before the one with `index` does no harm: the segments before the gap are
    // dropped.
    let is_continued = |pair: &[Segment]| pair[0].number.checked_add(1) == Some(pair[1].number);
    let gap = segments[..=first]
        .windows(2)
        .rposition(|pair| !is_continued(pair));
    segments.drain(..gap.map_or(0, |gap| gap + 1));

    // A missing segment after the one with `index` means that entries are lost.
    let missing = segments.windows(2).find(|pair| !is_continued(pair));
    match missing {
        Some(pair) => Err(Error::Corrupt {
            path: pair[1].path(directory),
            offset: 0,
            reason: format!("the segment after {} is missing", pair[0].name),
        }),
        None => Ok(segments),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: u64, index: u64) -> String {
        format!("{number:016x}-{index:016x}.wal")
    }

    fn selected(names: &[String], index: u64) -> Result<Vec<String>, Error> {
        let folder = tempfile::tempdir().expect("a folder");
        for name in names {
            fs::write(folder.path().join(name), "").expect("written");
        }
        let segments = select_segments(folder.path(), index)?;
        Ok(segments.into_iter().map(|segment| segment.name).collect())
    }

    #[test]
    fn selects_segments_without_a_gap() {
        let names = [name(3, 0), name(4, 10), name(5, 20), "0.tmp".to_owned()];
        for index in [9, 10, 99] {
            assert_eq!(selected(&names, index).expect("selected"), names[..3]);
        }
        let names = [name(1, 0), name(3, 10), name(4, 20)];
        assert_eq!(selected(&names, 10).expect("selected"), names[1..]);
    }

    #[test]
    fn missing_segments_are_errors() {
        assert!(matches!(selected(&[], 0), Err(Error::Missing(_))));
        let result = selected(&[name(4, 10)], 9);
        assert!(matches!(result, Err(Error::Gap { applied: 9, .. })));
        for (first, second) in [(1, 3), (u64::MAX, u64::MAX)] {
            let result = selected(&[name(first, 0), name(second, 20)], 0);
            assert!(matches!(result, Err(Error::Corrupt { .. })), "{first}");
        }
    }

    #[test]
    fn other_file_names_are_rejected() {
        assert!(Segment::parse(&name(0, 0)).is_some());
        for other in ["0000000000000001.wal", "1-1.wal", "0.tmp", "x-y.wal"] {
            assert!(Segment::parse(other).is_none(), "{other}");
        }
    }
}
