//! Finds the records that match a keyword query, and groups them by score. The scores must equal those of
//! [`score::score_image`], which scores a single record without an index.
//!
//! A record earns integer *points* for each query word that it matches, and its score follows from their sum.
//!
//! A record describes one image, and has three identifiers. Its *ID* is the image's string ID. Its *key* is the integer
//! by which callers of the index refer to it. Its *row* is a dense internal number, assigned in key order.

use std::collections::{BTreeMap, BinaryHeap};

use omma_common::words::{parse_integer, score};
use omma_proto::internal::v1::{Word, Words};
use omma_proto::v1::TextMatchKind;
use roaring::RoaringBitmap;

use super::{AttributeIndex, Selection};

/// Disjoint sets of rows, keyed by the points that they have scored.
type RowsByPoints = BTreeMap<u32, RoaringBitmap>;

impl AttributeIndex {
    /// Returns the matching records in tiers of equal score, best first. The tiers are disjoint and not empty.
    pub fn keyword_score_tiers(&self, query: &Words) -> Vec<(f32, Selection)> {
        let max_points = score::max_points(&query.words);
        let mut matches_by_word: Vec<_> = query
            .words
            .iter()
            .map(|word| self.match_word(word, &query.attributes))
            .collect();
        let best_points = |word_rows: &RowsByPoints| word_rows.last_key_value().map_or(0, |(points, _)| *points);
        matches_by_word.sort_by_key(|word_rows| std::cmp::Reverse(best_points(word_rows)));

        // Add one word at a time, and drop rows that cannot reach the minimum score with the remaining words.
        // `points_to_score` returns `None` for a total below that minimum.
        let mut remaining_points = matches_by_word.iter().map(best_points).sum::<u32>();
        let mut rows_by_total = RowsByPoints::new();
        let mut matched_rows = RoaringBitmap::new();
        for word_matches in &matches_by_word {
            remaining_points -= best_points(word_matches);
            let can_reach_min_score =
                |points: u32| score::points_to_score(points + remaining_points, max_points).is_some();
            let mut next_totals = RowsByPoints::new();
            let mut add = |points: u32, rows: RoaringBitmap| {
                if !rows.is_empty() && can_reach_min_score(points) {
                    *next_totals.entry(points).or_default() |= rows;
                }
            };
            // Rows that matched an earlier word gain this word's points if they match it too.
            for (sum, mut rows) in rows_by_total {
                for (points, word_rows) in word_matches {
                    let common_rows = &rows & word_rows;
                    rows -= &common_rows;
                    add(sum + points, common_rows);
                }
                add(sum, rows);
            }
            // Rows for which this is the first matching word start with its points.
            for (points, word_rows) in word_matches.iter().filter(|(points, _)| can_reach_min_score(**points)) {
                add(*points, word_rows - &matched_rows);
            }
            for word_rows in word_matches.values() {
                matched_rows |= word_rows;
            }
            rows_by_total = next_totals;
        }

        let mut tiers: Vec<(f32, Selection)> = Vec::new();
        for (score, rows) in rows_by_total
            .into_iter()
            .rev()
            .filter_map(|(sum, rows)| Some((score::points_to_score(sum, max_points)?, rows)))
        {
            match tiers.last_mut() {
                Some((last, tier)) if *last == score => tier.rows |= rows,
                _ => tiers.push((score, self.to_selection(rows))),
            }
        }
        tiers
    }

    /// Returns the records that score at least `min_score`.
    pub fn select_by_keywords(&self, query: &Words, min_score: f32) -> Selection {
        let rows = self
            .keyword_score_tiers(query)
            .into_iter()
            .filter(|(score, _)| *score >= min_score)
            .fold(RoaringBitmap::new(), |union, (_, tier)| union | tier.rows);
        self.to_selection(rows)
    }

    /// Returns the live rows that match one word, grouped by the points of their best match.
    fn match_word(&self, word: &Word, attributes: &[String]) -> RowsByPoints {
        let mut matches = RowsByPoints::new();
        for (name, column) in attributes.iter().filter_map(|name| self.columns.get_key_value(name)) {
            // A query word that is a number also matches integer attributes with that value.
            let integer_match = parse_integer(&word.text).map(|value| {
                (
                    TextMatchKind::Exact,
                    column.integers.in_range(self.keys.len(), |n| n.cmp(&value)),
                )
            });
            for (kind, rows) in column
                .texts
                .matching_rows(word)
                .into_iter()
                .chain(integer_match)
                .filter(|(_, rows)| !rows.is_empty())
            {
                // A match in a file path or in long text is weak, and earns fewer points.
                let weak_matches = if score::is_path_attribute(name) {
                    rows.clone()
                } else {
                    column.texts.long_text_rows() & &rows
                };
                let strong_matches = rows - &weak_matches;
                for (is_weak, rows) in [(false, strong_matches), (true, weak_matches)] {
                    *matches.entry(score::match_points(word, kind, is_weak)).or_default() |= rows;
                }
            }
        }

        // Keep each row only under its highest number of points.
        let mut rows_with_more_points = RoaringBitmap::new();
        for rows in matches.values_mut().rev() {
            *rows -= &rows_with_more_points;
            *rows &= &self.live_rows;
            rows_with_more_points |= &*rows;
        }
        matches.retain(|_, rows| !rows.is_empty());
        matches
    }

    /// Returns the keys of the first `limit` selected records in ID order that satisfy `predicate`. This scans the
    /// whole selection. The selection may be older than the index; records that have since been compacted away are
    /// skipped.
    pub fn first_by_id(&self, selection: &Selection, limit: usize, predicate: impl Fn(u64, &str) -> bool) -> Vec<u64> {
        // A max-heap of the smallest IDs found so far, with their rows.
        let mut heap = BinaryHeap::new();
        for selected_row in &selection.rows {
            // A different generation means that the rows have been renumbered, so the row must be found by its key.
            let current_row = if selection.generation == self.generation {
                Some(selected_row)
            } else {
                self.keys.row_of(selection.keys.key(selected_row))
            };
            let Some(row) = current_row else { continue };

            let id = self.ids.get(row);
            let is_among_first = heap.len() < limit || heap.peek().is_some_and(|(last, _)| id < *last);
            if is_among_first && str::from_utf8(id).is_ok_and(|id| predicate(self.keys.key(row), id)) {
                heap.push((id, row));
                if heap.len() > limit {
                    heap.pop();
                }
            }
        }
        heap.into_sorted_vec()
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
    use crate::attributes::fuzzing::export_to_bytes;

    /// A small alphabet, so that prefix and typo matches are common.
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
        fn index_scores_match_direct_scoring(
            records in prop::collection::vec((TEXT, attributes(), attributes(), 0..5), 0..30),
            queries in prop::collection::vec((TEXT, any::<u64>()), 8),
        ) {
            let mut index = AttributeIndex::default();
            let mut live_records = Vec::new();
            for (key, (id, old, new, operation)) in (1..).zip(&records) {
                index.insert_image(key, id, crate::attributes::InsertionPosition { time: 0, tie_break: 0 }, old);
                // Remove the record (0), update it (1 and 2), or leave it unchanged (3 and 4).
                match operation {
                    0 => index.remove(key),
                    1 | 2 => index.update(key, old, new),
                    _ => {}
                }
                if *operation > 0 {
                    live_records.push((key, id, if *operation > 2 { old } else { new }));
                }
            }
            let index = RwLock::new(index);
            let restored = AttributeIndex::restore(&export_to_bytes(&index)[..]).unwrap();
            for (text, random_bits) in queries {
                // Two random bits for each word decide whether it is common, quoted, or neither.
                let flags = |position: usize| random_bits >> (position % 32 * 2) & 3;
                let word = |(position, text)| Word { text, is_common: flags(position) == 0, is_quoted: flags(position) == 1, ..Word::default() };
                let mut words: Vec<_> = words::tokenize_query(&text).into_iter().enumerate().map(word).collect();
                words::add_compounds(&mut words);
                let query = Words { words, attributes: words::DEFAULT_ATTRIBUTES.map(Into::into).into() };
                let scored = live_records.iter().filter_map(|(key, id, values)| Some((*key, score::score_image(&query, id, values)?.0)));
                let expected: Vec<_> = scored.collect();
                for index in [&*index.read(), &restored] {
                    let tiers = index.keyword_score_tiers(&query);
                    prop_assert!(tiers.is_sorted_by(|a, b| a.0 > b.0));
                    let mut actual: Vec<_> = tiers.iter().flat_map(|(score, tier)| tier.keys().map(|key| (key, *score))).collect();
                    actual.sort_by_key(|(key, _)| *key);
                    prop_assert_eq!(&actual, &expected, "{:?}", query);
                }
            }
            let mut by_id: Vec<_> = live_records.iter().filter(|(key, ..)| *key != 2).map(|(key, id, _)| (*id, *key)).collect();
            by_id.sort();
            let first = restored.first_by_id(&restored.select(&Default::default()), 3, |key, _| key != 2);
            prop_assert_eq!(first, by_id.iter().take(3).map(|(_, key)| *key).collect::<Vec<_>>());
        }
    }
}
