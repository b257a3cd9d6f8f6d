//! The last stage of a job: reads all matches of a collection, and stores the groups of those images whose groups have changed.
//! It begins anew after a failure, and comes to the same result.

use std::collections::{BTreeMap, HashMap, HashSet};

use futures::future::try_join_all;
use omma_common::duplicates::Merits;
use omma_common::duplicates::state::{self, GROUP, MATCHED};
use omma_common::error::{ApiError, Reason};
use omma_common::filter::{any_of, exists};
use omma_common::ids::FieldId;
use omma_common::schema::built_in::{DUPLICATES, FILE, MATCHES};
use omma_common::schema::values;
use omma_proto::internal::v1::{GroupImage, ListGroupRequest};
use omma_proto::v1::Relation;

use super::grouping::{Entry, Graph, Pair, pair};
use super::memberships::changes;
use super::{Finder, Subject};
use crate::runtime::blocking;

/// Most images with matches. Each takes about a kilobyte of this node's memory meanwhile.
const MAX_IMAGES: usize = 5_000_000;
/// Most rounds of verification. Each one follows the matches a step further from the representatives.
const MAX_ROUNDS: usize = 16;
/// Images that are read or written at once.
const PAGE: usize = 500;
/// Images that are compared with a representative at once.
const COMPARED: usize = 16;
/// What grouping needs of an image.
const FIELDS: [FieldId; 3] = [FILE, DUPLICATES, MATCHES];

pub(crate) struct Regrouping<F> {
    /// Gives each call to other nodes the latest cluster map and its own deadline. Fails once the work should end.
    pub(crate) next_finder: F,
}

impl<'a, F: Fn() -> Result<Finder<'a>, ApiError>> Regrouping<F> {
    pub(crate) async fn run(&self) -> Result<(), ApiError> {
        let images = self.read().await?;
        let (known, mut graph) =
            blocking(move || (known_relations(&images), Graph::new(images.into_values().collect()))).await;
        let mut round = 0;
        let representatives = loop {
            let groups;
            (groups, graph) = blocking(move || (graph.groups(), graph)).await;
            if groups.in_doubt.is_empty() || round == MAX_ROUNDS {
                break groups.representatives;
            }
            self.settle(&mut graph, groups.in_doubt, &known).await?;
            round += 1;
        };
        // Even freeing millions of entries would hold up the runtime.
        let changes = blocking(move || {
            drop(known);
            changes(&graph, &representatives)
        })
        .await;
        for page in changes.chunks(PAGE) {
            self.finder()?.collection.change_duplicates(page.to_vec()).await?;
        }
        Ok(())
    }

    fn finder(&self) -> Result<Finder<'a>, ApiError> {
        (self.next_finder)()
    }

    /// The images that have matches or a group, and those that their matches name.
    async fn read(&self) -> Result<HashMap<String, Entry>, ApiError> {
        let (first, mut images) = (self.finder()?, HashMap::new());
        let filter = Some(any_of([MATCHED, GROUP].map(exists)));
        let all = ListGroupRequest { filter, count: PAGE as u32, field_ids: FIELDS.into(), ..Default::default() };
        for group in first.collection.groups() {
            let mut after = Some(Default::default());
            while let Some(from) = after {
                let page =
                    self.finder()?.collection.list(group, ListGroupRequest { after: from, ..all.clone() }).await?;
                after = page.images.last().filter(|_| page.more).map(|last| last.sort_key.clone());
                self.add(page.images.into_iter().filter_map(|listed| listed.image).collect(), &mut images).await?;
            }
        }
        let (named, mut images) = blocking(move || (named_by_matches(&images), images)).await;
        for ids in named.chunks(PAGE) {
            let found = self.finder()?.collection.get(ids.to_vec(), &FIELDS).await?;
            self.add(found, &mut images).await?;
        }
        Ok(images)
    }

    async fn add(&self, found: Vec<GroupImage>, images: &mut HashMap<String, Entry>) -> Result<(), ApiError> {
        if images.len() > MAX_IMAGES {
            let problem = format!("more than {MAX_IMAGES} images have copies: divide the collection");
            return Err(ApiError::new(Reason::Overloaded, problem));
        }
        // Only the identity of an image without a picture needs its embedding.
        let (mut found, bare): (Vec<_>, Vec<_>) = found.into_iter().partition(|i| !i.content_digest.is_empty());
        let (finder, ids) = (self.finder()?, bare.into_iter().map(|image| image.id).collect());
        found.extend(finder.collection.get(ids, &[&FIELDS[..], &[finder.field()]].concat()).await?);
        for image in found {
            let (Subject { identity, .. }, GroupImage { id, etag, values, .. }) =
                (Subject::of(&image, finder.field()), image);
            let merits = Merits::of(&id, &values::attributes_value(&values, FILE).attributes);
            let (matches, state) = (state::read_matches(&values), state::read(&values));
            images.insert(id.clone(), Entry { id, etag, identity, merits, matches, state });
        }
        Ok(())
    }

    /// Finds the relations of the pairs that are in doubt.
    async fn settle(
        &self,
        graph: &mut Graph,
        in_doubt: Vec<(usize, usize)>,
        known: &HashMap<Pair, Relation>,
    ) -> Result<(), ApiError> {
        let mut unknown = BTreeMap::<_, Vec<_>>::new();
        for (representative, other) in in_doubt {
            let pair = pair(graph.images[representative].identity, graph.images[other].identity);
            // It stays unrelated if one of the images has changed meanwhile.
            if graph.relations.insert(pair, known.get(&pair).cloned()).is_none() && !known.contains_key(&pair) {
                unknown.entry(representative).or_default().push(graph.images[other].id.clone());
            }
        }
        let calls: Vec<_> = unknown
            .iter()
            .flat_map(|(representative, ids)| ids.chunks(COMPARED).map(|ids| (*representative, ids)))
            .collect();
        for calls in calls.chunks(Finder::at_once()) {
            let looks: Vec<_> =
                calls.iter().map(|(representative, ids)| self.look(&graph.images[*representative].id, ids)).collect();
            let found = try_join_all(looks).await?;
            graph.relations.extend(found.into_iter().flatten());
        }
        Ok(())
    }

    async fn look(&self, representative: &str, ids: &[String]) -> Result<Vec<(Pair, Option<Relation>)>, ApiError> {
        let finder = self.finder()?;
        let mut subjects = finder.subjects([ids, &[representative.to_owned()]].concat(), false).await?;
        let Some(representative) = subjects.remove(representative) else { return Ok(Vec::new()) };
        let others: Vec<_> = subjects.values().collect();
        let found = others.iter().zip(finder.compare(&representative, &others).await?);
        Ok(found
            .map(|(other, look)| (pair(representative.identity, other.identity), look.map(|look| look.relation)))
            .collect())
    }
}

/// The ids in the matches of `images` that are not among them.
fn named_by_matches(images: &HashMap<String, Entry>) -> Vec<String> {
    let matches = images.values().flat_map(|image| &image.matches.matches);
    let named: HashSet<_> = matches.map(|found| &found.id).filter(|id| !images.contains_key(*id)).collect();
    named.into_iter().cloned().collect()
}

/// What earlier jobs have found between images and their representatives.
fn known_relations(images: &HashMap<String, Entry>) -> HashMap<Pair, Relation> {
    let known = images.values().filter_map(|image| {
        let representative = image.state.membership.as_ref()?.representative.as_ref()?;
        Some((pair(image.identity, representative.identity[..].try_into().ok()?), representative.relation.clone()?))
    });
    known.collect()
}
