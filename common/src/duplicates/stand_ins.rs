//! Whether an image that is marked as hidden really is.
//!
//! It refers to the picture that stands in for it, and is hidden only while an image that is not hidden has that. The two are
//! mostly in different shard groups. So a reader collects what all groups want and have, and puts the difference into its filter.

use omma_proto::attributes::integer;
use omma_proto::internal::v1::GetStandInsResponse;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, EqualsCondition, ExistsCondition, Filter, InCondition};

use super::state::{HIDDEN, STAND_IN};
use crate::filter::{all_of, exists, is_in, not};

/// The pictures that hidden images refer to, and that no image stands in with any more.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Vacancies(Vec<i64>);

impl Vacancies {
    /// Those by the answers of all shard groups. The images of a group that has not answered stand in for none.
    pub fn of<'a>(groups: impl Iterator<Item = &'a GetStandInsResponse> + Clone) -> Self {
        let is_present = |picture: &i64| groups.clone().any(|group| group.present.binary_search(picture).is_ok());
        let mut vacant: Vec<i64> = groups
            .clone()
            .flat_map(|group| &group.wanted)
            .filter(|one| !is_present(one))
            .copied()
            .collect();
        vacant.sort_unstable();
        vacant.dedup();
        Self(vacant)
    }

    /// Those that are in either.
    pub fn union(&self, other: &Self) -> Self {
        Self(
            std::collections::BTreeSet::from_iter(self.0.iter().chain(&other.0).copied())
                .into_iter()
                .collect(),
        )
    }

    /// Bytes of memory by which a filter grows for each condition on being hidden, with its copies on the way to a group.
    pub fn bytes(&self) -> usize {
        4 * size_of::<AttributeValue>() * self.0.len()
    }

    /// The filter for the images that are hidden.
    pub fn hidden(&self) -> Filter {
        self.resolve(exists(HIDDEN))
    }

    /// `filter`, with its conditions on the mark holding only for images that are hidden.
    pub fn resolve(&self, mut filter: Filter) -> Filter {
        match &mut filter.condition {
            _ if self.0.is_empty() => {}
            Some(Condition::AllOf(list) | Condition::AnyOf(list)) => {
                list.filters = std::mem::take(&mut list.filters)
                    .into_iter()
                    .map(|part| self.resolve(part))
                    .collect();
            }
            Some(Condition::Not(part)) => **part = self.resolve(std::mem::take(part)),
            _ => {
                if asks_for_hidden(&filter) {
                    return all_of([filter, not(is_in(STAND_IN, self.0.iter().copied().map(integer)))]);
                }
            }
        }
        filter
    }
}

/// Whether a filter needs [`Vacancies::resolve`].
pub fn asks_for_hidden(filter: &Filter) -> bool {
    conditions_on_hidden(filter) > 0
}

/// The number of conditions that [`Vacancies::resolve`] would extend.
pub fn conditions_on_hidden(filter: &Filter) -> usize {
    match &filter.condition {
        Some(Condition::AllOf(list) | Condition::AnyOf(list)) => list.filters.iter().map(conditions_on_hidden).sum(),
        Some(Condition::Not(part)) => conditions_on_hidden(part),
        Some(
            Condition::Equals(EqualsCondition { attribute, .. })
            | Condition::In(InCondition { attribute, .. })
            | Condition::Exists(ExistsCondition { attribute }),
        ) => usize::from(attribute == HIDDEN),
        // They never hold for a bool.
        Some(Condition::Range(_) | Condition::Within(_) | Condition::Text(_) | Condition::Ids(_)) | None => 0,
        Some(Condition::HasWords(_) | Condition::BeginsWith(_)) => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::filter::parse;

    fn group(wanted: &[i64], present: &[i64]) -> GetStandInsResponse {
        GetStandInsResponse {
            wanted: wanted.to_vec(),
            present: present.to_vec(),
            digest: 0,
        }
    }

    #[test]
    fn a_picture_is_vacant_unless_some_group_has_it() {
        let groups = [group(&[1, 2, 3], &[3, 9]), group(&[2, 4], &[1])];
        assert_eq!(Vacancies::of(groups.iter()), Vacancies(vec![2, 4]));
        assert_eq!(Vacancies::of(groups[..1].iter()), Vacancies(vec![1, 2]));
    }

    #[test]
    fn each_condition_on_the_mark_is_resolved() {
        let filter = parse("a = 1 or not (omma.duplicates.hidden = true)").unwrap();
        assert!(asks_for_hidden(&filter) && !asks_for_hidden(&parse("a = 1").unwrap()));
        assert_eq!(Vacancies::default().resolve(filter.clone()), filter);
        let resolved = "a = 1 or not (omma.duplicates.hidden = true and not (omma.duplicates.stand_in in (2, 4)))";
        assert_eq!(Vacancies(vec![2, 4]).resolve(filter), parse(resolved).unwrap());
    }
}
