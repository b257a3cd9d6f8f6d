//! Exports the state and progress of the cluster's jobs as metrics.

use omma_metadata::jobs::is_runnable;
use omma_proto::v1::JobState;
use omma_proto_internal::SharedList;
use omma_proto_internal::v1::job_entry::Work;
use omma_proto_internal::v1::{JobEntry, JobProgress};
use omma_server::metrics::Scrape;

const KINDS: [&str; 4] = ["backfill", "delete_matching", "find_duplicates", "update_matching"];
/// The states of jobs that have not ended.
const UNFINISHED_STATES: [(JobState, &str); 5] = [
    (JobState::Queued, "queued"),
    (JobState::Running, "running"),
    (JobState::Waiting, "waiting"),
    (JobState::Paused, "paused"),
    (JobState::Failed, "failed"),
];

fn kind_label(work: &Work) -> &'static str {
    let [backfill, delete_matching, find_duplicates, update_matching] = KINDS;
    match work {
        Work::Backfill(_) => backfill,
        Work::DeleteMatching(_) => delete_matching,
        Work::FindDuplicates(_) => find_duplicates,
        Work::UpdateMatching(_) => update_matching,
    }
}

pub(super) fn scrape(out: &mut Scrape, jobs: &SharedList<JobEntry>) {
    for kind in KINDS {
        let jobs = jobs
            .iter()
            .filter(|job| job.work.as_ref().map(kind_label) == Some(kind));
        for (state, name) in UNFINISHED_STATES {
            let count = jobs.clone().filter(|job| job.state() == state).count();
            out.gauge(
                "omma_jobs",
                "Jobs that have not ended.",
                &[("kind", kind), ("state", name)],
                count as f64,
            );
        }

        // A job has one progress report for each partition of the images.
        let reports = jobs.filter(|job| is_runnable(job)).flat_map(|job| &job.parts);
        let sum = |count: fn(&JobProgress) -> u64| reports.clone().fold(0.0, |sum, report| sum + count(report) as f64);
        let mut gauge = |name, help, value| out.gauge(name, help, &[("kind", kind)], value);
        gauge(
            "omma_job_remaining_images",
            "Images that running jobs have yet to process.",
            sum(|report| report.remaining_count),
        );
        gauge(
            "omma_job_skipped_images",
            "Images that running and waiting jobs have skipped.",
            sum(|report| report.skipped_count),
        );
        let stalled_seconds = reports.clone().map(|report| report.stalled_seconds).fold(0.0, f64::max);
        gauge(
            "omma_job_stalled_seconds",
            "Longest time for which a job has failed to make progress.",
            stalled_seconds,
        );
    }
}
