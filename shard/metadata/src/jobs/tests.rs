mod order;

use omma_common::source;
use omma_proto::v1::{Field, FieldKind, FieldState, Model};
use omma_proto_internal::v1::metadata_command::Command;
use omma_proto_internal::v1::metadata_outcome::Outcome;
use omma_proto_internal::v1::{AddField, DeleteCollection, DeleteModel, DropField, RemoveCollection, UpdateCollection};

use super::history::MAX_ENDED_JOBS;
use super::*;
use crate::default_field::{choose_default, complete_backfill};
use crate::testing::{
    apply_at, client_supplied_field, collection_with_fields, create_collection_command, empty_cluster,
};

const ALL_SLOTS: (u32, u32) = (0, 4095);

/// Metadata with the models "old" and "new", and a collection "c" whose only field uses the model "old".
struct Cluster(Metadata);

/// Returns a vector field that is computed by `model` and has the same name.
fn model_field(model: &str) -> Field {
    Field {
        source: source::MODEL.into(),
        model: model.into(),
        ..client_supplied_field(model)
    }
}

fn background_field(model: &str) -> Field {
    Field {
        background: true,
        ..model_field(model)
    }
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self(Metadata {
            encoder_space: model_field("old").vector_space,
            ..empty_cluster()
        });
        for name in ["old", "new"] {
            let model = Model {
                name: name.into(),
                vector_space: model_field(name).vector_space,
                files: Vec::new(),
            };
            cluster.run(Command::PutModel(model)).unwrap();
        }
        let collection = collection_with_fields("c", vec![model_field("old")]);
        cluster.run(create_collection_command(collection)).unwrap();
        cluster
    }

    /// Applies a command, and returns the ID of its job. Asserts that a rejected command changes nothing.
    fn run(&mut self, command: Command) -> Result<u64, MetadataRejection> {
        let before = self.0.clone();
        let outcome = apply_at(&mut self.0, before.version + 1, command);
        let Some(Outcome::Rejection(reason)) = outcome.outcome else {
            return Ok(outcome.job_id);
        };
        assert_eq!(self.0, before);
        Err(reason.try_into().unwrap())
    }

    fn add_field(&mut self, field: Field) -> Result<u64, MetadataRejection> {
        self.run(Command::AddField(AddField {
            collection: "c".into(),
            field: Some(field),
            time: None,
        }))
    }

    fn drop_field(&mut self, name: &str) -> Result<u64, MetadataRejection> {
        self.run(Command::DropField(DropField {
            collection: "c".into(),
            field: name.into(),
            time: None,
        }))
    }

    fn start_deletion(&mut self) -> Result<u64, MetadataRejection> {
        let filter = Some(omma_common::filter::exists("a"));
        self.run(Command::StartDeletion(StartDeletion {
            collection_uid: 1,
            filter,
            time: None,
        }))
    }

    fn set_job_state(&mut self, job_id: u64, state: JobState) -> Result<u64, MetadataRejection> {
        self.run(Command::SetJobState(SetJobState {
            job_id,
            state: state.into(),
            time: None,
        }))
    }

    /// Reports that a step with 5 images has finished these hash slots, and returns the command.
    fn finish(&mut self, job_id: u64, (first, last): (u32, u32), skipped_count: u64) -> Command {
        let slots = vec![SlotRange { first, last }];
        let report_time = Some(Timestamp {
            seconds: self.0.version as i64,
            nanos: 0,
        });
        let part = JobProgress {
            slots,
            group_id: first + 1,
            finished: true,
            skipped_count,
            report_time,
            ..Default::default()
        };
        let report = Command::ReportJob(ReportJob {
            job_id,
            part: Some(part),
            done_count: 5,
            counts: Vec::new(),
        });
        self.run(report.clone()).unwrap();
        report
    }

    fn job(&self, id: u64) -> &JobEntry {
        self.0.jobs.iter().find(|job| job.id == id).unwrap()
    }

    /// Returns the collection "c".
    fn collection(&self) -> &Collection {
        self.0.collections[0].collection.as_ref().unwrap()
    }

    /// Returns the state of a job, and the name of the default field.
    fn state_and_default(&self, id: u64) -> (JobState, &str) {
        (self.job(id).state(), &self.collection().default_field)
    }
}

#[test]
fn a_new_field_becomes_the_default_once_every_slot_is_backfilled() {
    let mut cluster = Cluster::new();
    let job = cluster.add_field(model_field("new")).unwrap();
    assert_eq!(cluster.add_field(model_field("new")), Ok(job));
    assert_eq!(
        cluster.add_field(background_field("new")),
        Err(MetadataRejection::FieldExists)
    );
    assert_eq!(cluster.drop_field("old"), Err(MetadataRejection::FieldInUse));

    let repeated = cluster.finish(job, (0, 2047), 0);
    cluster.run(repeated).unwrap();
    cluster.finish(job, (2049, 4095), 0);
    assert_eq!(cluster.state_and_default(job), (JobState::Running, "old"));
    assert_eq!(cluster.job(job).done_count, 10);

    cluster.finish(job, (2048, 4095), 3);
    assert_eq!(
        cluster.state_and_default(job),
        (JobState::Waiting, "old"),
        "three images have no thumbnail"
    );
    cluster.finish(job, (2048, 4095), 0);
    assert_eq!(cluster.state_and_default(job), (JobState::Done, "new"));
    assert_eq!(cluster.job(job).parts.len(), 2);

    assert_eq!(
        cluster.set_job_state(job, JobState::Paused),
        Err(MetadataRejection::JobEnded)
    );

    cluster.drop_field("old").unwrap();
    assert_eq!(cluster.0.models.len(), 2, "the default model stays");
    assert_eq!(cluster.drop_field("new"), Err(MetadataRejection::FieldInUse));
}

#[test]
fn a_field_that_was_restored_while_backfilling_does_not_become_the_default() {
    let mut cluster = Cluster::new();
    cluster.0.collections.clear();
    // A restore creates each field in the state that it had.
    let unfinished = Field {
        state: FieldState::Backfilling.into(),
        ..model_field("new")
    };
    cluster
        .run(create_collection_command(collection_with_fields(
            "c",
            vec![model_field("old"), unfinished],
        )))
        .unwrap();
    let job = cluster.add_field(model_field("new")).unwrap();
    assert_eq!(cluster.drop_field("old"), Err(MetadataRejection::FieldInUse));
    cluster.finish(job, ALL_SLOTS, 0);
    assert_eq!(cluster.state_and_default(job), (JobState::Done, "old"));
}

#[test]
fn a_default_that_is_chosen_during_a_backfill_stays() {
    let mut cluster = Cluster::new();
    let job = cluster.add_field(model_field("new")).unwrap();
    let choice = UpdateCollection {
        name: "c".into(),
        default_field: Some("old".into()),
        ..Default::default()
    };
    cluster.run(Command::UpdateCollection(choice)).unwrap();
    cluster.finish(job, ALL_SLOTS, 0);
    assert_eq!(cluster.state_and_default(job), (JobState::Done, "old"));
}

#[test]
fn the_counts_of_groups_may_be_reported_late_twice_and_after_the_end() {
    let mut cluster = Cluster::new();
    let job_id = cluster.start_deletion().unwrap();
    cluster.set_job_state(job_id, JobState::Cancelled).unwrap();

    for (group_id, done_count, total) in [(1, 5, 5), (1, 5, 5), (2, 3, 8), (1, 2, 8), (1, 9, 12)] {
        let count = omma_proto_internal::v1::JobCount {
            job_id,
            group_id,
            done_count,
            skipped_count: 0,
        };
        let report = ReportJob {
            job_id,
            counts: vec![count],
            ..Default::default()
        };
        cluster.run(Command::ReportJob(report)).unwrap();
        assert_eq!(cluster.job(job_id).done_count, total);
    }
}

#[test]
fn a_paused_job_counts_its_last_step_and_ends_when_it_is_resumed() {
    let mut cluster = Cluster::new();
    let job = cluster.add_field(model_field("new")).unwrap();
    cluster.set_job_state(job, JobState::Paused).unwrap();
    assert_eq!(
        cluster.run(Command::ReportJob(ReportJob {
            job_id: job,
            ..Default::default()
        })),
        Err(MetadataRejection::JobEnded)
    );
    cluster.finish(job, ALL_SLOTS, 0);
    assert_eq!(cluster.state_and_default(job), (JobState::Paused, "old"));
    assert_eq!(cluster.job(job).done_count, 5);

    cluster.set_job_state(job, JobState::Running).unwrap();
    assert_eq!(cluster.state_and_default(job), (JobState::Done, "new"));
}

#[test]
fn a_failed_job_is_resumed_or_replaced() {
    let mut cluster = Cluster::new();
    let job_id = cluster.start_deletion().unwrap();
    let fail = |attempt| {
        Command::FailJob(FailJob {
            job_id,
            attempt,
            failure: "why".into(),
        })
    };
    let work = cluster.job(job_id).work.clone();
    cluster.run(fail(0)).unwrap();
    cluster.finish(job_id, (0, 2047), 0);
    assert_eq!(cluster.job(job_id).state(), JobState::Failed);
    assert_eq!(cluster.job(job_id).failure, "why");

    cluster.set_job_state(job_id, JobState::Running).unwrap();
    cluster.run(fail(0)).unwrap();
    assert_eq!(
        cluster.job(job_id).state(),
        JobState::Running,
        "the failure belongs to the previous attempt"
    );
    assert_eq!(cluster.job(job_id).work, work);

    cluster.run(fail(1)).unwrap();
    cluster.start_deletion().unwrap();
    assert_eq!(cluster.job(job_id).state(), JobState::Cancelled);
}

#[test]
fn the_job_of_a_background_field_stays_open_until_the_field_is_dropped() {
    let mut cluster = Cluster::new();
    let job = cluster.add_field(background_field("new")).unwrap();
    cluster.finish(job, ALL_SLOTS, 0);
    assert_eq!(cluster.state_and_default(job), (JobState::Waiting, "new"));
    assert_eq!(cluster.collection().fields[1].state(), FieldState::Ready);

    cluster.drop_field("new").unwrap();
    assert_eq!(cluster.state_and_default(job), (JobState::Cancelled, "old"));
    assert_eq!(cluster.0.models.len(), 2);

    cluster
        .run(Command::DeleteModel(DeleteModel { name: "new".into() }))
        .unwrap();
    assert_eq!(
        cluster.add_field(background_field("new")),
        Err(MetadataRejection::ModelNotFound)
    );
}

#[test]
fn the_job_history_is_bounded_and_removed_with_its_collection() {
    let mut cluster = Cluster::new();
    cluster
        .run(create_collection_command(collection_with_fields(
            "quiet",
            vec![model_field("old")],
        )))
        .unwrap();
    let filter = Some(omma_common::filter::exists("a"));
    let quiet = cluster
        .run(Command::StartDeletion(StartDeletion {
            collection_uid: 2,
            filter,
            time: None,
        }))
        .unwrap();
    cluster.finish(quiet, ALL_SLOTS, 0);

    for _ in 0..MAX_ENDED_JOBS + 10 {
        let job = cluster.start_deletion().unwrap();
        cluster.finish(job, ALL_SLOTS, 0);
        assert_eq!(cluster.job(job).work, Some(Work::DeleteMatching(Bytes::new())));
    }
    assert_eq!(cluster.0.jobs.len(), MAX_ENDED_JOBS);
    assert_eq!(
        cluster.job(quiet).state(),
        JobState::Done,
        "a busy tenant only displaces its own"
    );

    cluster.start_deletion().unwrap();
    cluster.add_field(model_field("new")).unwrap();
    cluster
        .run(Command::DeleteCollection(DeleteCollection {
            name: "c".into(),
            ..Default::default()
        }))
        .unwrap();
    assert!(cluster.0.jobs.iter().all(has_ended) && cluster.start_deletion().is_err());

    cluster
        .run(Command::RemoveCollection(RemoveCollection {
            collection_uid: 1,
            last_group_id: 0,
        }))
        .unwrap();
    assert_eq!((cluster.0.jobs.len(), cluster.0.models.len()), (1, 2));
}

#[test]
fn a_regions_field_is_dropped_with_its_input_and_is_never_the_default() {
    let mut cluster = Cluster::new();
    let regions = |model: &str, name: &str| {
        let field = Some(Field {
            name: name.into(),
            kind: FieldKind::MultiVector.into(),
            source: source::REGIONS.into(),
            input: model.into(),
            ..model_field(model)
        });
        Command::AddField(AddField {
            collection: "c".into(),
            field,
            time: None,
        })
    };
    assert_eq!(
        cluster.run(regions("new", "parts")),
        Err(MetadataRejection::FieldNotFound)
    );
    cluster.add_field(model_field("new")).unwrap();
    let job = cluster.run(regions("new", "parts")).unwrap();
    assert_eq!(cluster.run(regions("new", "parts")), Ok(job));
    assert_eq!(
        cluster.run(regions("new", "again")),
        Err(MetadataRejection::FieldExists)
    );

    let entry = &mut *cluster.0.collections[0];
    complete_backfill(entry, entry.last_field_id);
    let collection = entry.collection.as_ref().unwrap();
    assert_eq!(
        (collection.fields[2].state(), collection.default_field.as_str()),
        (FieldState::Ready, "old")
    );
    assert_eq!(choose_default(entry, "parts"), Err(MetadataRejection::FieldNotFound));
    assert_eq!(cluster.drop_field("old"), Err(MetadataRejection::FieldInUse));

    cluster.drop_field("new").unwrap();
    assert_eq!(cluster.collection().fields.len(), 1);
    assert!(cluster.0.jobs.iter().all(|job| job.state() == JobState::Cancelled));
}
