use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::internal::v1::metadata_outcome::Outcome;
use omma_proto::internal::v1::{
    AddVector, CreateCollection, DropVector, MarkCollectionDeleting, MetadataCommand, RemoveCollection,
};
use omma_proto::v1::{Model, NewVector, VectorSpace, VectorState};

use super::*;
use crate::metadata::state::apply;

/// Metadata with the models "old" and "new", and the collection "c" of the former.
struct Cluster(Metadata);

fn vector(model: &str, background: bool) -> NewVector {
    let vector_space = Some(VectorSpace { id: model.into(), dimension: 4 });
    NewVector { name: model.into(), model: model.into(), vector_space, background, ..NewVector::default() }
}

impl Cluster {
    fn new() -> Self {
        let encoder_space = vector("old", false).vector_space;
        let mut cluster =
            Self(Metadata { cluster_id: "c".into(), next_collection_uid: 1, encoder_space, ..Default::default() });
        for NewVector { name, vector_space, .. } in [vector("old", false), vector("new", false)] {
            cluster.run(Command::PutModel(Model { name, vector_space, files: Vec::new() })).unwrap();
        }
        let create = CreateCollection { name: "c".into(), vectors: vec![vector("old", false)], ..Default::default() };
        cluster.run(Command::CreateCollection(create)).unwrap();
        cluster
    }

    /// Returns the command's job. A refused command must change nothing.
    fn run(&mut self, command: Command) -> Result<u64, MetadataRefusal> {
        let before = self.0.clone();
        let outcome = apply(&mut self.0, before.version + 1, MetadataCommand { command: Some(command), request: None });
        let Some(Outcome::Refusal(why)) = outcome.outcome else { return Ok(outcome.job_id) };
        assert_eq!(self.0, before);
        Err(why.try_into().unwrap())
    }

    fn add(&mut self, background: bool) -> Result<u64, MetadataRefusal> {
        self.run(Command::AddVector(AddVector {
            collection: "c".into(),
            vector: Some(vector("new", background)),
            time: None,
        }))
    }

    fn drop(&mut self, vector: &str) -> Result<u64, MetadataRefusal> {
        self.run(Command::DropVector(DropVector { collection: "c".into(), vector: vector.into(), time: None }))
    }

    fn delete(&mut self) -> Result<u64, MetadataRefusal> {
        let filter = Some(omma_common::filter::exists("a"));
        self.run(Command::StartDeletion(StartDeletion { collection_uid: 1, filter, time: None }))
    }

    fn set(&mut self, job_id: u64, state: JobState) -> Result<u64, MetadataRefusal> {
        self.run(Command::SetJobState(SetJobState { job_id, state: state.into(), time: None }))
    }

    /// Reports that a step with 5 images has finished these slots, and returns the command.
    fn finish(&mut self, job_id: u64, (first, last): (u32, u32), skipped_count: u64) -> Command {
        let (slots, report_time) =
            (vec![SlotRange { first, last }], Some(Timestamp { seconds: self.0.version as i64, nanos: 0 }));
        let part =
            JobPart { slots, group_id: first + 1, finished: true, skipped_count, report_time, ..Default::default() };
        let report = Command::ReportJob(ReportJob { job_id, part: Some(part), done_count: 5 });
        self.run(report.clone()).unwrap();
        report
    }

    fn job(&self, id: u64) -> &JobEntry {
        self.0.jobs.iter().find(|job| job.id == id).unwrap()
    }

    /// The state of the job, and the default vector.
    fn stand(&self, id: u64) -> (JobState, &str) {
        (self.job(id).state(), &self.0.collections[0].collection.as_ref().unwrap().default_vector)
    }
}

#[test]
fn a_vector_takes_over_once_every_slot_is_filled() {
    let mut c = Cluster::new();
    let job = c.add(false).unwrap();
    assert_eq!(
        (c.add(false), c.add(true), c.drop("old")),
        (Ok(job), Err(MetadataRefusal::VectorExists), Err(MetadataRefusal::VectorInUse))
    );
    let repeated = c.finish(job, (0, 2047), 0);
    c.run(repeated).unwrap();
    c.finish(job, (2049, 4095), 0);
    assert_eq!((c.stand(job), c.job(job).done_count), ((JobState::Running, "old"), 10));
    c.finish(job, (2048, 4095), 3);
    assert_eq!(c.stand(job), (JobState::Waiting, "old"), "three images have no thumbnail");
    c.finish(job, (2048, 4095), 0);
    assert_eq!((c.stand(job), c.job(job).parts.len()), ((JobState::Done, "new"), 2));
    assert_eq!(c.set(job, JobState::Paused), Err(MetadataRefusal::JobEnded));
    c.drop("old").unwrap();
    assert_eq!((c.0.models.len(), c.drop("new")), (2, Err(MetadataRefusal::VectorInUse)), "the default model stays");
}

#[test]
fn a_vector_that_is_filled_again_takes_over_only_afterwards() {
    let mut c = Cluster::new();
    c.0.collections.clear();
    let create = CreateCollection {
        name: "c".into(),
        vectors: vec![vector("old", false), vector("new", false)],
        ..Default::default()
    };
    c.run(Command::CreateCollection(create)).unwrap();
    let job = c.add(false).unwrap();
    assert_eq!(c.drop("old"), Err(MetadataRefusal::VectorInUse));
    c.finish(job, (0, 4095), 0);
    assert_eq!(c.stand(job), (JobState::Done, "new"));
}

#[test]
fn a_paused_job_counts_its_last_step_and_ends_when_it_is_resumed() {
    let mut c = Cluster::new();
    let job = c.add(false).unwrap();
    c.set(job, JobState::Paused).unwrap();
    assert_eq!(
        c.run(Command::ReportJob(ReportJob { job_id: job, ..Default::default() })),
        Err(MetadataRefusal::JobEnded)
    );
    c.finish(job, (0, 4095), 0);
    assert_eq!((c.stand(job), c.job(job).done_count), ((JobState::Paused, "old"), 5));
    c.set(job, JobState::Running).unwrap();
    assert_eq!(c.stand(job), (JobState::Done, "new"));
}

#[test]
fn a_background_job_follows_until_its_vector_and_its_model_are_dropped() {
    let mut c = Cluster::new();
    let job = c.add(true).unwrap();
    c.finish(job, (0, 4095), 0);
    assert_eq!(c.stand(job), (JobState::Waiting, "new"));
    assert_eq!(c.0.collections[0].collection.as_ref().unwrap().vectors[1].state(), VectorState::Ready);
    c.drop("new").unwrap();
    assert_eq!((c.stand(job), c.0.models.len()), ((JobState::Cancelled, "old"), 1));
    assert_eq!(c.add(true), Err(MetadataRefusal::ModelNotFound));
}

#[test]
fn jobs_are_bounded_and_go_with_their_collection() {
    let mut c = Cluster::new();
    for _ in 0..KEPT_JOBS + 10 {
        let job = c.delete().unwrap();
        c.finish(job, (0, 4095), 0);
        assert_eq!(c.job(job).work, Some(Work::DeleteMatching(Filter::default())));
    }
    assert_eq!(c.0.jobs.len(), KEPT_JOBS);
    let running: Vec<_> = std::iter::from_fn(|| c.delete().ok()).collect();
    assert_eq!((running.len(), c.delete()), (MAX_DELETIONS_OF_COLLECTION, Err(MetadataRefusal::TooManyJobs)));
    c.add(false).unwrap();
    c.run(Command::MarkCollectionDeleting(MarkCollectionDeleting { name: "c".into(), time: None })).unwrap();
    assert!(c.0.jobs.iter().all(has_ended) && c.delete().is_err());
    c.run(Command::RemoveCollection(RemoveCollection { collection_uid: 1, last_group_id: 0 })).unwrap();
    assert_eq!((c.0.jobs.len(), c.0.models.len()), (0, 1));
}

#[test]
fn regions_belong_to_a_vector_and_are_never_the_default() {
    let mut cluster = Cluster::new();
    let regions = |model: &str, name: &str| {
        let vector = Some(NewVector { name: name.into(), regions: true, ..vector(model, false) });
        Command::AddVector(AddVector { collection: "c".into(), vector, time: None })
    };
    assert_eq!(cluster.run(regions("new", "parts")), Err(MetadataRefusal::VectorNotFound));
    cluster.add(false).unwrap();
    let job = cluster.run(regions("new", "parts")).unwrap();
    assert_eq!(cluster.run(regions("new", "parts")), Ok(job));
    assert_eq!(cluster.run(regions("new", "again")), Err(MetadataRefusal::VectorExists));
    let collection = cluster.0.collections[0].collection.as_mut().unwrap();
    vectors::complete(collection, 3);
    assert_eq!((collection.vectors[2].state(), collection.default_vector.as_str()), (VectorState::Ready, "old"));
    assert_eq!(vectors::set_default(collection, "parts"), Err(MetadataRefusal::VectorNotFound));
    assert_eq!(cluster.drop("old"), Err(MetadataRefusal::VectorInUse));
    cluster.drop("new").unwrap();
    assert_eq!(cluster.0.collections[0].collection.as_ref().unwrap().vectors.len(), 1);
    assert!(cluster.0.jobs.iter().all(|job| job.state() == JobState::Cancelled) && cluster.0.models.len() == 1);
}
