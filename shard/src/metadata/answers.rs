//! Keeps what clients were answered, so that a retry gets the same, whatever has changed since. Pure.

use std::collections::BTreeMap;

use bytes::Bytes;
use omma_common::limits::MAX_REMEMBERED_REQUESTS;
use omma_proto::internal::v1::{KeptAnswer, Metadata, MetadataRefusal, RequestIdentity};
use prost::Message;

use super::effect::Changed;

/// Most bytes of all answers. A usual one has a few hundred.
const MAX_BYTES: usize = 1 << 20;

/// The encoded answer to `request`, if it is kept.
pub(crate) fn find(metadata: &Metadata, request: &RequestIdentity) -> Option<Bytes> {
    metadata
        .answers
        .iter()
        .find(|kept| kept.request.as_ref() == Some(request))
        .map(|kept| kept.answer.clone())
}

/// Makes room by forgetting the oldest answers of the caller who takes the most.
pub(super) fn keep(metadata: &mut Metadata, new: KeptAnswer) -> Changed {
    let request = new
        .request
        .as_ref()
        .filter(|_| new.encoded_len() <= MAX_BYTES / 4)
        .ok_or(MetadataRefusal::Invalid)?;
    if find(metadata, request).is_some() {
        return Err(MetadataRefusal::StaleEpoch);
    }
    metadata.answers.push(new);
    let caller = |kept: &KeptAnswer| kept.request.as_ref().map(|request| request.caller);
    // This bounds their number, too.
    let room = |kept: &KeptAnswer| kept.encoded_len().max(MAX_BYTES / MAX_REMEMBERED_REQUESTS);
    let mut taken = BTreeMap::<_, usize>::new();
    metadata
        .answers
        .iter()
        .for_each(|kept| *taken.entry(caller(kept)).or_default() += room(kept));
    while taken.values().sum::<usize>() > MAX_BYTES
        && let most = taken.values().max()
        && let Some(oldest) = metadata
            .answers
            .iter()
            .position(|kept| taken.get(&caller(kept)) == most)
    {
        let forgotten = metadata.answers.remove(oldest);
        *taken.entry(caller(&forgotten)).or_default() -= room(&forgotten);
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(caller: u64, id: usize) -> RequestIdentity {
        RequestIdentity {
            caller,
            request_id: id.to_string(),
            ..Default::default()
        }
    }

    fn answer(caller: u64, id: usize, bytes: usize) -> KeptAnswer {
        KeptAnswer {
            request: Some(request(caller, id)),
            answer: vec![7; bytes].into(),
        }
    }

    #[test]
    fn the_first_answer_stays_however_much_another_caller_is_answered() {
        let mut metadata = Metadata::default();
        assert_eq!(keep(&mut metadata, answer(1, 0, 1)), Ok(true));
        assert_eq!(keep(&mut metadata, answer(1, 0, 2)), Err(MetadataRefusal::StaleEpoch));
        (0..1_010).for_each(|id| assert_eq!(keep(&mut metadata, answer(2, id, 0)), Ok(true)));
        assert_eq!(metadata.answers.len(), MAX_REMEMBERED_REQUESTS);
        (0..20).for_each(|id| assert_eq!(keep(&mut metadata, answer(3, id, 100_000)), Ok(true)));
        assert!(metadata.encoded_len() <= MAX_BYTES);
        assert_eq!(find(&metadata, &request(1, 0)), Some(vec![7].into()));
        assert!(find(&metadata, &request(3, 0)).is_none() && find(&metadata, &request(3, 19)).is_some());
    }
}
