//! The token of a search's next page. Pure.
//!
//! Neither an offset nor a last score would do. The index is approximate, and each replica has its own graph, so the
//! next search may find an image that belongs before the last hit, or miss one that was shown. Stages reorder hits,
//! too. So a token names all hits so far, and the next page is the same search without them.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use omma_common::error::ApiError;
use omma_common::plan::shown::{fingerprint, unpack};
use omma_proto::internal::v1::Shown;
use omma_proto::v1 as pb;
use prost::Message;

use super::page::PageHit;
use crate::cluster_map::Collection;
use crate::config::Limits;
use crate::validate;

/// A page begins within so many times the most hits of one page. It costs as much as a search for all hits up to its
/// end.
const DEPTH_IN_PAGES: usize = 10;
/// Most values of grouped hits that a token names.
const MAX_VALUES: usize = 20_000;
const MAX_TOKEN_BYTES: usize = 256 << 10;
/// So much of a picture tells it from another one that is sent by mistake.
const HASHED_PICTURE_BYTES: usize = 64 << 10;

/// Where a search goes on. Whoever forges one only changes their own hits: the right to its collection is checked.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PageToken {
    #[prost(uint64, tag = 1)]
    collection_uid: u64,
    /// The fingerprint of what must be the same for all pages.
    #[prost(bytes, tag = 2)]
    search: Vec<u8>,
    /// Absent for the first page, and if it would be too large.
    #[prost(message, optional, tag = 3)]
    pub(crate) shown: Option<Shown>,
}

impl PageToken {
    /// The collection of the first page; 0 if `text` is no token.
    pub(crate) fn collection_of(text: &str) -> u64 {
        Self::parse(text).map_or(0, |token| token.collection_uid)
    }

    fn parse(text: &str) -> Option<Self> {
        let bytes = (text.len() <= MAX_TOKEN_BYTES)
            .then(|| URL_SAFE_NO_PAD.decode(text))?
            .ok()?;
        Self::decode(Bytes::from(bytes)).ok()
    }

    /// The beginning of a search in `collection`, which the request calls `name`.
    pub(crate) fn first(name: &str, collection: &Collection, query: &pb::Query) -> Self {
        let mut query = pb::Query {
            k: 0,
            accuracy: None,
            ..query.clone()
        };
        if let Some(pb::query::Target::Image(picture)) = &mut query.target {
            picture.truncate(HASHED_PICTURE_BYTES);
        }
        for term in &mut query.targets {
            if let Some(pb::weighted_target::Target::Image(picture)) = &mut term.target {
                picture.truncate(HASHED_PICTURE_BYTES);
            }
        }
        let search = pb::SearchRequest {
            collection: name.to_owned(),
            query: Some(query),
            ..Default::default()
        };
        Self {
            collection_uid: collection.entry.uid,
            search: fingerprint(search.encode_to_vec()).into(),
            shown: None,
        }
    }

    /// The place in this search that a request's `page_token` names.
    pub(crate) fn at(self, text: &str, limits: &Limits) -> Result<Self, ApiError> {
        if text.is_empty() {
            return Ok(self);
        }
        validate::bytes_at_most("page_token", text.len(), "search token bytes", MAX_TOKEN_BYTES)?;
        let token = Self::parse(text)
            .filter(|token| (token.collection_uid, &token.search) == (self.collection_uid, &self.search));
        let token = token.ok_or_else(|| {
            ApiError::field(
                "page_token",
                "is not from an earlier page with the same collection and query",
            )
        })?;
        let most = DEPTH_IN_PAGES * limits.max_k;
        if token
            .shown
            .as_ref()
            .is_none_or(|shown| unpack(&shown.ids).len() >= most)
        {
            let problem = format!(
                "leads beyond the first {most} hits, or {MAX_VALUES} values of grouped hits: narrow the search by a filter, or list the images"
            );
            return Err(ApiError::field("page_token", problem).with_limit("hits of all pages", most));
        }
        Ok(token)
    }

    /// The token of the page after this one, which has `hits`. Beyond the limits there is one, too, which is refused:
    /// an empty one would say that there are no more hits.
    pub(super) fn after(self, hits: &[PageHit]) -> String {
        let Shown { ids, values } = self.shown.unwrap_or_default();
        let mut ids = Vec::from(ids);
        let mut values = Vec::from(values);
        for PageHit { hit, collapsed_by, .. } in hits {
            ids.extend(fingerprint(&hit.id));
            values.extend(collapsed_by);
        }
        let shown = (unpack(&values).len() <= MAX_VALUES).then(|| Shown {
            ids: ids.into(),
            values: values.into(),
        });
        URL_SAFE_NO_PAD.encode(Self { shown, ..self }.encode_to_vec())
    }
}

#[cfg(test)]
mod tests {
    use omma_common::plan::value_fingerprints;
    use omma_proto::attributes::strings;

    use super::*;

    #[test]
    fn the_limit_of_pages_is_an_error_and_not_their_end() {
        let first = PageToken {
            collection_uid: 7,
            search: vec![1],
            shown: None,
        };
        let limits = Limits::default();
        for (values, pages) in [(0, 10), (2, 10), (5, 5), (30, 1)] {
            let tags = value_fingerprints(Some(&strings((0..values).map(|n| n.to_string()))));
            let hits = vec![
                PageHit {
                    hit: pb::Hit::default(),
                    collapsed_by: tags,
                    values: Default::default()
                };
                limits.max_k
            ];
            let last = (0..pages).fold(String::new(), |text, _| {
                first.clone().at(&text, &limits).unwrap().after(&hits)
            });
            assert_eq!(PageToken::collection_of(&last), 7);
            assert!(
                first
                    .clone()
                    .at(&last, &limits)
                    .unwrap_err()
                    .message
                    .contains("leads beyond"),
                "{values}"
            );
        }
    }
}
