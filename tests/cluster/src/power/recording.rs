//! The recorded events of a disk.

use std::time::Instant;

use metastore_disk_model::{Disk, Event};

/// The initial disk and its changes.
#[derive(Clone, Debug)]
pub struct Recording {
    pub(super) before: Disk,
    pub(super) events: Vec<(Instant, Event)>,
}

impl Recording {
    /// Returns the number of changes and syncs.
    pub fn len(&self) -> usize {
        self.events.len()
    }

    /// Returns the number of events until `time`. Earlier responses can depend only on these.
    pub fn count_at(&self, time: Instant) -> usize {
        self.events
            .partition_point(|(event_time, _)| *event_time <= time)
    }

    /// Returns whether there are no events.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Returns the disk after each number of changes in `counts`, which must ascend.
    pub fn disks(
        &self,
        counts: impl IntoIterator<Item = usize>,
    ) -> impl Iterator<Item = (usize, Disk)> {
        let mut disk = self.before.clone();
        let mut applied = 0;
        counts.into_iter().map(move |count| {
            while applied < count.min(self.events.len()) {
                disk.apply(&self.events[applied].1);
                applied += 1;
            }
            (count, disk.clone())
        })
    }

    /// Describes each change in a line, for error messages.
    pub fn describe(&self, start: usize, end: usize) -> String {
        let events = self.events.iter().enumerate();
        let lines = events.skip(start).take(end.saturating_sub(start));
        lines
            .map(|(index, (_, event))| match event {
                Event::Write {
                    number,
                    offset,
                    data,
                } => {
                    format!(
                        "{index}: write {} bytes at {offset} of {number}\n",
                        data.len()
                    )
                }
                other => format!("{index}: {other:?}\n"),
            })
            .collect()
    }
}
