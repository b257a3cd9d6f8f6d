//! Adds fields to collections, and drops them.

use std::time::SystemTime;

use bytes::Bytes;
use omma_common::error::ApiError;
use omma_common::filter::{any_of, decode, exists};
use omma_proto::internal::v1 as node;
use omma_proto::internal::v1::metadata_command::Command;
use omma_proto::v1 as pb;

use super::define::Means;
use super::weights;
use crate::api::cluster::models;
use crate::api::rpc::propose::change;
use crate::api::rpc::rejections::refused;
use crate::api::rpc::request_id::identity;
use crate::api::subscriptions::manage::announce;
use crate::cluster_map::Collection;
use crate::cluster_map::cache::unknown_collection;
use crate::context::Context;
use crate::reads::count::count;
use crate::router::GroupReader;
use crate::scatter::freshness::Freshness;
use crate::validate::{self, filter};

pub(crate) async fn add(context: Context, request: pb::AddFieldRequest) -> Result<pb::AddFieldResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    add_once(&context, &identity, request).await
}

/// Adds a field for the request with this `identity`.
pub(super) async fn add_once(
    context: &Context,
    identity: &node::RequestIdentity,
    request: pb::AddFieldRequest,
) -> Result<pb::AddFieldResponse, ApiError> {
    let name = request.collection;
    validate::collection_name("collection", &name)?;
    let new = request.field.ok_or_else(|| ApiError::field("field", "must be set"))?;
    let means = Means::read(context, std::slice::from_ref(&new)).await?;
    let collection = means.map.collection(&name).ok_or_else(|| unknown_collection(&name))?;
    let new = Box::pin(weights::complete(context, collection, new)).await?;
    let new = means.field("field.", new, &collection.entry)?;
    Box::pin(check_attributes(context, collection, &new)).await?;
    let add = node::AddField {
        collection: name.clone(),
        field: Some(new),
        time: Some(SystemTime::now().into()),
    };
    let done = change(context, identity, &name, Command::AddField(add)).await?;
    Ok(pb::AddFieldResponse {
        collection: Some(done.collection),
        job_id: done.job_id,
    })
}

/// Refuses a field that filters would know by the name of an attribute that images have, or whose labels no image has.
async fn check_attributes(context: &Context, collection: &Collection, new: &pb::Field) -> Result<(), ApiError> {
    let names = Vec::from_iter(collection.schema().view(new).attribute_names());
    if names.is_empty() || collection.schema().named(&new.name).is_some() {
        return Ok(());
    }
    let reader = GroupReader {
        context,
        collection,
        freshness: &Freshness::linearizable(),
    };
    let images = async |filter| Ok::<_, ApiError>(count(reader, Some(&filter), &[], 0).await?.image_count);
    if !new.label_attribute.is_empty() && images(exists(&new.label_attribute)).await? == 0 {
        return Err(ApiError::field(
            "field.label_attribute",
            format!("is {:?}, which no image has", new.label_attribute),
        ));
    }
    match images(any_of(names.into_iter().map(exists))).await? {
        0 => Ok(()),
        images => Err(ApiError::field(
            "field.name",
            format!("is that of an attribute, which {images} images have: choose another name"),
        )),
    }
}

pub(crate) async fn drop(context: Context, request: pb::DropFieldRequest) -> Result<pb::DropFieldResponse, ApiError> {
    let identity = identity(&context, &request, &request.request_id)?;
    let pb::DropFieldRequest {
        collection: name,
        field,
        request_id: _,
    } = request;
    validate::collection_name("collection", &name)?;
    validate::collection_name("field", &field)?;
    let map = context.cluster().fresh_map(context.deadline).await?;
    let known = map.collection(&name).and_then(|known| known.schema().named(&field));
    let wanted = Vec::from_iter(known.into_iter().flat_map(|known| known.attribute_names().cloned()));
    let filtered = map.collection(&name).filter(|_| !wanted.is_empty());
    let watched = filtered
        .into_iter()
        .flat_map(|known| map.subscriptions(known.entry.uid));
    let filters = Vec::from_iter(watched.map(|entry| entry.filter.clone()));
    let names_it = move |own: &Bytes| {
        decode(own)
            .and_then(|own| filter::find_attribute(&own, |one| wanted.iter().any(|name| name == one)))
            .is_some()
    };
    if context.compute(move || filters.iter().any(names_it)).await? {
        return Err(refused(node::MetadataRejection::FieldNeeded, &name));
    }
    let dropped = known.map(|known| known.settings().clone());
    let drop = node::DropField {
        collection: name.clone(),
        field,
        time: Some(SystemTime::now().into()),
    };
    let done = change(&context, &identity, &name, Command::DropField(drop)).await?;
    models::release(&context, dropped.as_slice()).await;
    // Filters and etags see its values until the groups know. A group that is away finds out by itself.
    if let Some(now) = context.cluster().map().await?.pinned_collection(done.collection.uid) {
        let briefly = context.with_deadline(context.deadline.within(context.deadline.left() / 2));
        let _ = announce(&briefly, now, 0).await;
    }
    Ok(pb::DropFieldResponse {
        collection: Some(done.collection),
    })
}
