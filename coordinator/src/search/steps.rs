//! Collects the duration and counters of each step of a search, for `Query.explain`.

use std::time::{Duration, Instant};

use omma_proto::v1::SearchStep;

/// The steps of one query, in the order in which they first ran. Steps with the same name are summed.
#[derive(Debug, Default)]
pub(super) struct Steps(Vec<SearchStep>);

impl Steps {
    /// Records a step of the coordinator that ends now, and that has processed `hit_count` hits.
    pub(super) fn record(&mut self, name: &str, started: Instant, hit_count: usize) {
        self.add(SearchStep {
            name: name.to_owned(),
            duration: started.elapsed().try_into().ok(),
            counters: [("hits".to_owned(), hit_count as u64)].into(),
        });
    }

    pub(super) fn add_all(&mut self, steps: Vec<SearchStep>) {
        for step in steps {
            self.add(step);
        }
    }

    fn add(&mut self, step: SearchStep) {
        let Some(sum) = self.0.iter_mut().find(|sum| sum.name == step.name) else {
            self.0.push(step);
            return;
        };
        sum.duration = duration(sum).saturating_add(duration(&step)).try_into().ok();
        for (name, count) in step.counters {
            *sum.counters.entry(name).or_default() += count;
        }
    }

    /// Removes and returns all steps.
    pub(super) fn take(&mut self) -> Vec<SearchStep> {
        std::mem::take(&mut self.0)
    }
}

fn duration(step: &SearchStep) -> Duration {
    step.duration.unwrap_or_default().try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_with_the_same_name_are_summed() {
        let step = |name: &str, amount: u64| SearchStep {
            name: name.to_owned(),
            duration: Duration::from_millis(amount).try_into().ok(),
            counters: [("hits".to_owned(), amount)].into(),
        };
        let mut steps = Steps::default();
        steps.add_all(vec![step("b", 700), step("a", 1), step("b", 600)]);
        assert_eq!(steps.take(), [step("b", 1300), step("a", 1)]);
    }
}
