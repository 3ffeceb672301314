//! What the leader remembers about a member that rejects snapshots. The cause usually lasts, so the
//! repeated attempts must neither flood the network nor fill the leader's log output.

use std::time::Duration;

use tonic::Code;

const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct Rejections {
    /// The last pause, which the next rejection doubles.
    last: Duration,
    /// Whether a transfer was rejected since the last pause.
    is_due: bool,
    /// Whether the member has reported a full disk since it last had space.
    has_full_disk: bool,
}

impl Rejections {
    /// Records that the member has refused to begin a transfer because its disk is full. Returns
    /// whether that is the first refusal since the member had space.
    pub(super) fn record_full_disk(&mut self) -> bool {
        !std::mem::replace(&mut self.has_full_disk, true)
    }

    pub(super) fn record_free_space(&mut self) {
        self.has_full_disk = false;
    }

    /// Records a failed transfer. These two codes mean that the member lacks a resource, or does
    /// not accept the snapshot. A transfer that was only interrupted resumes without a pause.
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
