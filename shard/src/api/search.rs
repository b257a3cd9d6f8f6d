//! Searches one group.

use std::collections::BTreeMap;
use std::time::Instant;

use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::ids::FieldId;
use omma_common::schema::Schema;
use omma_common::slot::{SLOTS, SlotSet};
use omma_common::{telemetry, vector};
use omma_proto::internal::v1::retriever::Kind;
use omma_proto::internal::v1::{
    GroupHit, GroupHits, GroupQuery, Retriever, SearchGroupRequest, SearchGroupResponse, SlotRange,
};
use omma_proto::v1::Field;

use super::read::{GroupRead, ResponseBudget, barrier};
use super::shard_api::{ApiResult, BudgetedResult, ShardApi};
use crate::group::state_machine::StateError;
use crate::images::recall::AnsweredQuery;
use crate::images::slots::slot_set;
use crate::images::{Expiry, image_count_of};
use crate::metrics::SEARCH_SECONDS;
use crate::node::blocking;
use crate::search::{self, Reading};

impl ShardApi {
    pub(super) async fn search(
        &self,
        mut request: SearchGroupRequest,
        deadline: Deadline,
    ) -> BudgetedResult<SearchGroupResponse> {
        let barrier = barrier(request.consistency, request.min_applied_index);
        let read = self
            .begin_read(request.header.take(), Some(barrier), request.client, deadline)
            .await?;
        blocking(move || {
            let mut budget = ResponseBudget::new(&read.node, request.client);
            read.check_all(&mut request.queries)?;
            let answer = read.search(&request, &request.slots, &[], |hits| budget.take(hits))?;
            Ok(budget.attach_to(answer))
        })
        .await
    }
}

impl GroupRead {
    /// Answers the checked queries of `request` for some `slots`. Each may have one of the `floors`: see [`Reading::floor`].
    pub(super) fn search(
        &self,
        request: &SearchGroupRequest,
        slots: &[SlotRange],
        floors: &[Option<f32>],
        mut reserve: impl FnMut(&GroupHits) -> ApiResult<()>,
    ) -> ApiResult<SearchGroupResponse> {
        let _span = telemetry::child(|| tracing::debug_span!("search", group = self.header.group_id)).entered();
        let slots = Some(slot_set(slots)).filter(|slots| !slots.is_empty());
        let expiry = Expiry::from_header(&self.header);
        let uid = self.header.collection_uid;
        let fields = &request.field_ids;
        let mut hits = Vec::new();
        let missing_counts = self.missing_counts();
        for (at, query) in request.queries.iter().enumerate() {
            self.check_deadline()?;
            let begun = Instant::now();
            let floor = floors.get(at).copied().flatten();
            let reading = Reading {
                uid,
                slots: slots.as_ref(),
                expiry: expiry.as_ref(),
                fields,
                floor,
            };
            let found = search::answer(&self.state, reading, query).map_err(|e| self.error(e))?;
            SEARCH_SECONDS.observe_duration(begun.elapsed());
            self.offer_for_recall(query, &found.hits, reading);
            reserve(&found)?;
            hits.push(found);
        }
        Ok(SearchGroupResponse {
            hits,
            applied_index: self.applied_index,
            missing_counts,
        })
    }

    pub(super) fn check_all(&self, queries: &mut [GroupQuery]) -> ApiResult<()> {
        queries
            .iter_mut()
            .flat_map(|query| &mut query.retrievers)
            .try_for_each(|retriever| self.check(retriever))
    }

    /// Checks the embedding of a retriever, and scales it to unit length.
    fn check(&self, retriever: &mut Retriever) -> ApiResult<()> {
        let Some(Kind::Knn(knn)) = &mut retriever.kind else {
            return Ok(());
        };
        let field = Schema::from(&self.header)
            .get(knn.field_id)
            .ok_or(StateError::FieldDropped)?;
        let mut embedding = vector::from_bytes(&knn.embedding).map_err(|e| ApiError::field("queries", e))?;
        vector::normalise(&mut embedding, field.dimension())
            .map_err(|e| ApiError::bad_field(Reason::InvalidEmbedding, "queries", e))?;
        knn.embedding = vector::to_bytes(&embedding);
        Ok(())
    }

    /// Counts the images that lack each added field, omitting zeros. Call this before the read itself, so that a job that finishes
    /// in between cannot make an incomplete result look complete.
    pub(super) fn missing_counts(&self) -> BTreeMap<FieldId, u64> {
        let stored = self.state.collection(self.header.collection_uid).unwrap_or_default();
        let missing = |field: &Field| {
            (
                field.id,
                stored.image_count.saturating_sub(image_count_of(&stored, field.id)),
            )
        };
        self.header
            .fields
            .iter()
            .map(missing)
            .filter(|(_, count)| *count > 0)
            .collect()
    }

    /// Lets the recall of a query be measured, if that is a plain search of all images.
    fn offer_for_recall(&self, query: &GroupQuery, hits: &[GroupHit], reading: Reading) {
        let [
            Retriever {
                kind: Some(Kind::Knn(knn)),
                ..
            },
            others @ ..,
        ] = &query.retrievers[..]
        else {
            return;
        };
        let is_words = |other: &Retriever| matches!(other.kind, Some(Kind::Words(_)));
        if reading.floor.is_some() || !others.iter().all(is_words) || hits.iter().any(|hit| !hit.matches.is_empty()) {
            return;
        }
        let uid = self.header.collection_uid;
        self.node.recall.offer(&self.state, || {
            let has_excluded =
                query.excluded.is_some() || reading.expiry.is_some_and(|expiry| self.state.has_expired(uid, expiry));
            let is_plain = query.filter.is_none()
                && query.collapse.is_none()
                && query.excluded_ids.is_empty()
                && query.shown.is_none()
                && !has_excluded;
            // While slots move, the exact search would include images of other groups.
            let embedding = vector::from_bytes(&knn.embedding)
                .ok()
                .filter(|_| is_plain && self.state.slot_move().0.is_none())?;
            // The index only takes pains over the hits that are likely to be among those of all groups.
            let k =
                (query.limit as usize * reading.slots.map_or(SLOTS as usize, SlotSet::len)).div_ceil(SLOTS as usize);
            let hits = hits.iter().take(k).cloned().collect();
            let applied = self.applied_index;
            Some(AnsweredQuery {
                uid,
                field: knn.field_id,
                query: embedding,
                k,
                hits,
                applied,
            })
        });
    }
}
