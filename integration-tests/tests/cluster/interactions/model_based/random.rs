//! Generates random steps that are valid in the model's current state.

use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;

use super::model::{Collection, Model};
use super::step::{
    Change, FRAMES, Id, Job, Kill, MIN_REPLICATION, NODES, Operation, PHOTO_FILES, PHOTOS, Step, TITLES, User, VOTERS,
    Values, Victim, Write, namespace_of,
};

const MAX_GROUPS: usize = 4;

/// Returns the next step. The model must have a backup.
pub(super) fn step(rng: &mut StdRng, model: &Model) -> Step {
    let operation = match (&model.live, rng.random_range(0..100)) {
        (Some(_), 0..4) | (None, 0..20) => Operation::Reshard(rng.random_range(1..=MAX_GROUPS)),
        (Some(_), 4..6) | (None, 20..30) => Operation::Settle,
        (_, 94..97) => Operation::Replicate(rng.random_range(MIN_REPLICATION..=VOTERS)),
        (_, 97..) => Operation::ReplaceReadReplica,
        (None, _) if model.interrupted_restore.is_some() => {
            let backup = &model.backups[model.interrupted_restore.unwrap_or_default()];
            Operation::ResumeRestore(write(rng, &backup.collection))
        }
        (None, 30..55) => Operation::Undelete(rng.random_range(0..model.deleted.len())),
        (None, _) => restore(rng, model),
        (Some(collection), _) if !model.jobs.is_empty() => operation_during_jobs(rng, collection),
        (Some(_), 16..24) => Operation::QueueJob(job(rng)),
        (Some(_), 24..28) => Operation::Erase,
        (Some(_), 6..11) => Operation::BackUp,
        (Some(_), 11..16) => Operation::DeleteCollection,
        (Some(collection), _) => image_operation(rng, collection),
    };
    Step {
        operation,
        kill: kill(rng, operation),
    }
}

fn restore(rng: &mut StdRng, model: &Model) -> Operation {
    let position = rng.random_range(0..model.backups.len());
    let has_images = !model.backups[position].collection.images.is_empty();
    if has_images && rng.random_bool(0.5) {
        Operation::InterruptRestore(position)
    } else {
        Operation::Restore(position)
    }
}

fn kill(rng: &mut StdRng, operation: Operation) -> Option<Kill> {
    let (probability, max_delay_millis) = match operation {
        Operation::Settle | Operation::InterruptRestore(_) | Operation::ReplaceReadReplica => return None,
        Operation::ResumeRestore(_) | Operation::Replicate(_) | Operation::Erase => (0.5, 500),
        Operation::Write(_) | Operation::Rename { .. } => (0.04, 40),
        Operation::DeleteCollection | Operation::Undelete(_) => (0.2, 40),
        Operation::QueueJob(_) | Operation::ReleaseJobs | Operation::AwaitJobs => (0.3, 100),
        Operation::Hide(_) | Operation::BackUp | Operation::Restore(_) | Operation::Reshard(_) => (0.25, 500),
    };
    // A command must survive the loss of a node, but may give up while the whole cluster is unreachable.
    let is_command = matches!(
        operation,
        Operation::BackUp | Operation::Restore(_) | Operation::ResumeRestore(_)
    );
    let victim = match rng.random_range(0..5) {
        0 if !is_command => Victim::AllNodes,
        1 if !is_command => Victim::Coordinator,
        _ => Victim::Node(rng.random_range(0..NODES)),
    };
    let delay = Duration::from_millis(rng.random_range(0..max_delay_millis));
    rng.random_bool(probability).then_some(Kill { victim, delay })
}

/// Returns an operation that does not read images, because reads do not match the model while jobs are unfinished.
fn operation_during_jobs(rng: &mut StdRng, collection: &Collection) -> Operation {
    match rng.random_range(0..10) {
        0 => Operation::QueueJob(job(rng)),
        1 => Operation::ReleaseJobs,
        2 => Operation::AwaitJobs,
        _ => Operation::Write(write(rng, collection)),
    }
}

fn job(rng: &mut StdRng) -> Job {
    let selects_public = rng.random_bool(0.5);
    let change = match rng.random_range(0..5) {
        0 => Change::Delete,
        1 | 2 => Change::SetPublic(!selects_public),
        _ => Change::SetTitle(TITLES[rng.random_range(0..TITLES.len())]),
    };
    Job { selects_public, change }
}

fn image_operation(rng: &mut StdRng, collection: &Collection) -> Operation {
    let stored_photo = PHOTOS
        .into_iter()
        .filter(|id| collection.images.contains_key(id))
        .choose(rng);
    let free_photo = PHOTOS
        .into_iter()
        .filter(|id| !collection.images.contains_key(id))
        .filter(|id| stored_photo.is_some_and(|stored| namespace_of(stored) == namespace_of(id)))
        .choose(rng);
    match (rng.random_range(0..16), stored_photo, free_photo) {
        (0, Some(id), _) => Operation::Hide(id),
        (1 | 2, Some(from), Some(to)) => {
            let user = authorized_user(rng, &[from, to]);
            Operation::Rename { user, from, to }
        }
        _ => Operation::Write(write(rng, collection)),
    }
}

fn authorized_user(rng: &mut StdRng, ids: &[Id]) -> User {
    if ids.iter().all(|id| User::Seller.can_access(id)) && rng.random_bool(0.5) {
        User::Seller
    } else {
        User::Operator
    }
}

fn write(rng: &mut StdRng, collection: &Collection) -> Write {
    let (id, file) = if rng.random_bool(0.6) {
        (
            PHOTOS[rng.random_range(0..PHOTOS.len())],
            rng.random_range(0..PHOTO_FILES),
        )
    } else {
        let position = rng.random_range(0..FRAMES.len());
        (FRAMES[position], PHOTO_FILES + position)
    };
    let user = if rng.random_bool(0.1) {
        User::Seller
    } else {
        authorized_user(rng, &[id])
    };

    let stored_version = collection.versions.get(id).copied().unwrap_or(0);
    let version = rng.random_range(stored_version.saturating_sub(1)..=stored_version + 4);
    let external_version = rng.random_bool(0.6).then_some(version);

    let title = TITLES[rng.random_range(0..TITLES.len())];
    let is_public = rng.random_bool(0.5);
    let is_near = rng.random_bool(0.6);
    let change = match rng.random_range(0..10) {
        0 => Change::SetEmbedding { is_near },
        1 => Change::SetPublic(is_public),
        2 => Change::SetTitle(title),
        3 => Change::Expire,
        4 => Change::Delete,
        _ => Change::Upsert(Values {
            file,
            title,
            is_public,
            is_near: rng.random_bool(0.6).then_some(is_near),
        }),
    };
    Write {
        user,
        id,
        external_version,
        change,
    }
}
