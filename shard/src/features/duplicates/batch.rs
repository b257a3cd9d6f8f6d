//! Forms and stores the groups of some whole components.

use std::collections::{BTreeMap, HashMap};
use std::mem::take;

use futures::future::try_join_all;
use omma_common::duplicates::{FileQuality, state};
use omma_common::error::{ApiError, Reason};
use omma_common::ids::FieldId;
use omma_common::limits::{MAX_COPIES, MAX_SEPARATIONS};
use omma_common::schema::built_in::{DUPLICATES, FILE, MATCHES};
use omma_common::schema::values;
use omma_proto::internal::v1::{DuplicateChange, GroupImage};
use omma_proto::v1::Relation;
use prost::Message;

use super::components::Members;
use super::grouping::{Entry, Graph, Pair, pair};
use super::memberships::changes;
use super::{Finder, Subject};
use crate::runtime::blocking;

/// Most rounds of verification. Each one follows the matches a step further from the representatives.
const MAX_ROUNDS: usize = 16;
/// Images that are read or written at once.
pub(super) const PAGE: usize = 128;
/// Images that are compared with a representative at once.
const COMPARED: usize = 16;
/// What grouping needs of an image.
pub(super) const FIELDS: [FieldId; 3] = [FILE, DUPLICATES, MATCHES];
/// Memory of a relation in a hash table that has just grown.
const RELATION_BYTES: usize = 300;

/// What is left to do for a batch, in this order.
#[derive(Default)]
pub(super) struct Batch {
    unread: Vec<String>,
    read: Vec<Entry>,
    verifying: Option<Verification>,
    unstored: Vec<DuplicateChange>,
    /// See [`Members::bytes`].
    bytes: usize,
}

struct Verification {
    graph: Graph,
    /// What earlier jobs have found between images and their representatives.
    known: HashMap<Pair, Relation>,
    /// Positions of a representative, and of the images that this round has yet to compare with it.
    calls: Vec<(usize, Vec<usize>)>,
    round: usize,
}

impl Batch {
    pub(super) fn new(Members { ids, bytes }: Members) -> Self {
        Self {
            unread: ids,
            bytes,
            ..Self::default()
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.unread.is_empty() && self.read.is_empty() && self.verifying.is_none() && self.unstored.is_empty()
    }

    /// Estimate of the most memory that it may still take.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.max(
            self.verifying
                .as_ref()
                .map_or(0, |own| own.graph.relations.len() * RELATION_BYTES),
        )
    }

    /// Does the next piece of the work. After an error, that piece is still to do.
    pub(super) async fn advance(&mut self, finder: &Finder<'_>) -> Result<(), ApiError> {
        if !self.unread.is_empty() {
            self.read.extend(read_last(finder, &mut self.unread).await?);
        } else if !self.read.is_empty() {
            let images = take(&mut self.read);
            self.verifying = Some(blocking(move || Verification::new(images)).await);
        } else if let Some(verification) = self.verifying.take_if(|own| own.calls.is_empty()) {
            (self.verifying, self.unstored) = blocking(move || verification.next_round()).await;
        } else if let Some(Verification { graph, calls, .. }) = &mut self.verifying {
            let rest = calls.len().saturating_sub(Finder::at_once());
            let looks = Vec::from_iter(
                calls[rest..]
                    .iter()
                    .map(|(own, others)| look(finder, graph, *own, others)),
            );
            let found = try_join_all(looks).await?;
            graph.relations.extend(found.into_iter().flatten());
            calls.truncate(rest);
        } else {
            let page = Vec::from_iter(self.unstored.iter().rev().take(PAGE).cloned());
            finder.collection.change_duplicates(page).await?;
            self.unstored.truncate(self.unstored.len().saturating_sub(PAGE));
        }
        Ok(())
    }
}

impl Verification {
    fn new(images: Vec<Entry>) -> Self {
        let known = images.iter().filter_map(|image| {
            let representative = image.state.membership.as_ref()?.representative.as_ref()?;
            Some((
                pair(image.identity, representative.identity[..].try_into().ok()?),
                representative.relation.clone()?,
            ))
        });
        Self {
            known: known.collect(),
            graph: Graph::new(images),
            calls: Vec::new(),
            round: 0,
        }
    }

    /// Plans the calls for the pairs that are in doubt. If there are none, returns the changes instead, the first one last.
    fn next_round(mut self) -> (Option<Self>, Vec<DuplicateChange>) {
        let Self {
            graph,
            known,
            calls,
            round,
        } = &mut self;
        let groups = graph.groups();
        if groups.in_doubt.is_empty() || *round == MAX_ROUNDS {
            let mut changes = changes(graph, &groups.representatives);
            changes.reverse();
            return (None, changes);
        }
        let mut unknown = BTreeMap::<_, Vec<_>>::new();
        for (representative, other) in groups.in_doubt {
            let pair = pair(graph.images[representative].identity, graph.images[other].identity);
            // It stays unrelated if one of the images has changed meanwhile.
            if graph.relations.insert(pair, known.get(&pair).cloned()).is_none() && !known.contains_key(&pair) {
                unknown.entry(representative).or_default().push(other);
            }
        }
        calls.extend(
            unknown
                .iter()
                .flat_map(|(own, others)| others.chunks(COMPARED).map(|some| (*own, some.to_vec()))),
        );
        *round += 1;
        (Some(self), Vec::new())
    }
}

/// Compares the representative at the position `own` with `others`.
async fn look(
    finder: &Finder<'_>,
    graph: &Graph,
    own: usize,
    others: &[usize],
) -> Result<Vec<(Pair, Option<Relation>)>, ApiError> {
    let ids = others
        .iter()
        .chain([&own])
        .map(|at| graph.images[*at].id.clone())
        .collect();
    let mut subjects = finder.subjects(ids, false).await?;
    let Some(own) = subjects.remove(&graph.images[own].id) else {
        return Ok(Vec::new());
    };
    let others: Vec<_> = subjects.values().collect();
    let compared = finder.compare(&own, &others).await?;
    let relations = others.iter().zip(compared).map(|(other, compared)| {
        // Each was compared with some image before, so a lasting failure is too rare for a way around it.
        let problem = || {
            format!(
                "two thumbnails cannot be compared: delete {:?} or {:?}",
                own.id, other.id
            )
        };
        let look = compared.map_err(|_| ApiError::new(Reason::Internal, problem()))?;
        Ok((pair(own.identity, other.identity), look.map(|look| look.relation)))
    });
    relations.collect()
}

/// Reads the images of the last page of `ids`, and removes that page.
pub(super) async fn read_last(finder: &Finder<'_>, ids: &mut Vec<String>) -> Result<Vec<Entry>, ApiError> {
    let rest = ids.len().saturating_sub(PAGE);
    let found = entries(finder, finder.collection.get(ids[rest..].to_vec(), &FIELDS).await?).await?;
    ids.truncate(rest);
    Ok(found)
}

/// The entries of images that were read with [`FIELDS`].
pub(super) async fn entries(finder: &Finder<'_>, found: Vec<GroupImage>) -> Result<Vec<Entry>, ApiError> {
    // Only the identity of an image without a picture needs its embedding.
    let (mut found, bare): (Vec<_>, Vec<_>) = found.into_iter().partition(|image| !image.content_digest.is_empty());
    let field = finder.field();
    let ids = bare.into_iter().map(|image| image.id).collect();
    found.extend(finder.collection.get(ids, &[&FIELDS[..], &[field]].concat()).await?);
    let entry = move |image: GroupImage| {
        let Subject { identity, .. } = Subject::of(&image, field);
        let GroupImage { id, etag, values, .. } = image;
        let quality = FileQuality::new(&id, &values::attributes_value(&values, FILE).attributes);
        let mut matches = state::read_matches(&values);
        let mut state = state::read(&values);
        // Only a forged backup has more, which would take far more memory than bytes.
        matches.matches.truncate(4 * MAX_COPIES);
        state.separations.truncate(MAX_SEPARATIONS);
        Entry {
            id,
            etag,
            identity,
            quality,
            matches: detached(&matches),
            state: detached(&state),
        }
    };
    Ok(blocking(move || found.into_iter().map(entry).collect()).await)
}

/// A copy that does not keep the whole answer in memory, from which `message` was decoded.
fn detached<M: Message + Default>(message: &M) -> M {
    M::decode(&message.encode_to_vec()[..]).unwrap_or_default()
}
