//! Stores the responses to client requests, so that a retry gets the original response even if the data has changed
//! since.

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_common::limits::MAX_REMEMBERED_REQUESTS;
use omma_proto_internal::SharedList;
use omma_proto_internal::v1::{IdempotencyKey, Metadata, MetadataRejection, SavedResponse};
use prost::Message;

use crate::effect::ChangeResult;

/// Maximum total size of the stored responses. A typical response has a few hundred bytes.
const MAX_TOTAL_BYTES: usize = 1 << 20;
/// Maximum size of one response.
const MAX_RESPONSE_BYTES: usize = MAX_TOTAL_BYTES / 4;
/// Each response counts as at least this many bytes, so [`MAX_TOTAL_BYTES`] also limits the number of responses.
const MIN_CHARGED_BYTES: usize = MAX_TOTAL_BYTES / MAX_REMEMBERED_REQUESTS;

/// Returns the encoded response to `request`, if it is stored.
pub fn find(metadata: &Metadata, request: &IdempotencyKey) -> Option<Bytes> {
    metadata
        .saved_responses
        .iter()
        .find(|stored| stored.request.as_ref() == Some(request))
        .map(|stored| stored.response.clone())
}

/// Stores a response, and evicts older ones if necessary. Returns `Ok(true)`, which means that the metadata changed.
///
/// # Errors
/// `Invalid` if the response names no request or is too large. `StaleEpoch` if the request already has a response:
/// despite its name, that rejection only means here that another attempt has stored its response first.
pub(crate) fn store(metadata: &mut Metadata, response: SavedResponse) -> ChangeResult {
    let request = response.request.as_ref().ok_or(MetadataRejection::Invalid)?;
    if response.encoded_len() > MAX_RESPONSE_BYTES {
        return Err(MetadataRejection::Invalid);
    }
    if find(metadata, request).is_some() {
        return Err(MetadataRejection::StaleEpoch);
    }

    metadata.saved_responses.push(response);
    evict(&mut metadata.saved_responses);
    Ok(true)
}

/// Removes the oldest response of the caller that uses the most space, until the rest fit into [`MAX_TOTAL_BYTES`].
fn evict(responses: &mut SharedList<SavedResponse>) {
    let caller = |response: &SavedResponse| response.request.as_ref().map(|request| request.caller);
    let charged_bytes = |response: &SavedResponse| response.encoded_len().max(MIN_CHARGED_BYTES);

    let mut bytes_by_caller: BTreeMap<Option<u64>, usize> = BTreeMap::new();
    for response in responses.iter() {
        *bytes_by_caller.entry(caller(response)).or_default() += charged_bytes(response);
    }

    while bytes_by_caller.values().sum::<usize>() > MAX_TOTAL_BYTES {
        let max_bytes = bytes_by_caller.values().max();
        let oldest = responses
            .iter()
            .position(|response| bytes_by_caller.get(&caller(response)) == max_bytes);
        let Some(oldest) = oldest else { break };

        let evicted = responses.remove(oldest);
        *bytes_by_caller.entry(caller(&evicted)).or_default() -= charged_bytes(&evicted);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(caller: u64, id: usize) -> IdempotencyKey {
        IdempotencyKey {
            caller,
            request_id: id.to_string(),
            ..Default::default()
        }
    }

    fn response(caller: u64, id: usize, bytes: usize) -> SavedResponse {
        SavedResponse {
            request: Some(request(caller, id)),
            response: vec![7; bytes].into(),
        }
    }

    #[test]
    fn a_response_is_neither_overwritten_nor_evicted_by_busier_callers() {
        let mut metadata = Metadata::default();
        assert_eq!(store(&mut metadata, response(1, 0, 1)), Ok(true));
        assert_eq!(
            store(&mut metadata, response(1, 0, 2)),
            Err(MetadataRejection::StaleEpoch)
        );

        for id in 0..1_010 {
            assert_eq!(store(&mut metadata, response(2, id, 0)), Ok(true));
        }
        assert_eq!(metadata.saved_responses.len(), MAX_REMEMBERED_REQUESTS);

        for id in 0..20 {
            assert_eq!(store(&mut metadata, response(3, id, 100_000)), Ok(true));
        }
        assert!(metadata.encoded_len() <= MAX_TOTAL_BYTES);
        assert_eq!(find(&metadata, &request(1, 0)), Some(vec![7].into()));
        assert!(find(&metadata, &request(3, 0)).is_none());
        assert!(find(&metadata, &request(3, 19)).is_some());
    }
}
