//! Adds to a plan that it looks for the query's words in the texts of images. Pure.

use omma_common::limits::MAX_WORDS;
use omma_common::plan;
use omma_common::words::{self, SEARCHED, asked};
use omma_proto::internal::v1::{Bonus, GroupHit, ScoreScale, Word, Words};
use omma_proto::v1::TextMatch;
use omma_proto::v1::weighted_target::Target;

use super::{Plan, reading};
use crate::cluster_map::Collection;
use crate::validate::QueryTerm;

/// A perfect match adds so many times the distance from unrelated pictures to those that really match. So it comes
/// before all that the model finds, while a word that a file's name may have by chance lifts an image just among those.
const SPANS: f32 = 3.0;
/// That distance for a model without a calibration.
const USUAL_SPAN: f32 = 0.1;

/// That for words that only name colors, which an image has or lacks.
const SPAN_OF_COLORS: f32 = 0.5;

/// The words of a query, and how much they count.
pub(super) struct TextQuery {
    words: Words,
    weight: f32,
}

impl TextQuery {
    /// `None` without words, or if their `weight` is 0. `common` are those that are everyday words.
    pub(super) fn new(collection: &Collection, terms: &[QueryTerm], common: &[String], weight: f32) -> Option<Self> {
        let mut words = Vec::<Word>::new();
        let mut of_texts = 0.0;
        let mut of_all = 0.0;
        for term in terms.iter().filter(|term| term.weight > 0.0) {
            of_all += term.weight;
            let Target::Text(text) = &term.target else { continue };
            of_texts += term.weight;
            for (part, is_quoted) in reading::quoted_parts(text) {
                for text in asked(part) {
                    if words.len() < MAX_WORDS && words.iter().all(|known| known.text != text) {
                        words.push(Word {
                            is_common: common.contains(&text),
                            text,
                            is_quoted,
                            ..Word::default()
                        });
                    }
                }
            }
        }
        words::add_compounds(&mut words);
        let attributes = searched(collection);
        // Beside a picture, words only say how the hits are to differ from it.
        let weight = weight * f32::powi(of_texts / of_all, 2);
        (weight > 0.0 && !words.is_empty()).then_some(Self {
            words: Words { words, attributes },
            weight,
        })
    }

    /// Adds the words to the `plan` of what pictures show.
    pub(super) fn add_to(self, plan: &mut Plan) {
        let span = plan
            .scale
            .map_or(USUAL_SPAN, |scale| scale.match_threshold - scale.unrelated);
        let span = if plan.compared().next().is_some() {
            span
        } else {
            SPAN_OF_COLORS
        };
        let bonus = Bonus {
            retriever: plan.query.retrievers.len() as u32,
            weight: self.weight * SPANS * span,
        };
        plan.query.fusion.get_or_insert_default().bonus = Some(bonus);
        plan.query.retrievers.push(plan::words(self.words));
    }

    /// The plan of nothing but the words.
    pub(super) fn alone(self) -> Plan {
        let scale = Some(ScoreScale {
            unrelated: 0.0,
            match_threshold: 1.0 / SPANS,
        });
        Plan {
            query: plan::single(plan::words(self.words), 0),
            scale,
            ..Plan::default()
        }
    }
}

/// The attributes in which the searches of a collection look for words.
pub(super) fn searched(collection: &Collection) -> Vec<String> {
    let fields = collection
        .schema()
        .added()
        .filter(|field| field.is_text())
        .map(|field| field.name.clone());
    let mut attributes = Vec::from(SEARCHED.map(str::to_owned));
    for name in collection.entry.text_attributes.iter().cloned().chain(fields) {
        attributes.extend((!attributes.contains(&name)).then_some(name));
    }
    attributes
}

/// The words that a plan looks for.
pub(super) fn of(plan: &Plan) -> Option<&Words> {
    plan::words_of(&plan.query).map(|(_, words)| words)
}

/// The words of a plan that its model does not know, and that the texts of none of the `hits` match.
pub(super) fn unknown(plan: &Plan, hits: &[GroupHit]) -> Vec<String> {
    let matches = hits.iter().flat_map(|hit| &hit.matches);
    let mut written = std::collections::BTreeSet::new();
    for text in matches
        .flat_map(|TextMatch { words, .. }| words)
        .filter(|_| !plan.unknown_words.is_empty())
    {
        words::written(text, |word| _ = written.insert(word.to_owned()));
    }
    let all = of(plan).map_or(&[][..], |own| &own.words);
    let is_written = |asked: &Word| written.iter().any(|word| words::fit(asked, word).is_some());
    let is_matched = |text: String| all.iter().any(|asked| asked.text == text && is_written(asked));
    plan.unknown_words
        .iter()
        .filter(|word| !asked(word).into_iter().all(is_matched))
        .cloned()
        .collect()
}
