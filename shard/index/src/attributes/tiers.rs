//! Finds the records whose texts have the words of a query, and sorts them by their scores. It must agree with [`score::of_image`].

use std::collections::{BTreeMap, BinaryHeap};

use omma_common::words::{integer, score};
use omma_proto::internal::v1::{Word, Words};
use omma_proto::v1::TextMatchKind;
use roaring::RoaringBitmap;

use super::{AttributeIndex, Selection};

/// Rows by their points. A row is in one set at most.
type ByPoints = BTreeMap<u32, RoaringBitmap>;

impl AttributeIndex {
    /// The records that match, by their scores: the best first, each record once, and no selection empty.
    pub fn tiers(&self, query: &Words) -> Vec<(f32, Selection)> {
        let most = score::most_points(&query.words);
        let mut of_words = Vec::from_iter(query.words.iter().map(|word| self.by_points(word, &query.attributes)));
        let highest = |own: &ByPoints| own.last_key_value().map_or(0, |(points, _)| *points);
        of_words.sort_by_key(|own| std::cmp::Reverse(highest(own)));
        let mut left = of_words.iter().map(highest).sum::<u32>();
        let mut sums = ByPoints::new();
        let mut seen = RoaringBitmap::new();
        for of_word in &of_words {
            left -= highest(of_word);
            let can_match = |points: u32| score::of_points(points + left, most).is_some();
            let mut next = ByPoints::new();
            let mut add = |points: u32, rows: RoaringBitmap| {
                if !rows.is_empty() && can_match(points) {
                    *next.entry(points).or_default() |= rows;
                }
            };
            for (sum, mut rows) in sums {
                for (points, own) in of_word {
                    let both = &rows & own;
                    rows -= &both;
                    add(sum + points, both);
                }
                add(sum, rows);
            }
            for (points, own) in of_word.iter().filter(|(points, _)| can_match(**points)) {
                add(*points, own - &seen);
            }
            of_word.values().for_each(|own| seen |= own);
            sums = next;
        }
        let mut tiers: Vec<(f32, Selection)> = Vec::new();
        for (score, rows) in sums
            .into_iter()
            .rev()
            .filter_map(|(sum, rows)| Some((score::of_points(sum, most)?, rows)))
        {
            match tiers.last_mut() {
                Some((last, tier)) if *last == score => tier.rows |= rows,
                _ => tiers.push((
                    score,
                    Selection {
                        rows,
                        keys: self.keys.clone(),
                        generation: self.generation,
                    },
                )),
            }
        }
        tiers
    }

    /// The records of the [`AttributeIndex::tiers`] from the score `least` on.
    pub fn matching(&self, query: &Words, least: f32) -> Selection {
        let rows = self
            .tiers(query)
            .into_iter()
            .filter(|(score, _)| *score >= least)
            .fold(RoaringBitmap::new(), |all, (_, tier)| all | tier.rows);
        Selection {
            rows,
            keys: self.keys.clone(),
            generation: self.generation,
        }
    }

    /// The living rows that match one word, by the points of their best match.
    fn by_points(&self, word: &Word, attributes: &[String]) -> ByPoints {
        let mut found = ByPoints::new();
        for (name, column) in attributes.iter().filter_map(|name| self.columns.get_key_value(name)) {
            let equal = integer(&word.text).map(|own| {
                (
                    TextMatchKind::Exact,
                    column.integers.in_range(self.keys.len(), |n| n.cmp(&own)),
                )
            });
            for (fit, rows) in column
                .texts
                .fitting(word)
                .into_iter()
                .chain(equal)
                .filter(|(_, rows)| !rows.is_empty())
            {
                let casual = if score::is_path(name) {
                    rows.clone()
                } else {
                    column.texts.long() & &rows
                };
                *found.entry(score::points(word, fit, false)).or_default() |= rows - &casual;
                *found.entry(score::points(word, fit, true)).or_default() |= casual;
            }
        }
        let mut better = RoaringBitmap::new();
        for rows in found.values_mut().rev() {
            *rows -= &better;
            *rows &= &self.live_rows;
            better |= &*rows;
        }
        found.retain(|_, rows| !rows.is_empty());
        found
    }

    /// The keys of the `most` selected records with the least ids that are wanted, in that order. Visits each record. The selection
    /// may be from an earlier moment; records that a compaction has dropped since are left out.
    pub fn first_by_id(&self, selection: &Selection, most: usize, is_wanted: impl Fn(u64, &str) -> bool) -> Vec<u64> {
        let mut least = BinaryHeap::new();
        for old in &selection.rows {
            let is_current = selection.generation == self.generation;
            let Some(row) = (if is_current {
                Some(old)
            } else {
                self.keys.row_of(selection.keys.key(old))
            }) else {
                continue;
            };
            let id = self.ids.get(row);
            if (least.len() < most || least.peek().is_some_and(|(last, _)| id < *last))
                && str::from_utf8(id).is_ok_and(|id| is_wanted(self.keys.key(row), id))
            {
                least.push((id, row));
                if least.len() > most {
                    least.pop();
                }
            }
        }
        least
            .into_sorted_vec()
            .into_iter()
            .map(|(_, row)| self.keys.key(row))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use omma_common::file_attributes::Attributes;
    use omma_common::words;
    use omma_proto::attributes::{string, strings};
    use parking_lot::RwLock;
    use proptest::prelude::*;

    use super::*;
    use crate::attributes::fuzzing::exported;

    /// Few letters, so that words are often near each other.
    const TEXT: &str = "(([abé]{1,5}s?|[01]{1,4}|猫{1,2}|0[.,]01)[ /_-]?){0,4}";

    fn attributes() -> impl Strategy<Value = Attributes> {
        (TEXT, prop::collection::vec(TEXT, 0..3), any::<bool>(), 0..12i64).prop_map(
            |(title, keywords, is_long, number)| {
                let title = string(title + &" ".repeat(if is_long { 300 } else { 0 }));
                [
                    ("title".to_owned(), title),
                    ("keywords".to_owned(), strings(keywords)),
                    ("caption".to_owned(), omma_proto::attributes::integer(number)),
                ]
                .into()
            },
        )
    }

    proptest! {
        #[test]
        fn the_index_scores_each_record_as_its_texts_do(
            records in prop::collection::vec((TEXT, attributes(), attributes(), 0..5), 0..30),
            queries in prop::collection::vec((TEXT, any::<u64>()), 8),
        ) {
            let (mut index, mut live_rows) = (AttributeIndex::default(), Vec::new());
            for (key, (id, old, new, fate)) in (1..).zip(&records) {
                index.insert_image(key, id, crate::attributes::Inserted { at: 0, tie_break: 0 }, old);
                match fate {
                    0 => index.remove(key),
                    1 | 2 => index.update(key, old, new),
                    _ => {}
                }
                live_rows.extend((*fate > 0).then_some((key, id, if *fate > 2 { old } else { new })));
            }
            let index = RwLock::new(index);
            let restored = AttributeIndex::restore(&exported(&index)[..]).unwrap();
            for (text, bits) in queries {
                let has = |at: usize| bits >> (at % 32 * 2) & 3;
                let word = |(at, text)| Word { text, is_common: has(at) == 0, is_quoted: has(at) == 1, ..Word::default() };
                let mut words = Vec::from_iter(words::asked(&text).into_iter().enumerate().map(word));
                words::add_compounds(&mut words);
                let query = Words { words, attributes: words::SEARCHED.map(Into::into).into() };
                let scored = live_rows.iter().filter_map(|(key, id, own)| Some((*key, score::of_image(&query, id, own)?.0)));
                let expected = Vec::from_iter(scored);
                for index in [&*index.read(), &restored] {
                    let tiers = index.tiers(&query);
                    prop_assert!(tiers.is_sorted_by(|a, b| a.0 > b.0));
                    let mut found = Vec::from_iter(tiers.iter().flat_map(|(score, tier)| tier.keys().map(|key| (key, *score))));
                    found.sort_by_key(|(key, _)| *key);
                    prop_assert_eq!(&found, &expected, "{:?}", query);
                }
            }
            let mut by_id = Vec::from_iter(live_rows.iter().filter(|(key, ..)| *key != 2).map(|(key, id, _)| (*id, *key)));
            by_id.sort();
            let first = restored.first_by_id(&restored.select(&Default::default()), 3, |key, _| key != 2);
            prop_assert_eq!(first, Vec::from_iter(by_id.iter().take(3).map(|(_, key)| *key)));
        }
    }
}
