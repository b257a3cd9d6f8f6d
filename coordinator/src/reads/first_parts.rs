//! Resolves the filter condition that keeps one frame or page of each file. See [`omma_cluster::file_parts`].

use std::collections::HashSet;

use omma_cluster::file_parts::{FIRST_OF_FILE, earliest_of_each_file, find_condition, first_parts};
use omma_common::error::ApiError;
use omma_common::filter::all_of;
use omma_common::limits::MAX_ID_BYTES;
use omma_proto::v1::Filter;
use omma_proto_internal::v1::{GetFilePartsRequest, GetKeptCopiesRequest};

use super::hidden;
use crate::router::GroupReader;

/// The maximum number of files in one read that are listed by a later frame or page, because their first one does not
/// satisfy the filter. Their IDs become a part of the filter.
const MAX_STAND_INS: usize = 50_000;

/// Resolves the conditions in the filter of a list or count that depend on several shard groups. `requirements` holds
/// the other restrictions of the read: see [`hidden::rewrite_filter`].
pub(super) async fn rewrite_filter(
    reader: GroupReader<'_>,
    filter: Option<Filter>,
    requirements: &GetKeptCopiesRequest,
) -> Result<Option<Filter>, ApiError> {
    let mut filter = hidden::rewrite_filter(reader, filter, requirements).await?;
    if let Some((condition, mut siblings)) = filter.as_mut().and_then(find_condition) {
        siblings.extend(requirements.filter.clone());
        *condition = first_parts(Box::pin(find_stand_ins(reader, all_of(siblings))).await?);
    }
    Ok(filter)
}

/// Returns the earliest part that satisfies `filter`, for each file whose first part does not.
async fn find_stand_ins(reader: GroupReader<'_>, filter: Filter) -> Result<Vec<String>, ApiError> {
    // Older shard nodes cannot report their files. Until all are upgraded, a file is listed only by its first part.
    if !reader.context.cluster().map().await?.is_upgraded() {
        return Ok(Vec::new());
    }

    let mut request = GetFilePartsRequest {
        filter: Some(filter),
        ..Default::default()
    };
    let responses = reader.scatter_or_fail(&request).await?;
    let find_keys = move || {
        let mut keys: HashSet<u64> = responses
            .iter()
            .flat_map(|group| &group.with_later_part)
            .copied()
            .collect();
        for key in responses.iter().flat_map(|group| &group.with_first_part) {
            keys.remove(key);
        }
        Vec::from_iter(keys)
    };
    request.file_keys = reader.context.run_blocking(find_keys).await?;
    let file_count = request.file_keys.len();
    if file_count == 0 {
        return Ok(Vec::new());
    }
    if file_count > MAX_STAND_INS {
        let problem = format!(
            "matches {file_count} files only after their first frame or page, but {FIRST_OF_FILE} allows \
             {MAX_STAND_INS}: narrow the filter"
        );
        return Err(ApiError::invalid_field("filter", problem).with_limit("files without first part", MAX_STAND_INS));
    }

    reader.context.memory.reserve(file_count * MAX_ID_BYTES)?;
    let responses = reader.scatter_or_fail(&request).await?;
    let merge = move || {
        earliest_of_each_file(
            responses
                .iter()
                .flat_map(|group| &group.earliest_ids)
                .map(String::as_str),
        )
    };
    reader.context.run_blocking(merge).await
}
