mod order;

use omma_common::schema::source;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::{
    AddField, DropField, MarkCollectionDeleting, MetadataCommand, RemoveCollection, UpdateCollection,
};
use omma_proto::v1::{Field, FieldKind, FieldState, Model};

use super::history::KEPT_JOBS;
use super::*;
use crate::metadata::state::apply;
use crate::metadata::testing::{collection_of, create, supplied};

/// Metadata with the models "old" and "new", and the collection "c" of the former.
struct Cluster(Metadata);

fn vector(model: &str, background: bool) -> Field {
    Field {
        source: source::MODEL.into(),
        model: model.into(),
        background,
        ..supplied(model)
    }
}

impl Cluster {
    fn new() -> Self {
        let encoder_space = vector("old", false).vector_space;
        let mut cluster = Self(Metadata {
            cluster_id: "c".into(),
            next_collection_uid: 1,
            encoder_space,
            ..Default::default()
        });
        for Field { name, vector_space, .. } in [vector("old", false), vector("new", false)] {
            cluster
                .run(Command::PutModel(Model {
                    name,
                    vector_space,
                    files: Vec::new(),
                }))
                .unwrap();
        }
        cluster
            .run(create(collection_of("c", vec![vector("old", false)])))
            .unwrap();
        cluster
    }

    /// Returns the command's job. A refused command must change nothing.
    fn run(&mut self, command: Command) -> Result<u64, MetadataRefusal> {
        let before = self.0.clone();
        let outcome = apply(
            &mut self.0,
            before.version + 1,
            MetadataCommand {
                command: Some(command),
                request: None,
            },
        );
        let Some(Outcome::Refusal(why)) = outcome.outcome else {
            return Ok(outcome.job_id);
        };
        assert_eq!(self.0, before);
        Err(why.try_into().unwrap())
    }

    fn add(&mut self, background: bool) -> Result<u64, MetadataRefusal> {
        self.run(Command::AddField(AddField {
            collection: "c".into(),
            field: Some(vector("new", background)),
            time: None,
        }))
    }

    fn drop(&mut self, vector: &str) -> Result<u64, MetadataRefusal> {
        self.run(Command::DropField(DropField {
            collection: "c".into(),
            field: vector.into(),
            time: None,
        }))
    }

    fn delete(&mut self) -> Result<u64, MetadataRefusal> {
        let filter = Some(omma_common::filter::exists("a"));
        self.run(Command::StartDeletion(StartDeletion {
            collection_uid: 1,
            filter,
            time: None,
        }))
    }

    fn set(&mut self, job_id: u64, state: JobState) -> Result<u64, MetadataRefusal> {
        self.run(Command::SetJobState(SetJobState {
            job_id,
            state: state.into(),
            time: None,
        }))
    }

    /// Reports that a step with 5 images has finished these slots, and returns the command.
    fn finish(&mut self, job_id: u64, (first, last): (u32, u32), skipped_count: u64) -> Command {
        let (slots, report_time) = (
            vec![SlotRange { first, last }],
            Some(Timestamp {
                seconds: self.0.version as i64,
                nanos: 0,
            }),
        );
        let part = JobPart {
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
        });
        self.run(report.clone()).unwrap();
        report
    }

    fn job(&self, id: u64) -> &JobEntry {
        self.0.jobs.iter().find(|job| job.id == id).unwrap()
    }

    /// The state of the job, and the default vector.
    fn stand(&self, id: u64) -> (JobState, &str) {
        (
            self.job(id).state(),
            &self.0.collections[0].collection.as_ref().unwrap().default_field,
        )
    }
}

#[test]
fn a_vector_takes_over_once_every_slot_is_filled() {
    let mut c = Cluster::new();
    let job = c.add(false).unwrap();
    assert_eq!(
        (c.add(false), c.add(true), c.drop("old")),
        (
            Ok(job),
            Err(MetadataRefusal::FieldExists),
            Err(MetadataRefusal::FieldInUse)
        )
    );
    let repeated = c.finish(job, (0, 2047), 0);
    c.run(repeated).unwrap();
    c.finish(job, (2049, 4095), 0);
    assert_eq!((c.stand(job), c.job(job).done_count), ((JobState::Running, "old"), 10));
    c.finish(job, (2048, 4095), 3);
    assert_eq!(
        c.stand(job),
        (JobState::Waiting, "old"),
        "three images have no thumbnail"
    );
    c.finish(job, (2048, 4095), 0);
    assert_eq!((c.stand(job), c.job(job).parts.len()), ((JobState::Done, "new"), 2));
    assert_eq!(c.set(job, JobState::Paused), Err(MetadataRefusal::JobEnded));
    c.drop("old").unwrap();
    assert_eq!(
        (c.0.models.len(), c.drop("new")),
        (2, Err(MetadataRefusal::FieldInUse)),
        "the default model stays"
    );
}

#[test]
fn a_restored_field_that_is_unfinished_does_not_take_over() {
    let mut c = Cluster::new();
    c.0.collections.clear();
    // A restore creates each field in the state that it had.
    let unfinished = Field {
        state: FieldState::Backfilling.into(),
        ..vector("new", false)
    };
    c.run(create(collection_of("c", vec![vector("old", false), unfinished])))
        .unwrap();
    let job = c.add(false).unwrap();
    assert_eq!(c.drop("old"), Err(MetadataRefusal::FieldInUse));
    c.finish(job, (0, 4095), 0);
    assert_eq!(c.stand(job), (JobState::Done, "old"));
}

#[test]
fn a_default_that_is_chosen_during_a_backfill_stays() {
    let mut c = Cluster::new();
    let job = c.add(false).unwrap();
    let choice = UpdateCollection {
        name: "c".into(),
        default_field: Some("old".into()),
        ..Default::default()
    };
    c.run(Command::UpdateCollection(choice)).unwrap();
    c.finish(job, (0, 4095), 0);
    assert_eq!(c.stand(job), (JobState::Done, "old"));
}

#[test]
fn a_paused_job_counts_its_last_step_and_ends_when_it_is_resumed() {
    let mut c = Cluster::new();
    let job = c.add(false).unwrap();
    c.set(job, JobState::Paused).unwrap();
    assert_eq!(
        c.run(Command::ReportJob(ReportJob {
            job_id: job,
            ..Default::default()
        })),
        Err(MetadataRefusal::JobEnded)
    );
    c.finish(job, (0, 4095), 0);
    assert_eq!((c.stand(job), c.job(job).done_count), ((JobState::Paused, "old"), 5));
    c.set(job, JobState::Running).unwrap();
    assert_eq!(c.stand(job), (JobState::Done, "new"));
}

#[test]
fn a_failed_job_is_resumed_or_replaced() {
    let mut c = Cluster::new();
    let job_id = c.delete().unwrap();
    let fail = |attempt| {
        Command::FailJob(FailJob {
            job_id,
            attempt,
            failure: "why".into(),
        })
    };
    let work = c.job(job_id).work.clone();
    c.run(fail(0)).unwrap();
    c.finish(job_id, (0, 2047), 0);
    assert_eq!(
        (c.job(job_id).state(), &*c.job(job_id).failure),
        (JobState::Failed, "why")
    );
    c.set(job_id, JobState::Running).unwrap();
    c.run(fail(0)).unwrap();
    assert_eq!(
        (c.job(job_id).state(), &c.job(job_id).work),
        (JobState::Running, &work),
        "that failure was late"
    );
    c.run(fail(1)).unwrap();
    c.delete().unwrap();
    assert_eq!(c.job(job_id).state(), JobState::Cancelled);
}

#[test]
fn a_background_job_follows_until_its_vector_and_its_model_are_dropped() {
    let mut c = Cluster::new();
    let job = c.add(true).unwrap();
    c.finish(job, (0, 4095), 0);
    assert_eq!(c.stand(job), (JobState::Waiting, "new"));
    assert_eq!(
        c.0.collections[0].collection.as_ref().unwrap().fields[1].state(),
        FieldState::Ready
    );
    c.drop("new").unwrap();
    assert_eq!((c.stand(job), c.0.models.len()), ((JobState::Cancelled, "old"), 2));
    c.run(Command::DeleteModel(omma_proto::internal::v1::DeleteModel {
        name: "new".into(),
    }))
    .unwrap();
    assert_eq!(c.add(true), Err(MetadataRefusal::ModelNotFound));
}

#[test]
fn jobs_are_bounded_and_go_with_their_collection() {
    let mut c = Cluster::new();
    c.run(create(collection_of("quiet", vec![vector("old", false)])))
        .unwrap();
    let filter = Some(omma_common::filter::exists("a"));
    let quiet = c
        .run(Command::StartDeletion(StartDeletion {
            collection_uid: 2,
            filter,
            time: None,
        }))
        .unwrap();
    c.finish(quiet, (0, 4095), 0);
    for _ in 0..KEPT_JOBS + 10 {
        let job = c.delete().unwrap();
        c.finish(job, (0, 4095), 0);
        assert_eq!(c.job(job).work, Some(Work::DeleteMatching(Bytes::new())));
    }
    assert_eq!(c.0.jobs.len(), KEPT_JOBS);
    assert_eq!(
        c.job(quiet).state(),
        JobState::Done,
        "a busy tenant only displaces its own"
    );
    c.delete().unwrap();
    c.add(false).unwrap();
    c.run(Command::MarkCollectionDeleting(MarkCollectionDeleting {
        name: "c".into(),
        time: None,
    }))
    .unwrap();
    assert!(c.0.jobs.iter().all(has_ended) && c.delete().is_err());
    c.run(Command::RemoveCollection(RemoveCollection {
        collection_uid: 1,
        last_group_id: 0,
    }))
    .unwrap();
    assert_eq!((c.0.jobs.len(), c.0.models.len()), (1, 2));
}

#[test]
fn regions_belong_to_a_vector_and_are_never_the_default() {
    let mut cluster = Cluster::new();
    let regions = |model: &str, name: &str| {
        let (kind, source) = (FieldKind::MultiVector.into(), source::REGIONS.into());
        let field = Some(Field {
            name: name.into(),
            kind,
            source,
            input: model.into(),
            ..vector(model, false)
        });
        Command::AddField(AddField {
            collection: "c".into(),
            field,
            time: None,
        })
    };
    assert_eq!(
        cluster.run(regions("new", "parts")),
        Err(MetadataRefusal::FieldNotFound)
    );
    cluster.add(false).unwrap();
    let job = cluster.run(regions("new", "parts")).unwrap();
    assert_eq!(cluster.run(regions("new", "parts")), Ok(job));
    assert_eq!(cluster.run(regions("new", "again")), Err(MetadataRefusal::FieldExists));
    let entry = &mut cluster.0.collections[0];
    fields::complete(entry, entry.last_field_id);
    let collection = entry.collection.as_ref().unwrap();
    assert_eq!(
        (collection.fields[2].state(), collection.default_field.as_str()),
        (FieldState::Ready, "old")
    );
    assert_eq!(
        fields::choose_default(entry, "parts"),
        Err(MetadataRefusal::FieldNotFound)
    );
    assert_eq!(cluster.drop("old"), Err(MetadataRefusal::FieldInUse));
    cluster.drop("new").unwrap();
    assert_eq!(cluster.0.collections[0].collection.as_ref().unwrap().fields.len(), 1);
    assert!(cluster.0.jobs.iter().all(|job| job.state() == JobState::Cancelled));
}
