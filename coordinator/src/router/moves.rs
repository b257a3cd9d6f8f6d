//! Follows slots that move: a group refuses slots that it no longer serves, and the request is repeated by a newer map.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use omma_common::error::ApiError;
use omma_common::ids::GroupId;
use omma_common::retry::Backoff;

use super::slots_moved;
use crate::cluster_map::ClusterMap;
use crate::context::Context;

/// The answers that one map led to.
pub(crate) struct Round<A> {
    pub(crate) answers: A,
    /// The epoch of that map.
    pub(crate) epoch: u64,
    /// Whether slots have moved, and there is time to repeat the calls that failed for this reason.
    pub(crate) again: bool,
}

/// Answers that may say that slots have moved.
pub(crate) trait MayHaveMoved {
    fn have_moved(&self) -> bool;
}

impl<T> MayHaveMoved for Result<T, ApiError> {
    fn have_moved(&self) -> bool {
        self.as_ref().is_err_and(slots_moved)
    }
}

impl<Call, T> MayHaveMoved for Vec<(Call, Result<T, ApiError>)> {
    fn have_moved(&self) -> bool {
        self.iter().any(|(_, answer)| answer.have_moved())
    }
}

/// Sends what is `pending` by a map of at least `min_epoch`, and waits for a newer map if slots have moved. Then `settle`
/// ends the request, or returns what is still pending; it may only do so if [`Round::again`] is set.
pub(crate) async fn follow_moves<Pending, T, F: Future<Output: MayHaveMoved>>(
    context: &Context,
    min_epoch: u64,
    mut pending: Pending,
    send: impl Fn(Arc<ClusterMap>, Pending) -> F,
    mut settle: impl FnMut(Round<F::Output>) -> ControlFlow<Result<T, ApiError>, Pending>,
) -> Result<T, ApiError> {
    let mut backoff = Backoff::in_cluster();
    loop {
        let map = context.cluster().map_since(min_epoch, context.deadline).await?;
        let epoch = map.epoch;
        let answers = send(map, pending).await;
        let again = answers.have_moved() && context.cluster().wait_for_new_map(&mut backoff, context.deadline).await;
        match settle(Round { answers, epoch, again }) {
            ControlFlow::Continue(rest) => pending = rest,
            ControlFlow::Break(result) => return result,
        }
    }
}

/// As [`follow_moves`], for a request that is repeated as a whole.
pub(crate) fn repeat_if_moved<T, F: Future<Output = Result<T, ApiError>>>(
    context: &Context,
    min_epoch: u64,
    send: impl Fn(Arc<ClusterMap>) -> F,
) -> impl Future<Output = Result<T, ApiError>> {
    let settle = |Round { answers, again, .. }| {
        if again {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(answers)
        }
    };
    follow_moves(context, min_epoch, (), move |map, ()| send(map), settle)
}

/// Splits `items` by the group that `map` has for their image `id`.
pub(crate) fn by_group<T>(map: &ClusterMap, items: Vec<T>, id: fn(&T) -> &str) -> BTreeMap<GroupId, Vec<T>> {
    let mut groups = BTreeMap::<_, Vec<T>>::new();
    items
        .into_iter()
        .for_each(|item| groups.entry(map.group_of(id(&item))).or_default().push(item));
    groups
}
