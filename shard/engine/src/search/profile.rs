//! Records the duration and the work of each step of a search, for `explain`.

use std::time::Instant;

use omma_proto::v1::SearchStep;
use omma_proto_internal::v1::GroupQuery;

/// The finished steps of a search. Each step begins when the previous one ends.
pub(super) struct Profile {
    /// `None` if the query does not ask for its steps.
    step_started_at: Option<Instant>,
    steps: Vec<SearchStep>,
}

impl Profile {
    pub(super) fn new(query: &GroupQuery) -> Self {
        Self {
            step_started_at: query.explain.then(Instant::now),
            steps: Vec::new(),
        }
    }

    pub(super) fn finish_step(&mut self, name: &str, counters: &[(&str, usize)]) {
        let Some(started_at) = self.step_started_at else {
            return;
        };
        let counters = counters.iter().map(|&(name, count)| (name.to_owned(), count as u64));
        self.steps.push(SearchStep {
            name: name.to_owned(),
            duration: started_at.elapsed().try_into().ok(),
            counters: counters.collect(),
        });
        self.step_started_at = Some(Instant::now());
    }

    pub(super) fn into_steps(self) -> Vec<SearchStep> {
        self.steps
    }
}
