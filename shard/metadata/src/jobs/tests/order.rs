//! Tests of the job queues.
//!
//! *Slots* are hash slots: the partitions of the image IDs that are assigned to shard groups.

use omma_cluster::uid::HasUid;
use omma_proto_internal::v1::{CompleteDuplicates, StartDuplicates};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;

impl Cluster {
    fn update(&mut self, collection_uid: u64, update: &'static str) -> u64 {
        let start = StartUpdate {
            collection_uid,
            update: update.into(),
            time: None,
        };
        self.run(Command::StartUpdate(start)).unwrap()
    }

    fn find_duplicates(&mut self) -> u64 {
        let start = StartDuplicates {
            collection_uid: 1,
            time: None,
        };
        self.run(Command::StartDuplicates(start)).unwrap()
    }

    fn fail(&mut self, job_id: u64) {
        let fail = FailJob {
            job_id,
            attempt: self.job(job_id).attempt,
            failure: "why".into(),
        };
        self.run(Command::FailJob(fail)).unwrap();
    }

    /// Whether the metadata leader would let a shard group begin a step of the job.
    fn permits_step(&mut self, job_id: u64) -> bool {
        let confirm = ReportJob {
            job_id,
            ..ReportJob::default()
        };
        self.run(Command::ReportJob(confirm)).is_ok()
    }

    /// Runs a search for duplicates to its end, with the document `cursor` as the last one that it has seen.
    fn complete_duplicates(&mut self, job_id: u64, cursor: u64) {
        self.finish(job_id, ALL_SLOTS, 0);
        job_mut(&mut self.0, job_id).unwrap().parts[0].cursor = cursor;
        let complete = CompleteDuplicates { job_id, time: None };
        self.run(Command::CompleteDuplicates(complete)).unwrap();
    }

    fn state(&self, job_id: u64) -> JobState {
        self.job(job_id).state()
    }
}

/// Accepts a job by filter, or pauses, resumes, cancels, fails or finishes an open one.
fn apply_random_command(cluster: &mut Cluster, rng: &mut StdRng) {
    let open_jobs = cluster.0.jobs.iter().filter(|job| !has_ended(job));
    let open_ids: Vec<u64> = open_jobs.map(|job| job.id).collect();
    match (rng.random_range(0..9), open_ids.choose(rng).copied()) {
        (0, Some(id)) => assert!(cluster.set_job_state(id, JobState::Paused).is_ok()),
        (1 | 2, Some(id)) => assert!(cluster.set_job_state(id, JobState::Running).is_ok()),
        (3, Some(id)) => assert!(cluster.set_job_state(id, JobState::Cancelled).is_ok()),
        (4, Some(id)) => cluster.fail(id),
        (5 | 6, Some(id)) => {
            if cluster.permits_step(id) {
                cluster.finish(id, ALL_SLOTS, 0);
            }
        }
        (7, _) => assert!(cluster.start_deletion().is_ok()),
        _ => {
            cluster.update(rng.random_range(1..=2), "update");
        }
    }
}

#[test]
fn only_the_oldest_open_job_by_filter_of_a_collection_takes_steps() {
    for seed in 0..50 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut cluster = Cluster::new();
        let other = collection_with_fields("other", vec![model_field("old")]);
        cluster.run(create_collection_command(other)).unwrap();

        for _ in 0..60 {
            apply_random_command(&mut cluster, &mut rng);

            let jobs = cluster.0.jobs.clone();
            for job in jobs.iter().filter(|job| !has_ended(job)) {
                let is_ahead = |other: &&JobEntry| other.uid() == job.uid() && other.id < job.id && !has_ended(other);
                let head_id = jobs.iter().filter(is_ahead).map(|other| other.id).min();
                let is_stopped = matches!(job.state(), JobState::Paused | JobState::Failed);

                let may_run = head_id.is_none() && !is_stopped;
                assert_eq!(cluster.permits_step(job.id), may_run, "seed {seed}: {jobs:#?}");
                assert_eq!(job.blocking_job_id, head_id.filter(|_| !is_stopped).unwrap_or(0));
                assert!(
                    head_id.is_none() || job.state() != JobState::Failed,
                    "a queued job has failed"
                );
            }
        }
    }
}

#[test]
fn repeating_a_failed_job_does_not_let_the_jobs_behind_it_overtake() {
    let mut cluster = Cluster::new();
    let mark = cluster.update(1, "mark the images to keep");
    let delete_unmarked = cluster.start_deletion().unwrap();
    cluster.fail(mark);

    let repeated = cluster.update(1, "mark the images to keep");
    let states = [mark, delete_unmarked, repeated].map(|id| cluster.state(id));
    assert_eq!(states, [JobState::Failed, JobState::Queued, JobState::Queued]);
}

#[test]
fn backfills_and_duplicates_do_not_wait_for_jobs_by_filter() {
    let mut cluster = Cluster::new();
    let ids = [
        cluster.start_deletion().unwrap(),
        cluster.add_field(model_field("new")).unwrap(),
        cluster.find_duplicates(),
    ];
    assert_eq!(ids.map(|id| cluster.state(id)), [JobState::Running; 3]);
}

#[test]
fn a_request_for_duplicates_shares_only_a_job_that_has_not_started() {
    let mut cluster = Cluster::new();
    let first = cluster.find_duplicates();
    let second = cluster.find_duplicates();
    assert_eq!(cluster.state(second), JobState::Queued);
    assert_eq!(cluster.find_duplicates(), second);

    cluster.complete_duplicates(first, 70);
    assert_eq!(cluster.state(second), JobState::Running);
    let part = &cluster.job(second).parts[0];
    assert!(part.cursor == 70 && !part.finished, "{part:?}");
    assert!(cluster.find_duplicates() > second);
}

#[test]
fn canceling_a_queued_search_for_duplicates_loses_no_progress() {
    let mut cluster = Cluster::new();
    let first = cluster.find_duplicates();
    let second = cluster.find_duplicates();
    cluster.set_job_state(second, JobState::Cancelled).unwrap();
    cluster.complete_duplicates(first, 70);

    let third = cluster.find_duplicates();
    assert_eq!(cluster.job(third).parts[0].cursor, 70);
}

#[test]
fn a_request_for_duplicates_replaces_paused_and_failed_jobs() {
    let mut cluster = Cluster::new();
    let first = cluster.find_duplicates();
    let second = cluster.find_duplicates();
    cluster.set_job_state(first, JobState::Paused).unwrap();
    assert_eq!(cluster.find_duplicates(), second);
    assert_eq!(cluster.state(first), JobState::Cancelled);

    let third = cluster.find_duplicates();
    cluster.fail(second);
    assert_eq!(cluster.state(third), JobState::Failed);

    let fourth = cluster.find_duplicates();
    let states = [second, third, fourth].map(|id| cluster.state(id));
    assert_eq!(states, [JobState::Cancelled, JobState::Cancelled, JobState::Running]);
}
