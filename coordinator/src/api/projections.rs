//! Hands the numbers of projections to the shard nodes, and reads them from there. The metadata only have their digests.

use std::sync::Arc;

use futures::future::join_all;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_MODEL_PART_BYTES, MAX_PROJECTED_DIMENSION};
use omma_common::vector::from_bytes;
use omma_proto::internal::v1 as node;
use omma_proto::v1 as pb;

use super::{any_node, models, validate};
use crate::cluster_map::Collection;
use crate::context::Context;

/// Size of the numbers of the largest projection.
const MAX_BYTES: usize = MAX_PROJECTED_DIMENSION * (MAX_PROJECTED_DIMENSION + 1) * size_of::<f32>();

pub(super) async fn get(
    context: Context,
    collection: Arc<Collection>,
    request: Arc<pb::GetProjectionRequest>,
) -> Result<pb::GetProjectionResponse, ApiError> {
    validate::collection_name("vector", &request.vector)?;
    let projection = collection.vector("vector", &request.vector)?.projection.clone();
    let projection = projection.ok_or_else(|| ApiError::field("vector", "is no projection"))?;
    let request = node::ReadProjectionRequest { projection: Some(projection.clone()) };
    let read = any_node::ask(&context, "read the projection", request, |_, answer| Ok(answer)).await?;
    context.reserve(&read)?;
    Ok(pb::GetProjectionResponse { projection: Some(pb::Projection { numbers: read.numbers, ..projection }) })
}

/// Checks a new vector that has a projection, and completes it. Returns once a majority of the nodes have its numbers, and without
/// these. `path` is its field with a dot, and `vectors` are the others of its collection.
pub(super) async fn prepare(
    context: &Context,
    path: &str,
    new: pb::NewVector,
    vectors: &[pb::NewVector],
) -> Result<pb::NewVector, ApiError> {
    let mut new = completed(path, new, vectors)?;
    let map = context.cluster().map().await?;
    map.check_upgraded(&format!("{path}projection"))?;
    let projection = new.projection.get_or_insert_default();
    let (numbers, digest, size_bytes) =
        (std::mem::take(&mut projection.numbers), &projection.digest, projection.size_bytes);
    let store = async |address: &str| {
        for (offset, data) in (0..).step_by(MAX_MODEL_PART_BYTES).zip(numbers.chunks(MAX_MODEL_PART_BYTES)) {
            let part =
                Some(pb::UploadModelFileRequest { digest: digest.clone(), size_bytes, offset, data: data.to_vec() });
            let stored = models::call(context, address, node::StoreModelFileRequest { part }).await;
            if stored.map_err(|failure| failure.error)?.received_bytes == size_bytes {
                return Ok(());
            }
        }
        Err(ApiError::new(Reason::NodeUnreachable, format!("the node {address} has not taken all of a projection")))
    };
    let addresses = models::addresses(&map);
    let failures = Vec::from_iter(
        join_all(addresses.iter().map(|address| store(address)).collect::<Vec<_>>())
            .await
            .into_iter()
            .filter_map(Result::err),
    );
    match failures.first() {
        Some(failure) if 2 * failures.len() >= addresses.len() => Err(failure.clone()),
        _ => Ok(new),
    }
}

/// The vector with its vector space, and with the digest and the size of its numbers. Pure.
fn completed(path: &str, new: pb::NewVector, vectors: &[pb::NewVector]) -> Result<pb::NewVector, ApiError> {
    let field = |name: &str| format!("{path}{name}");
    validate::collection_name(&field("name"), &new.name)?;
    if !new.model.is_empty() || new.background || new.regions {
        return Err(ApiError::field(field("projection"), "cannot be combined with model, background or regions"));
    }
    let projection = new.projection.unwrap_or_default();
    validate::bytes_at_most(&field("projection.numbers"), projection.numbers.len(), "projection bytes", MAX_BYTES)?;
    validate::bytes_at_most(&field("projection.digest"), projection.digest.len(), "digest bytes", blake3::OUT_LEN)?;
    validate::collection_name(&field("projection.source"), &projection.source)?;
    let source = vectors.iter().find(|v| v.name == projection.source && !v.regions && v.projection.is_none());
    let problem = "must name an earlier vector of the collection, which is neither regions nor a projection";
    let source = source.and_then(|source| source.vector_space.as_ref());
    let source =
        source.ok_or_else(|| ApiError::bad_field(Reason::VectorNotFound, field("projection.source"), problem))?;
    let from = source.dimension as usize;
    validate::at_most(
        &field("projection.source"),
        ["has", "dimensions"],
        from,
        "projected dimension",
        MAX_PROJECTED_DIMENSION,
    )?;
    let numbers = from_bytes(&projection.numbers).unwrap_or_default();
    let rows = (numbers.len() / from).saturating_sub(1);
    // Larger ones could overflow.
    if numbers.len() != from * (1 + rows) || !(1..=from).contains(&rows) || !numbers.iter().all(|x| x.abs() < 1e9) {
        let problem = format!("must be a centre and 1 to {from} rows of {from} floats each, all less than 1e9");
        return Err(ApiError::field(field("projection.numbers"), problem));
    }
    validate::min_score(&field("projection.unrelated_score"), Some(projection.unrelated_score))?;
    validate::min_score(&field("projection.alike_score"), Some(projection.alike_score))?;
    let digest = blake3::hash(&projection.numbers);
    let id = blake3::Hasher::new().update(digest.as_bytes()).update(source.id.as_bytes()).finalize();
    let space = pb::VectorSpace { id: format!("omma-projection-{:.32}", id.to_hex().as_str()), dimension: rows as u32 };
    if new.vector_space.is_some_and(|given| given != space) {
        return Err(ApiError::field(field("vector_space"), "is not that of the projection: leave it out"));
    }
    let (digest, size_bytes) = (digest.as_bytes().to_vec(), projection.numbers.len() as u64);
    let projection = Some(pb::Projection { digest, size_bytes, ..projection });
    Ok(pb::NewVector { name: new.name, vector_space: Some(space), projection, ..Default::default() })
}
