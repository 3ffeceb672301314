//! The pause after a member has rejected a snapshot. The cause lasts, and each attempt may send the whole state again.

use std::time::Duration;

use tonic::Code;

const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(crate) struct RejectionBackoff {
    /// The last pause, which the next rejection doubles.
    last: Duration,
    is_due: bool,
}

impl RejectionBackoff {
    /// Records a failed transfer. One that was only interrupted resumes without a pause.
    pub(super) fn record_failure(&mut self, code: Code) {
        self.is_due = matches!(code, Code::ResourceExhausted | Code::FailedPrecondition);
    }

    /// Waits if a transfer was rejected since the last call.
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
        let mut backoff = RejectionBackoff::default();
        let mut pause_after = async |code: Option<Code>| {
            let start = tokio::time::Instant::now();
            if let Some(code) = code {
                backoff.record_failure(code);
            }
            backoff.wait().await;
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
