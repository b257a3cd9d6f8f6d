//! Reads and writes the frames or pages of the files that a user decides about. See [`omma_duplicates::files`].

use omma_cluster::duplicates::state;
use omma_cluster::file_parts::parts_of;
use omma_cluster::schema::built_in::DUPLICATES;
use omma_common::error::ApiError;
use omma_common::ids::{GroupId, file_of};
use omma_common::limits::MAX_IDS;
use omma_duplicates::files::follow;
use omma_proto_internal::v1::{DuplicateChange, GroupImage, ListGroupRequest};

use super::store::store;
use crate::api::rpc::request_id::WriteId;
use crate::reads::{get, list};
use crate::router::GroupReader;

fn list_request(file: &str, count: usize) -> ListGroupRequest {
    ListGroupRequest {
        filter: Some(parts_of(file)),
        id_prefix: file.to_owned(),
        count: count as u32,
        field_ids: vec![DUPLICATES],
        ..Default::default()
    }
}

/// Returns a frame or page of `file`. Fails if it has none.
pub(super) async fn any_part(reader: GroupReader<'_>, file: &str) -> Result<GroupImage, ApiError> {
    let mut request = list_request(file, 1);
    loop {
        let (mut parts, next_key) = list::read_merged_page(reader, &request).await?;
        match (parts.pop().filter(|part| file_of(&part.id) == file), next_key) {
            (Some(part), _) => return Ok(part),
            (None, Some(after)) => request.after = after,
            (None, None) => return Err(get::not_found(file)),
        }
    }
}

/// Makes the other parts of a file follow the one that has received `change`. Returns entries for the session token.
pub(super) async fn spread(
    reader: GroupReader<'_>,
    collection_name: &str,
    change: &DuplicateChange,
) -> Result<Vec<(GroupId, u64)>, ApiError> {
    let anchor = state::read(&get::image(reader, &change.id, &[DUPLICATES]).await?.values);
    let file = file_of(&change.id);
    let mut request = list_request(file, MAX_IDS);
    let mut log_indexes = Vec::new();
    loop {
        let context = &reader.context.with_own_memory_scope();
        let (mut parts, next_key) = list::read_merged_page(GroupReader { context, ..reader }, &request).await?;
        parts.retain(|part| file_of(&part.id) == file);
        let to_change = |part: GroupImage| follow(part.id, &state::read(&part.values), &anchor, change);
        let changes: Vec<_> = parts.into_iter().filter_map(to_change).collect();

        // A retry finds some of these changes applied, so they cannot share the client's request ID.
        let no_request_id = "";
        log_indexes.extend(
            store(
                reader,
                &WriteId::new(context, collection_name, no_request_id)?,
                &changes,
            )
            .await?,
        );
        let Some(after) = next_key else { return Ok(log_indexes) };
        request.after = after;
    }
}
