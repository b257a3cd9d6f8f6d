//! The retry policy for failed job steps: when to show the error to users, and when to fail the job.
//!
//! A *stall* is a period in which all steps of a job fail without making progress. The *progress deadline*
//! (`--job-progress-deadline`) is how long a stall may normally last before the job fails.

use std::time::Duration;

use omma_common::error::{ApiError, Reason};
use omma_proto_internal::v1::JobProgress;
use tonic::Code;

/// The maximum length of an error message in the metadata, in bytes.
const MAX_ERROR_BYTES: usize = 400;
/// The number of consecutive failures after which an error is no longer considered a one-off.
const MIN_REPEATED_FAILURES: u32 = 3;
const MIN_RETRY_SECONDS: f64 = 0.5;
const MAX_RETRY_SECONDS: f64 = 5.0;
/// The delay before a retry is the duration of the stall divided by this, within the bounds above.
const RETRY_DELAY_DIVISOR: f64 = 10.0;

/// A stall with [`Severity::Busy`] errors may last this many times the progress deadline.
const BUSY_DEADLINE_FACTOR: u32 = 12;
/// A stall with [`Severity::Permanent`] errors may last the progress deadline divided by this number.
const PERMANENT_DEADLINE_DIVISOR: u32 = 20;

/// How likely it is that retrying a failed step will help.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// The error is transient, such as an overload or a change of leader, and is not shown to users.
    Busy,
    /// The error may resolve itself.
    Recoverable,
    /// The error persists until an operator intervenes.
    Permanent,
}

/// The error of a failed step, with its severity.
#[derive(Debug)]
pub(super) struct StepError(pub(super) Severity, pub(super) ApiError);

impl<E: Into<ApiError>> From<E> for StepError {
    fn from(error: E) -> Self {
        let error: ApiError = error.into();
        let severity = match error.reason {
            Reason::Overloaded | Reason::DeadlineExceeded | Reason::IndexBehind | Reason::OutcomeUnknown => {
                Severity::Busy
            }
            Reason::SlotsMoved | Reason::NotLeader | Reason::SchemaChanged | Reason::JobEnded => Severity::Busy,
            reason if reason.code() == Code::InvalidArgument => Severity::Permanent,
            _ => Severity::Recoverable,
        };
        Self(severity, error)
    }
}

/// The failures of one job in one shard group since it last made progress. The duration of the stall is stored in the
/// job's replicated progress ([`JobProgress`]), so that it survives a failover.
#[derive(Debug, Default)]
pub(super) struct StallTracker {
    /// Indexed by [`Severity`]: the number of failures with that or a higher severity.
    failure_counts: [u32; 3],
}

impl StallTracker {
    pub(super) fn reset(&mut self, progress: &mut JobProgress) {
        self.failure_counts = [0; 3];
        progress.stalled_seconds = 0.0;
        progress.last_error.clear();
    }

    /// Records a step that failed without progress. Returns the delay before the retry, or an error message if the job
    /// should fail. `deadline` is the value of `--job-progress-deadline`.
    pub(super) fn record_failure(
        &mut self,
        progress: &mut JobProgress,
        step_error: &StepError,
        elapsed: Duration,
        deadline: Duration,
    ) -> Result<Duration, String> {
        let StepError(severity, ApiError { message, .. }) = step_error;
        for count in &mut self.failure_counts[..=*severity as usize] {
            *count += 1;
        }
        let is_repeated = self.failure_counts[*severity as usize] >= MIN_REPEATED_FAILURES;
        let problem = &message[..message.floor_char_boundary(MAX_ERROR_BYTES)];
        if is_repeated && *severity != Severity::Busy {
            problem.clone_into(&mut progress.last_error);
        }

        // With a deadline of 5 minutes, these timeouts are 1 hour, 5 minutes and 15 seconds.
        let timeout = match severity {
            Severity::Busy => deadline * BUSY_DEADLINE_FACTOR,
            Severity::Recoverable => deadline,
            Severity::Permanent => deadline / PERMANENT_DEADLINE_DIVISOR,
        };
        let stalled_seconds = progress.stalled_seconds + elapsed.as_secs_f64();
        if is_repeated && stalled_seconds >= timeout.as_secs_f64() {
            return Err(format!(
                "shard group {} has made no progress for {stalled_seconds:.0} s: {problem}",
                progress.group_id
            ));
        }

        let wait_seconds = (stalled_seconds / RETRY_DELAY_DIVISOR).clamp(MIN_RETRY_SECONDS, MAX_RETRY_SECONDS);
        let wait = Duration::try_from_secs_f64(wait_seconds).unwrap_or(deadline);
        progress.stalled_seconds = stalled_seconds + wait.as_secs_f64();
        Ok(wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates steps that fail with `reasons` in a cycle. Returns the seconds until the job fails, and whether an
    /// error was shown to users before that.
    fn run_until_failure(reasons: &[Reason]) -> (u32, bool) {
        let mut stall = StallTracker::default();
        let mut progress = JobProgress::default();
        let step_errors = reasons
            .iter()
            .cycle()
            .map(|reason| StepError::from(ApiError::new(*reason, "why")));
        let failure = step_errors.take(10_000).find_map(|error| {
            stall
                .record_failure(&mut progress, &error, Duration::ZERO, Duration::from_secs(300))
                .err()
        });
        assert!(failure.unwrap().ends_with(": why"));
        (progress.stalled_seconds as u32, !progress.last_error.is_empty())
    }

    #[test]
    fn retries_are_bounded_and_overload_is_not_reported_as_an_error() {
        assert!(
            Reason::ALL
                .iter()
                .all(|reason| (15..3606).contains(&run_until_failure(&[*reason]).0))
        );
        assert!(matches!(
            run_until_failure(&[Reason::DeadlineExceeded, Reason::Overloaded]),
            (3600.., false)
        ));
        assert!(matches!(
            run_until_failure(&[Reason::WorkerKilled, Reason::Overloaded]),
            (300..311, true)
        ));
        assert!(matches!(run_until_failure(&[Reason::MessageTooLarge]), (15..18, true)));
    }

    #[test]
    fn a_single_error_after_a_long_overload_does_not_fail_the_job() {
        let mut progress = JobProgress {
            stalled_seconds: 1000.0,
            ..JobProgress::default()
        };
        let election_error = ApiError::new(Reason::GroupUnavailable, "why").into();
        assert!(
            StallTracker::default()
                .record_failure(&mut progress, &election_error, Duration::ZERO, Duration::from_secs(300))
                .is_ok()
        );
        assert_eq!(progress.last_error, "");
    }
}
