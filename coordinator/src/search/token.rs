//! Page tokens for searches.
//!
//! An offset or a last score would not work. The index is approximate and each replica builds its own, so the
//! next search may find a new image that ranks above the last hit, or miss an earlier one. Reranking also changes the
//! order of hits. A token therefore lists fingerprints (short hashes) of the IDs of all hits so far, and the next page
//! repeats the search without these hits.

use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use omma_cluster::plan::previous_pages::{fingerprint, split_fingerprints};
use omma_common::error::ApiError;
use omma_nodes::cluster_map::Collection;
use omma_proto::v1 as pb;
use omma_proto_internal::v1::PreviousPages;
use omma_validate as validate;
use omma_validate::Limits;
use prost::Message;
use prost_types::Timestamp;

use super::boosts;
use super::page::PageHit;
use super::statistics::QueryStatistics;

/// The maximum pagination depth, as a multiple of `--max-k`. Deep pages are expensive: page n costs as much as one
/// search for the hits of all n pages.
const MAX_PAGES: usize = 10;
/// The maximum number of attribute values in a token. A search that collapses its hits by an attribute records their
/// values, so that the limit of hits per value applies across pages.
const MAX_COLLAPSE_VALUES: usize = 20_000;
const MAX_TOKEN_BYTES: usize = 256 << 10;
/// Only this prefix of a query image is hashed, which is enough to detect that a different one was sent by mistake.
const HASHED_IMAGE_BYTES: usize = 64 << 10;

/// The position in a paginated search. Tokens are not signed: access to the collection is checked for every page, so a
/// forged token only affects the forger's results.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PageToken {
    #[prost(uint64, tag = 1)]
    collection_uid: u64,
    /// A fingerprint of the request fields that must be the same for all pages.
    #[prost(bytes, tag = 2)]
    request_hash: Vec<u8>,
    /// The hits of earlier pages. `None` for the first page, or if [`MAX_COLLAPSE_VALUES`] was exceeded.
    #[prost(message, optional, tag = 3)]
    pub(crate) previous_pages: Option<PreviousPages>,
    /// The BM25 statistics of the first page. Later pages reuse them, so that writes do not change the scores.
    #[prost(message, optional, boxed, tag = 4)]
    pub(crate) keyword_statistics: Option<Box<QueryStatistics>>,
    /// When the first page was requested. Only set if a boost decays from that time.
    #[prost(message, optional, tag = 5)]
    pub(super) decay_origin: Option<Timestamp>,
}

impl PageToken {
    /// Returns the collection UID in an encoded token, or 0 if the token is invalid.
    pub(crate) fn parse_collection_uid(text: &str) -> u64 {
        Self::parse(text).map_or(0, |token| token.collection_uid)
    }

    fn parse(text: &str) -> Option<Self> {
        if text.len() > MAX_TOKEN_BYTES {
            return None;
        }
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        Self::decode(Bytes::from(bytes)).ok()
    }

    /// Returns the token of the first page. `name` is the collection name or alias in the request.
    pub(crate) fn first_page(name: &str, collection: &Collection, query: &pb::Query) -> Self {
        let decay_origin = boosts::need_default_origin(&query.boosts).then(|| SystemTime::now().into());

        // `k` and `accuracy` may change between pages, so they are cleared before the request is hashed.
        let mut query = pb::Query {
            k: 0,
            accuracy: None,
            ..query.clone()
        };
        if let Some(pb::query::Target::Image(content)) = &mut query.target {
            content.truncate(HASHED_IMAGE_BYTES);
        }
        for weighted_target in &mut query.targets {
            if let Some(pb::weighted_target::Target::Image(content)) = &mut weighted_target.target {
                content.truncate(HASHED_IMAGE_BYTES);
            }
        }

        let request = pb::SearchRequest {
            collection: name.to_owned(),
            query: Some(query),
            ..Default::default()
        };
        Self {
            collection_uid: collection.entry.uid,
            request_hash: fingerprint(request.encode_to_vec()).into(),
            decay_origin,
            previous_pages: None,
            keyword_statistics: None,
        }
    }

    /// Decodes the `page_token` of a request, and checks that it belongs to the same search as `self`.
    pub(crate) fn resume(self, text: &str, limits: &Limits) -> Result<Self, ApiError> {
        if text.is_empty() {
            return Ok(self);
        }

        validate::bytes_at_most("page_token", text.len(), "search token bytes", MAX_TOKEN_BYTES)?;
        let token = Self::parse(text)
            .filter(|token| (token.collection_uid, &token.request_hash) == (self.collection_uid, &self.request_hash));
        let token = token.ok_or_else(|| {
            ApiError::invalid_field(
                "page_token",
                "is not from an earlier page with the same collection and query",
            )
        })?;

        // A token without `previous_pages` means that `next_token` found more than `MAX_COLLAPSE_VALUES` values.
        let max_hits = MAX_PAGES * limits.max_k;
        if token
            .previous_pages
            .as_ref()
            .is_none_or(|previous_pages| split_fingerprints(&previous_pages.ids).len() >= max_hits)
        {
            let problem = format!(
                "leads beyond the first {max_hits} hits, or {MAX_COLLAPSE_VALUES} values of grouped hits: \
                 narrow the search with a filter, or list the images"
            );
            return Err(ApiError::invalid_field("page_token", problem).with_limit("hits of all pages", max_hits));
        }
        Ok(token)
    }

    /// Returns the encoded token of the page after `hits`. At the pagination limit, it returns a token that will be
    /// rejected, because an empty one would wrongly signal the end of the results.
    pub(super) fn next_token(self, hits: &[PageHit]) -> String {
        // Both buffers hold concatenated fingerprints: `ids` those of the hits' IDs, and `values` those of the hits'
        // values of the collapse attribute, which each hit provides in `collapse_fingerprints`.
        let PreviousPages { ids, values } = self.previous_pages.unwrap_or_default();
        let mut ids = Vec::from(ids);
        let mut values = Vec::from(values);
        for PageHit {
            hit,
            collapse_fingerprints,
            ..
        } in hits
        {
            ids.extend(fingerprint(&hit.id));
            values.extend(collapse_fingerprints);
        }

        let previous_pages = (split_fingerprints(&values).len() <= MAX_COLLAPSE_VALUES).then(|| PreviousPages {
            ids: ids.into(),
            values: values.into(),
        });
        URL_SAFE_NO_PAD.encode(Self { previous_pages, ..self }.encode_to_vec())
    }
}

#[cfg(test)]
mod tests {
    use omma_cluster::plan::value_fingerprints;
    use omma_proto::attributes::strings;

    use super::*;

    #[test]
    fn exceeding_the_pagination_limit_is_an_error() {
        let first_page_token = PageToken {
            collection_uid: 7,
            request_hash: vec![1],
            decay_origin: None,
            previous_pages: None,
            keyword_statistics: None,
        };
        let limits = Limits::default();
        for (values_per_hit, allowed_pages) in [(0, 10), (2, 10), (5, 5), (30, 1)] {
            let tags = value_fingerprints(Some(&strings((0..values_per_hit).map(|n| n.to_string()))));
            let hits = vec![
                PageHit {
                    hit: pb::Hit::default(),
                    collapse_fingerprints: tags,
                    values: Default::default()
                };
                limits.max_k
            ];
            let last_token = (0..allowed_pages).fold(String::new(), |text, _| {
                first_page_token
                    .clone()
                    .resume(&text, &limits)
                    .unwrap()
                    .next_token(&hits)
            });
            assert_eq!(PageToken::parse_collection_uid(&last_token), 7);
            assert!(
                first_page_token
                    .clone()
                    .resume(&last_token, &limits)
                    .unwrap_err()
                    .message
                    .contains("leads beyond"),
                "{values_per_hit}"
            );
        }
    }
}
