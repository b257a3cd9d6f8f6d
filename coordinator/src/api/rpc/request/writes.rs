//! The writes whose details appear in the audit log.

use omma_common::error::ApiError;
use omma_proto::v1 as pb;
use omma_validate as validate;
use omma_validate::Limits;

use super::{Description, PublicRequest};
use crate::access::{Change, Namespace, SMALL_REQUEST_COST};

impl PublicRequest for pb::UpsertImagesRequest {
    fn cost(&self) -> usize {
        SMALL_REQUEST_COST
    }

    fn describe(&self) -> Description<'_> {
        Description::Write(Change::Images(self.images.iter().map(|image| &image.id).collect()))
    }

    fn check_batch_size(&self, limits: &Limits) -> Result<(), ApiError> {
        validate::image_count(&self.images, limits)
    }

    fn check_write_in(&self, namespace: &Namespace) -> Result<(), ApiError> {
        namespace.check_upsert(self)
    }
}

impl PublicRequest for pb::IngestImagesRequest {
    fn cost(&self) -> usize {
        SMALL_REQUEST_COST
    }

    fn describe(&self) -> Description<'_> {
        Description::Write(Change::Images(self.images.iter().map(|image| &image.id).collect()))
    }

    fn check_write_in(&self, namespace: &Namespace) -> Result<(), ApiError> {
        namespace.check_ingest(self)
    }
}

impl PublicRequest for pb::UpdateAttributesRequest {
    fn cost(&self) -> usize {
        SMALL_REQUEST_COST
    }

    fn describe(&self) -> Description<'_> {
        Description::Write(Change::Images(self.updates.iter().map(|update| &update.id).collect()))
    }

    fn check_write_in(&self, namespace: &Namespace) -> Result<(), ApiError> {
        namespace.check_update(self)
    }
}

impl PublicRequest for pb::DeleteImagesRequest {
    fn cost(&self) -> usize {
        SMALL_REQUEST_COST
    }

    fn describe(&self) -> Description<'_> {
        Description::Write(Change::Images(self.ids.iter().collect()))
    }

    fn check_write_in(&self, namespace: &Namespace) -> Result<(), ApiError> {
        namespace.check_delete(self)
    }
}

/// Implements [`PublicRequest`] for small writes that callers with a namespace may not send.
macro_rules! small_writes {
    ($($request:ident => |$message:ident| $change:expr,)*) => {
        $(impl PublicRequest for pb::$request {
            fn cost(&self) -> usize {
                SMALL_REQUEST_COST
            }

            fn describe(&self) -> Description<'_> {
                let $message = self;
                Description::Write($change)
            }
        })*
    };
}

small_writes! {
    RestoreImagesRequest => |request| Change::Images(request.images.iter().map(|image| &image.id).collect()),
    DecideDuplicatesRequest => |request| Change::Images(decided_ids(request)),
    DeleteMatchingImagesRequest => |request| Change::MatchingImages(request.filter.as_ref()),
    UpdateMatchingImagesRequest => |request| Change::MatchingImages(request.filter.as_ref()),
    SetAliasRequest => |request| Change::Resource(&request.alias),
    UndeleteCollectionRequest => |request| Change::Resource(&request.new_name),
    DropFieldRequest => |request| Change::Resource(&request.field),
    LoadModelRequest => |request| Change::Resource(&request.model),
    DeleteModelRequest => |request| Change::Resource(&request.model),
    DrainNodeRequest => |request| Change::Resource(&request.node),
    UndrainNodeRequest => |request| Change::Resource(&request.node),
    RemoveNodeRequest => |request| Change::Resource(&request.node),
    CreateSubscriptionRequest => |request| Change::Resource(&request.subscription),
    DeleteSubscriptionRequest => |request| Change::Resource(&request.subscription),
    PauseJobRequest => |request| Change::Job(request.job_id),
    ResumeJobRequest => |request| Change::Job(request.job_id),
    CancelJobRequest => |request| Change::Job(request.job_id),
    DeleteCollectionRequest => |request| Change::CollectionDeletion { purge: request.purge },
    RecoverClusterRequest => |request| Change::LostNodes(&request.lost_node_ids),
}

fn decided_ids(request: &pb::DecideDuplicatesRequest) -> Vec<&String> {
    [&request.hide, &request.keep, &request.unhide, &request.reset]
        .into_iter()
        .chain(request.not_duplicates.iter().map(|list| &list.ids))
        .flatten()
        .collect()
}
