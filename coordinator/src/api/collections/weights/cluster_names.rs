//! Names the clusters of a map by majority vote.
//!
//! Each image votes for its label, or for the word that best matches its embedding. A cluster gets a name only if the
//! name describes most of its images, and a number otherwise. Matching words against the cluster's mean embedding
//! would not work: the mean of a mixed cluster can match a word that describes none of its images.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use omma_common::limits::MAX_CLASS_NAME_BYTES;
use omma_learn::{Cluster, Layout};

/// The share of a cluster's images that its name must describe.
const MIN_AGREEMENT_PERCENT: usize = 70;
/// The maximum number of voting images per cluster. It bounds the cost of comparing each image with each word.
const MAX_VOTERS: usize = 100;
/// Clusters with the same subject are merged if their centers are at most this far apart. The map is a unit square.
const MERGE_DISTANCE: f32 = 0.15;
/// The name of a cluster without a clear subject. A number is appended.
const FALLBACK_NAME: &str = "cluster";
/// Joins the two names of a mixed cluster, as in "jacket / shirt".
const SEPARATOR: &str = " / ";
/// The maximum length of a name before a number is appended to it.
const MAX_STEM_BYTES: usize = MAX_CLASS_NAME_BYTES - " 256".len();

/// What the sampled images vote for.
pub(super) enum NameSource {
    /// The label of each sampled image.
    Labels(Vec<Option<String>>),
    /// Words with their text embeddings. An image abstains if no word reaches `min_score`.
    Words {
        words: Vec<(String, Vec<f32>)>,
        min_score: f32,
    },
}

impl NameSource {
    /// Returns `None` if too few images have a label to name the clusters after them.
    pub(super) fn from_labels(labels: Vec<Option<String>>) -> Option<Self> {
        let labeled_count = labels.iter().flatten().count();
        is_large_majority(labeled_count, labels.len()).then_some(Self::Labels(labels))
    }

    /// Returns the vote of the sampled image at `index`, or `None` if it abstains.
    fn vote(&self, index: usize, embedding: &[f32]) -> Option<&str> {
        match self {
            Self::Labels(labels) => labels[index].as_deref(),
            Self::Words { words, min_score } => {
                let dot_product = |other: &[f32]| embedding.iter().zip(other).map(|(a, b)| a * b).sum::<f32>();
                let scores = words.iter().map(|(word, vector)| (word.as_str(), dot_product(vector)));
                let (word, score) = scores.max_by(|a, b| a.1.total_cmp(&b.1))?;
                (score >= *min_score).then_some(word)
            }
        }
    }
}

/// The names of a map's clusters. Several clusters can share a name.
pub(super) struct ClusterNames {
    /// The distinct names.
    pub(super) names: Vec<String>,
    /// For each cluster, the index of its name in `names`.
    pub(super) name_indexes: Vec<usize>,
}

/// Names the clusters of `layout`. `embeddings` is the sample from which the layout was computed, in random order.
pub(super) fn choose(layout: &Layout, embeddings: &[Vec<f32>], source: &NameSource) -> ClusterNames {
    let mut votes_by_cluster: Vec<Vec<Option<&str>>> = vec![Vec::new(); layout.clusters.len()];
    for (index, landmark) in layout.landmarks.iter().enumerate() {
        let votes = &mut votes_by_cluster[landmark.cluster];
        if votes.len() < MAX_VOTERS {
            votes.push(source.vote(index, &embeddings[index]));
        }
    }

    let subjects: Vec<Option<String>> = votes_by_cluster.iter().map(|votes| elect_subject(votes)).collect();
    assign_names(&layout.clusters, &subjects)
}

/// Whether [`choose`] could have produced `cluster_names` from these `candidates`.
pub(super) fn could_be_chosen_from(cluster_names: &[String], candidates: &[String]) -> bool {
    let is_candidate = |name: &str| candidates.iter().any(|word| word == name);
    let is_stem = |name: &str| name == FALLBACK_NAME || is_candidate(name) || name.split(SEPARATOR).all(is_candidate);
    // A name may have a number appended, as in "dog 2".
    cluster_names
        .iter()
        .all(|name| is_stem(name) || name.rsplit_once(' ').is_some_and(|(stem, _)| is_stem(stem)))
}

fn is_large_majority(count: usize, total: usize) -> bool {
    100 * count >= MIN_AGREEMENT_PERCENT * total
}

/// Returns the name, or else the pair of names, for which a large majority voted. Abstentions count against every name.
fn elect_subject(votes: &[Option<&str>]) -> Option<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for &name in votes.iter().flatten() {
        *counts.entry(name).or_default() += 1;
    }
    let mut ranking: Vec<(&str, usize)> = counts.into_iter().collect();
    ranking.sort_by_key(|&(_, count)| Reverse(count));

    let &(winner, winner_count) = ranking.first()?;
    if is_large_majority(winner_count, votes.len()) {
        return Some(winner.to_owned());
    }

    let &(runner_up, runner_up_count) = ranking.get(1)?;
    let pair = format!("{winner}{SEPARATOR}{runner_up}");
    let is_readable = pair.len() <= MAX_STEM_BYTES && pair.matches(SEPARATOR).count() == 1;
    (is_readable && is_large_majority(winner_count + runner_up_count, votes.len())).then_some(pair)
}

/// Names each cluster after its subject. Nearby clusters with the same subject share a name.
fn assign_names(clusters: &[Cluster], subjects: &[Option<String>]) -> ClusterNames {
    let mut names = Vec::new();
    let mut name_indexes = Vec::new();
    for (cluster, subject) in clusters.iter().zip(subjects) {
        let [x, y] = cluster.position;
        let merge_target = (0..name_indexes.len()).find(|&earlier| {
            let [earlier_x, earlier_y] = clusters[earlier].position;
            subject.is_some() && subjects[earlier] == *subject && (x - earlier_x).hypot(y - earlier_y) <= MERGE_DISTANCE
        });

        if let Some(earlier) = merge_target {
            name_indexes.push(name_indexes[earlier]);
        } else {
            name_indexes.push(names.len());
            names.push(unused_name(subject.as_deref(), &names));
        }
    }
    ClusterNames { names, name_indexes }
}

/// Returns the first name that is not in `used_names`. The sequence is "dog", "dog 2", … for the subject "dog", and
/// "cluster 1", "cluster 2", … if there is no subject.
fn unused_name(subject: Option<&str>, used_names: &[String]) -> String {
    let stem = subject.map_or(FALLBACK_NAME, |text| &text[..text.floor_char_boundary(MAX_STEM_BYTES)]);

    let mut number = 1;
    let mut name = subject.map_or_else(|| format!("{stem} {number}"), str::to_owned);
    while used_names.contains(&name) {
        number += 1;
        name = format!("{stem} {number}");
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_must_describe_most_of_its_cluster() {
        // A question mark is an abstention.
        for (ballots, expected) in [
            ("hat hat hat cap", Some("hat")),
            ("hat hat hat cap cap bag", Some("hat / cap")),
            ("hat hat cap bag boot", None),
            ("hat hat ? ?", None),
            ("?", None),
        ] {
            let votes: Vec<_> = ballots.split(' ').map(|name| (name != "?").then_some(name)).collect();
            assert_eq!(elect_subject(&votes).as_deref(), expected, "{ballots}");
        }
    }

    #[test]
    fn an_image_votes_for_its_best_word_or_abstains() {
        let words = vec![("cat".to_owned(), vec![1.0, 0.0]), ("dog".to_owned(), vec![0.0, 1.0])];
        let source = NameSource::Words { words, min_score: 0.3 };
        assert_eq!(source.vote(0, &[0.4, 0.6]), Some("dog"));
        assert_eq!(source.vote(0, &[0.2, 0.1]), None);
    }

    #[test]
    fn labels_are_used_only_if_most_images_have_one() {
        let hat = || Some("hat".to_owned());
        let source = NameSource::from_labels(vec![None, hat(), hat(), hat()]).unwrap();
        assert_eq!([source.vote(0, &[]), source.vote(1, &[])], [None, Some("hat")]);
        assert!(NameSource::from_labels(vec![None, hat()]).is_none());
    }

    #[test]
    fn only_neighbors_share_a_name() {
        let clusters = [0.1, 0.3, 0.2, 0.5, 0.9].map(|x| Cluster { position: [x, 0.0] });
        let subjects = [Some("dog"), None, Some("dog"), Some("cat / dog"), Some("dog")];
        let subjects = subjects.map(|subject| subject.map(str::to_owned));
        let ClusterNames { names, name_indexes } = assign_names(&clusters, &subjects);

        assert_eq!(names, ["dog", "cluster 1", "cat / dog", "dog 2"]);
        assert_eq!(name_indexes, [0, 1, 0, 2, 3]);
        assert!(could_be_chosen_from(&names, &["cat".to_owned(), "dog".to_owned()]));
        assert!(!could_be_chosen_from(&names, &["dog".to_owned()]));
    }
}
