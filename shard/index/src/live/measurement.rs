//! Measures the recall of an index against exact search, and chooses the least effort that reaches its goal. It measures all segments
//! together, because a search draws one line for all.
//!
//! It begins with queries of its own: stored embeddings, each hidden from its own search, are *near* ones, and random directions
//! through the data are *far* ones. The queries that the index has lately got may raise these efforts, but lower them only for queries
//! that are like themselves: easy traffic must not spoil the next hard query.

use std::collections::HashMap;
use std::sync::Arc;

use super::tuning::{Goal, MIN_QUERIES, QUERIES, Tuned};
use super::{LiveIndex, Stored, sample};
use crate::activity::ThrottleGuard;
use crate::dot::unit;
use crate::search::effort::{Efforts, K, STORED, closeness, weight};
use crate::search::familiar::Familiar;
use crate::search::{Found, Search};
use crate::{Hit, SearchOptions, dot};

/// A measurement makes do with the fewest queries once it has read so many keys. An exact search for words reads thousands.
const MAX_READS: usize = 200_000;
const MAX_READS_FOR_FAR: usize = 2_000_000;
/// Until real queries need more, the fringe gets so many times the near effort, and the far effort is so many times the familiar one.
const STEP: f32 = 8.0;
/// The range of efforts. Less would save little of a whole call, and more is a scan.
const MIN_EFFORT: f32 = 40.0;
const MAX_EFFORT: f32 = 20_000.0;

/// Picks one of the efforts.
type Which = fn(&mut Efforts) -> &mut f32;

/// A query with its exact answer.
struct Trial {
    query: Vec<f32>,
    hidden: Option<u64>,
    /// The exact scores that were read.
    scores: HashMap<u64, Option<f32>>,
    best: Vec<Hit>,
}

impl Trial {
    fn closeness(&self, goal: Goal) -> f32 {
        closeness(self.best.iter().map(|hit| hit.score), goal.share)
    }

    fn score(&self) -> f32 {
        self.best.first().map_or(-1.0, |best| best.score)
    }
}

/// One measurement. It changes what is `tuned`. Its functions return `None` if it may not continue.
pub(super) struct Measurement<'a, E, F> {
    pub(super) index: &'a LiveIndex,
    pub(super) goal: Goal,
    pub(super) stored: Stored<'a, E>,
    pub(super) may_continue: F,
    pub(super) tuned: Tuned,
    pub(super) familiar: Arc<Familiar>,
}

impl<E, F: FnMut() -> bool> Measurement<'_, E, F> {
    /// Chooses the efforts anew, for queries of its own. It `keeps_far` if the queries that have needed more are gone, as after a restart.
    pub(super) fn try_own(&mut self, seed: usize, keeps_far: bool) -> Result<Option<()>, E> {
        let segments = self.index.segments();
        let mut near = Vec::new();
        for (rows, row) in sample(&segments, 4 * QUERIES, seed)
            .filter(|(rows, row)| !rows.is_removed(*row))
            .take(QUERIES)
        {
            let key = rows.key(row);
            near.extend(
                (self.stored)(key)?
                    .into_iter()
                    .nth(row - rows.find(key).start)
                    .map(|query| (query, Some(key))),
            );
        }
        drop(segments);
        let far = stand_ins(&near);
        let before = self.tuned;
        let Some(mut near) = self.trials(near, MAX_READS)? else {
            return Ok(None);
        };
        let mut close = Vec::from_iter(near.iter().map(|trial| trial.closeness(self.goal)));
        close.sort_by(f32::total_cmp);
        if let [Some(lonely), Some(poor), Some(usual)] = [50, 3, 2].map(|one_in| close.get(close.len() / one_in)) {
            let best = |one_in: usize| near[near.len() / one_in].score();
            self.tuned.efforts.unrelated = unrelated(best(3), best(2));
            // The sample tells nothing of a query that is lonelier than nearly all of it, such as a new subject.
            self.tuned.efforts.far_below = unrelated(*poor, *usual).max(lonely.min(poor - 0.02));
        }
        near.retain(|trial| trial.closeness(self.goal) >= self.tuned.efforts.far_below);
        // A near walk that begins badly looks far, but must not rely on an effort that is yet to be chosen.
        (self.tuned.efforts.far, self.tuned.efforts.fringe) = (0.0, 0.0);
        let Some(recall) = self.choose_near(&mut near)? else {
            return Ok(None);
        };
        let near = self.tuned.efforts.near;
        let Some(far) = self.effort_for(far, near)? else {
            return Ok(None);
        };
        let efforts = &mut self.tuned.efforts;
        (efforts.far, efforts.fringe) = (far, far.min(STEP * near));
        if keeps_far && before.recalls[1] > 0.0 {
            (efforts.far, efforts.fringe) = (
                efforts.far.max(before.efforts.far),
                efforts.fringe.max(before.efforts.fringe),
            );
        }
        self.tuned.recalls = [recall.mean, before.recalls[1]];
        Ok(Some(()))
    }

    /// The one effort with which the far ones among these `stand_ins` reach the goal; no less than `least`.
    fn effort_for(&mut self, stand_ins: Vec<Vec<f32>>, least: f32) -> Result<Option<f32>, E> {
        let before = self.tuned.efforts;
        let queries = stand_ins.into_iter().map(|query| (query, None)).collect();
        let Some(mut trials) = self.trials(queries, MAX_READS)? else {
            return Ok(None);
        };
        trials.retain(|trial| trial.closeness(self.goal) < before.far_below);
        // Then each far query gets the effort of the fringe.
        (self.tuned.efforts.far, self.familiar) = (0.0, Arc::default());
        let recall = self.choose(&mut trials, least, |efforts| &mut efforts.fringe)?;
        let effort = std::mem::replace(&mut self.tuned.efforts, before).fringe;
        Ok(recall.map(|_| effort))
    }

    /// Raises the efforts for near or far `queries` if they need more, and notes their recall, if enough are of that kind.
    pub(super) fn try_real(&mut self, queries: Vec<Vec<f32>>, are_far: bool) -> Result<Option<()>, E> {
        let queries = queries.into_iter().map(|query| (query, None)).collect();
        let max_reads = if are_far { MAX_READS_FOR_FAR } else { MAX_READS };
        let Some(mut trials) = self.trials(queries, max_reads)? else {
            return Ok(None);
        };
        let Efforts { near, far_below, .. } = self.tuned.efforts;
        // A query also counts as far if its walks have gone astray, and these are the worst misses.
        trials.retain(|trial| are_far || trial.closeness(self.goal) >= far_below);
        if trials.len() < MIN_QUERIES / 2 {
            return Ok(Some(()));
        }
        let recall = if are_far {
            self.choose_far(trials)
        } else {
            self.choose(&mut trials, near, |efforts| &mut efforts.near)
        };
        Ok(recall?.map(|recall| self.tuned.recalls[usize::from(are_far)] = recall.mean))
    }

    /// Sets the efforts for the familiar ones of these `trials`, for the fringe, and then for all. The recall is thus what searches get.
    fn choose_far(&mut self, trials: Vec<Trial>) -> Result<Option<Recall>, E> {
        let goal = self.goal;
        let before @ Efforts { near, fringe, far, .. } = self.tuned.efforts;
        let kind = Familiar::among(
            trials
                .iter()
                .map(|trial| (trial.query.clone(), trial.closeness(goal)))
                .collect(),
        );
        let (mut familiar, rest): (Vec<_>, Vec<_>) = trials
            .into_iter()
            .partition(|trial| kind.queries.contains(&trial.query));
        let Some(least) = self.effort_for(kind.sums(QUERIES / 4), near.max(far / STEP))? else {
            return Ok(None);
        };
        let least = least.min(far.max(near));
        self.familiar = kind.into();
        let Some(_) = self.choose(&mut familiar, least, |efforts| &mut efforts.familiar)? else {
            return Ok(None);
        };
        // Through the far effort, the fringe would only get more by making all other far queries many times dearer.
        let (mut just_far, mut all): (Vec<_>, Vec<_>) = rest
            .into_iter()
            .partition(|trial| before.farness(trial.closeness(goal)) < 1.0);
        if just_far.len() >= MIN_QUERIES / 5
            && self
                .choose(&mut just_far, fringe.max(near), |efforts| &mut efforts.fringe)?
                .is_none()
        {
            return Ok(None);
        }
        all.extend(familiar.into_iter().chain(just_far));
        all.sort_by(|a, b| a.score().total_cmp(&b.score()));
        let least = far.max(self.tuned.efforts.fringe).max(self.tuned.efforts.familiar);
        self.choose(&mut all, least, |efforts| &mut efforts.far)
    }

    /// Those that have hits, sorted by the best one, the lowest first.
    fn trials(&mut self, queries: Vec<(Vec<f32>, Option<u64>)>, max_reads: usize) -> Result<Option<Vec<Trial>>, E> {
        let mut trials = Vec::new();
        let mut reads = 0;
        for (query, hidden) in queries {
            if !(self.may_continue)() {
                return Ok(None);
            }
            let mut trial = Trial {
                query,
                hidden,
                scores: HashMap::from_iter(hidden.map(|key| (key, None))),
                best: Vec::new(),
            };
            trial.best = self.search(&mut trial, SearchOptions::EXACT)?.hits;
            if let Some(own) = trial
                .best
                .first()
                .filter(|best| hidden.is_none() && best.score >= STORED)
            {
                trial.scores.insert(*trial.hidden.insert(own.key), None);
                trial.best = self.search(&mut trial, SearchOptions::EXACT)?.hits;
            }
            reads += trial.scores.len();
            // This frees the thousands of scores of the exact search: usual searches read far fewer.
            trial.scores = HashMap::from_iter(trial.hidden.map(|key| (key, None)));
            trials.extend(Some(trial).filter(|trial| !trial.best.is_empty()));
            if reads > max_reads && trials.len() >= MIN_QUERIES {
                break;
            }
        }
        trials.sort_by(|a, b| a.score().total_cmp(&b.score()));
        Ok(Some(trials))
    }

    fn search(&self, trial: &mut Trial, accuracy: f32) -> Result<Found, E> {
        let share = self.goal.share;
        let left_out = trial.hidden;
        let options = SearchOptions {
            accuracy,
            share,
            left_out,
            max_ties: 100,
            ..SearchOptions::new(K)
        };
        let _work = ThrottleGuard::begin(1);
        let config = &self.index.config;
        let segments = &self.index.segments();
        let Trial { query, scores, .. } = trial;
        let mut score = |key: &u64| {
            if !scores.contains_key(key) {
                scores.insert(
                    *key,
                    (self.stored)(*key)?.iter().map(|own| dot(query, own)).reduce(f32::max),
                );
            }
            Ok(scores[key])
        };
        let search = Search {
            config,
            segments,
            options,
            efforts: self.tuned.efforts,
            familiar: &self.familiar,
        };
        let mut found = search.run(query, |keys| keys.iter().map(&mut score).collect())?;
        found.hits.truncate(K);
        Ok(found)
    }

    /// Sets the effort for near queries: the same for all walks, or more for those that are astray if that is less work.
    fn choose_near(&mut self, trials: &mut [Trial]) -> Result<Option<Recall>, E> {
        self.tuned.efforts.astray = 0.0;
        let Some(even) = self.choose(trials, MIN_EFFORT, |efforts| &mut efforts.near)? else {
            return Ok(None);
        };
        let efforts = self.tuned.efforts;
        if efforts.near > 2.0 * MIN_EFFORT {
            self.tuned.efforts.astray = 2.0 * efforts.near;
            match self.choose(trials, MIN_EFFORT, |efforts| &mut efforts.near)? {
                Some(uneven) if uneven.sure < self.goal.recall || uneven.work >= even.work => {
                    self.tuned.efforts = efforts;
                }
                uneven => return Ok(uneven),
            }
        }
        Ok(Some(even))
    }

    /// Sets one effort to the least that reaches the goal, to within a tenth, and returns its recall. If more effort stops helping before
    /// that, it is the least that does as well.
    fn choose(&mut self, trials: &mut [Trial], least: f32, which: Which) -> Result<Option<Recall>, E> {
        let goal = self.goal.recall;
        let mut measure = |tried: f32| {
            *which(&mut self.tuned.efforts) = tried;
            self.recall(trials)
        };
        let mut low = least;
        let mut tried = least;
        let mut chosen = (
            least,
            Recall {
                mean: 0.0,
                sure: -1.0,
                work: 0,
            },
        );
        while chosen.1.sure < goal && tried <= MAX_EFFORT.min(8.0 * chosen.0).max(least) {
            let Some(recall) = measure(tried)? else { return Ok(None) };
            if recall.sure >= goal.min(chosen.1.sure + 0.002) {
                (low, chosen) = (least.max(tried / 2.0), (tried, recall));
            }
            tried *= 2.0;
        }
        while chosen.1.sure >= goal && chosen.0 > 1.1 * low {
            let tried = (low * chosen.0).sqrt();
            let Some(recall) = measure(tried)? else { return Ok(None) };
            if recall.sure >= goal {
                chosen = (tried, recall)
            } else {
                low = tried
            }
        }
        *which(&mut self.tuned.efforts) = chosen.0;
        Ok(Some(chosen.1))
    }

    fn recall(&mut self, trials: &mut [Trial]) -> Result<Option<Recall>, E> {
        let mut all = Vec::with_capacity(trials.len());
        let mut work = 0;
        for (number, trial) in trials.iter_mut().enumerate() {
            if number % 16 == 0 && !(self.may_continue)() {
                return Ok(None);
            }
            let found = self.search(trial, 1.0)?;
            work += found.work;
            // What has been removed since is not missed.
            trial.best.retain(|hit| !self.index.is_removed(hit.key));
            all.extend(
                trial
                    .best
                    .first()
                    .map(|best| (best.score, recall(&trial.best, &found.hits, self.goal.share))),
            );
        }
        Ok(Some(Recall::of(&all, self.goal.recall, work)))
    }
}

/// That of some trials.
struct Recall {
    mean: f32,
    /// What other queries are likely to reach.
    sure: f32,
    /// See [`Found::work`].
    work: usize,
}

impl Recall {
    /// `trials` has the best score and the recall of each, the lowest score first.
    fn of(trials: &[(f32, f32)], goal: f32, work: usize) -> Self {
        let of = |some: &[(f32, f32)]| {
            let count = some.len().max(1) as f32;
            let mean = 1.0 - some.iter().map(|(_, recall)| 1.0 - recall).sum::<f32>() / count;
            Self {
                work,
                mean,
                sure: mean
                    - some
                        .iter()
                        .map(|(_, recall)| (recall - mean).powi(2))
                        .sum::<f32>()
                        .sqrt()
                        / count,
            }
        };
        // Frames and copies are easy, and may be most of the sample. A new picture is like the rest.
        let lonely = &trials[..trials.len() / 3];
        let of_copies = lonely.last().map_or(1.0, |(poor, _)| 1.0 - (1.0 - poor) / 4.0);
        let [all, rest] = [
            trials,
            &trials[..trials.partition_point(|(best, _)| *best <= of_copies)],
        ]
        .map(of);
        // The loneliest may miss a little more.
        Self {
            work,
            mean: all.mean.min(rest.mean),
            sure: all.sure.min(rest.sure).min(of(lonely).mean + (1.0 - goal) / 4.0),
        }
    }
}

/// A score that is clearly less than that of a query's best hit. A third of the stored embeddings have a `poor` best hit or a worse one,
/// and half of them the `usual` one. Where most have copies, it is that of any new picture.
fn unrelated(poor: f32, usual: f32) -> f32 {
    // That is five standard deviations of a normal distribution, unless the copies begin between the two.
    poor - (10.0 * (usual - poor)).min(poor.abs() / 4.0) - 0.02
}

/// The share of the `best` scores that were `found`, by how much each one matters. Both are sorted, the highest first.
fn recall(best: &[Hit], found: &[Hit], share: f32) -> f32 {
    let mut found = found.iter().peekable();
    let mut sum = 0.0;
    let mut all = 0.0;
    for (rank, best) in best.iter().enumerate() {
        all += weight(rank, K, share);
        sum += found
            .next_if(|found| found.score >= best.score)
            .map_or(0.0, |_| weight(rank, K, share));
    }
    sum / all
}

/// Queries that are like words: far from all embeddings, and along directions in which these differ.
fn stand_ins(embeddings: &[(Vec<f32>, Option<u64>)]) -> Vec<Vec<f32>> {
    let of = |six: &[(Vec<f32>, Option<u64>)]| {
        let sum = |at: usize| {
            six.iter()
                .zip([1.0, -1.0].iter().cycle())
                .map(|((own, _), sign)| own[at] * sign)
                .sum::<f32>()
        };
        // The same numbers in reverse are a direction in which they hardly differ.
        let dimension = six[0].0.len();
        unit(
            (0..dimension)
                .map(|at| sum(at) + 2.0 * sum(dimension - 1 - at))
                .collect(),
        )
    };
    embeddings.chunks_exact(6).map(of).collect()
}
