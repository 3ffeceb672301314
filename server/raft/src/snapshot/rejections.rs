//! What the leader remembers of a member that rejects snapshots. The cause lasts, so attempts must
//! fill neither the network nor the log.

use std::time::Duration;

use tonic::Code;

const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Rejections {
    /// The last pause, which the next rejection doubles.
    last: Duration,
    is_due: bool,
    has_full_disk: bool,
}

impl Rejections {
    /// Records a rejection before a transfer, and returns whether it is the first since the member
    /// had space.
    pub(super) fn record_full_disk(&mut self) -> bool {
        !std::mem::replace(&mut self.has_full_disk, true)
    }

    pub(super) fn record_free_space(&mut self) {
        self.has_full_disk = false;
    }

    /// Records a failed transfer. One that was only interrupted resumes without a pause.
    pub(super) fn record_failure(&mut self, code: Code) {
        self.is_due = matches!(code, Code::ResourceExhausted | Code::FailedPrecondition);
    }

    /// Waits if a transfer was rejected since the last call, because each attempt may send the
    /// whole state again.
    pub(crate) async fn wait(&mut self) {
        if std::mem::take(&mut self.is_due) {
            self.last = (self.last * 2).clamp(MIN_PAUSE, MAX_PAUSE);
            tokio::time::sleep(self.last).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_rejections_cause_a_pause_which_doubles_up_to_a_limit() {
        let mut rejections = Rejections::default();
        let mut pause_after = async |code: Option<Code>| {
            let start = tokio::time::Instant::now();
            if let Some(code) = code {
                rejections.record_failure(code);
            }
            rejections.wait().await;
            start.elapsed()
        };
        let no_space = Some(Code::ResourceExhausted);
        assert_eq!(pause_after(Some(Code::FailedPrecondition)).await, MIN_PAUSE);
        assert_eq!(pause_after(None).await, Duration::ZERO);
        assert_eq!(pause_after(Some(Code::Unavailable)).await, Duration::ZERO);
        for doublings in 1..=8 {
            assert_eq!(pause_after(no_space).await, MIN_PAUSE * (1 << doublings));
        }
        assert_eq!(pause_after(no_space).await, MAX_PAUSE);
    }
}
