//! Decides what failed steps mean: whether people are told, and when the job is given up. Pure.

use std::time::Duration;

use omma_common::error::{ApiError, Reason};
use omma_proto::internal::v1::JobPart;
use tonic::Code;

/// Most bytes of a problem's description in the metadata.
const MAX_PROBLEM_BYTES: usize = 400;
/// Failures in a row that are no accident.
const TRIES: u32 = 3;
/// Least and most seconds between two tries.
const RETRY_WAIT: (f64, f64) = (0.5, 5.0);

/// Why a step has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    /// It passes by itself, and needs nobody's attention.
    Busy,
    /// It may pass.
    Problem,
    /// It stays until somebody changes something.
    Lasting,
}

/// A step that has not done all that it set out to do.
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
            reason if reason.code() == Code::InvalidArgument => Severity::Lasting,
            _ => Severity::Problem,
        };
        Self(severity, error)
    }
}

/// The failures of one job in one shard group since its last progress. Their time is in the `JobPart`, so that it
/// outlasts a leader.
#[derive(Debug, Default)]
pub(super) struct Stall {
    /// For each severity, how many were of it or of a worse one.
    failures: [u32; 3],
}

impl Stall {
    pub(super) fn end(&mut self, part: &mut JobPart) {
        (self.failures, part.stalled_seconds, part.last_error) = Default::default();
    }

    /// Notes a step without progress that `took` so long. Returns the wait before the next one, or why the job fails.
    /// `deadline` is `--job-progress-deadline`.
    pub(super) fn note(
        &mut self,
        part: &mut JobPart,
        step_error: &StepError,
        took: Duration,
        deadline: Duration,
    ) -> Result<Duration, String> {
        let StepError(severity, ApiError { message, .. }) = step_error;
        self.failures[..=*severity as usize]
            .iter_mut()
            .for_each(|count| *count += 1);
        let is_confirmed = self.failures[*severity as usize] >= TRIES;
        let problem = &message[..message.floor_char_boundary(MAX_PROBLEM_BYTES)];
        if is_confirmed && *severity != Severity::Busy {
            problem.clone_into(&mut part.last_error);
        }
        let timeout = match severity {
            Severity::Busy => deadline * 12,
            Severity::Problem => deadline,
            Severity::Lasting => deadline / 20,
        };
        let stalled = part.stalled_seconds + took.as_secs_f64();
        if is_confirmed && stalled >= timeout.as_secs_f64() {
            return Err(format!(
                "shard group {} has made no progress for {stalled:.0} s: {problem}",
                part.group_id
            ));
        }
        let wait = Duration::try_from_secs_f64((stalled / 10.0).clamp(RETRY_WAIT.0, RETRY_WAIT.1)).unwrap_or(deadline);
        part.stalled_seconds = stalled + wait.as_secs_f64();
        Ok(wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seconds until a job fails whose steps fail for these reasons in turn, and whether it has shown a problem before.
    fn given_up(reasons: &[Reason]) -> (u32, bool) {
        let mut stall = Stall::default();
        let mut part = JobPart::default();
        let step_errors = reasons
            .iter()
            .cycle()
            .map(|reason| StepError::from(ApiError::new(*reason, "why")));
        let failure = step_errors.take(10_000).find_map(|one| {
            stall
                .note(&mut part, &one, Duration::ZERO, Duration::from_secs(300))
                .err()
        });
        assert!(failure.unwrap().ends_with(": why"));
        (part.stalled_seconds as u32, !part.last_error.is_empty())
    }

    #[test]
    fn no_error_is_tried_for_ever_and_a_busy_machine_is_no_problem() {
        assert!(
            Reason::ALL
                .iter()
                .all(|reason| (15..3606).contains(&given_up(&[*reason]).0))
        );
        assert!(matches!(
            given_up(&[Reason::DeadlineExceeded, Reason::Overloaded]),
            (3600.., false)
        ));
        assert!(matches!(
            given_up(&[Reason::WorkerKilled, Reason::Overloaded]),
            (300..311, true)
        ));
        assert!(matches!(given_up(&[Reason::MessageTooLarge]), (15..18, true)));
    }

    #[test]
    fn one_error_after_a_long_busy_time_fails_no_job() {
        let mut part = JobPart {
            stalled_seconds: 1000.0,
            ..JobPart::default()
        };
        let election = ApiError::new(Reason::GroupUnavailable, "why").into();
        assert!(
            Stall::default()
                .note(&mut part, &election, Duration::ZERO, Duration::from_secs(300))
                .is_ok()
        );
        assert_eq!(part.last_error, "");
    }
}
