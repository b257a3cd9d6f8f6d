//! Checks that the work of a small read does not grow with the index, by counting visits and allocated bytes.

use omma_common::filter::{
    all_of, any_of, at_least, begins_with, equals, exists, has_words, ids, is_in, less_than, not, within,
};
use omma_proto::attributes::{boolean, float, numbers, strings};
use omma_proto::v1::{Boost, ValueBoost};
use omma_text::QueryAnalyzer;

use super::scopes::{Image, Model};
use super::*;
use crate::attributes::cost::VISITS;
use crate::tests::allocator::TOTAL_ALLOCATED;

const SIZES: [u64; 2] = [2_000, 32_000];
const NAMESPACE_IMAGES: u64 = 20;
/// The attributes by which images are counted and sorted.
const NAMES: [&str; 9] = [
    "sku", "color", "tags", "long", "price", "year", "sizes", "sold", "taken",
];
/// Searching a larger sorted list takes a few more steps, and a small bitmap is merged instead of probed, which counts
/// no visits.
const TOLERATED_VISITS: usize = 300;
const TOLERATED_BYTES: usize = 4_000;

/// Builds an index in which the images of each namespace are spread evenly. Only those of `seller7` are at 11° E, but
/// all have the same latitude.
fn build(size: u64) -> (AttributeIndex, Model) {
    let mut index = AttributeIndex::default();
    let mut model = Model::default();
    for key in 0..size {
        let seller = key % (size / NAMESPACE_IMAGES);
        let rank = key / (size / NAMESPACE_IMAGES);
        let id = format!("seller{seller}/{rank}");
        let location = if seller == 7 { 11.0 } else { 20.0 + (key % 100) as f64 };
        let attributes = [
            ("seller", string(format!("s{seller}"))),
            ("sku", string(format!("sku{key:06}"))),
            ("color", string(["red", "green", "dark blue"][rank as usize % 3])),
            ("tags", strings([format!("a{}", key % 7), format!("b{}", key / 4)])),
            ("long", string(format!("{:05}{}", key / 16, ".".repeat(130)))),
            ("price", float((key * 7919 % size) as f64)),
            ("year", integer(2000 + rank as i64 % 3)),
            ("sizes", numbers([1.0, key as f64])),
            ("sold", boolean(rank.is_multiple_of(2))),
            (
                "taken",
                timestamp(Timestamp {
                    seconds: key as i64,
                    nanos: 0,
                }),
            ),
            ("place.latitude", float(48.0)),
            ("place.longitude", float(location)),
        ];
        let attributes = BTreeMap::from(attributes.map(|(name, value)| (name.to_owned(), value)));
        let insertion = InsertionPosition {
            time: key as i64,
            tie_break: 0,
        };
        index.insert_image(key, &id, insertion, &attributes);
        if seller == 7 {
            model.images.insert(key, Image { id, attributes });
        }
    }
    (index, model)
}

struct Comparison {
    indexes: [(AttributeIndex, Model); 2],
    failures: Vec<String>,
}

impl Comparison {
    /// Compares the work of `read` in both indexes. `prepare` and the first run of `read` are not measured.
    fn check_prepared<P, T>(
        &mut self,
        name: &str,
        prepare: impl Fn(&AttributeIndex, &Model) -> P,
        read: impl Fn(&AttributeIndex, &Model, &P) -> T,
    ) {
        let [small, large] = self.indexes.each_ref().map(|(index, model)| {
            let prepared = prepare(index, model);
            read(index, model, &prepared);
            let before = (VISITS.get(), TOTAL_ALLOCATED.get());
            read(index, model, &prepared);
            (VISITS.get() - before.0, TOTAL_ALLOCATED.get() - before.1)
        });
        if large.0 > small.0 * 3 / 2 + TOLERATED_VISITS || large.1 > small.1 * 3 / 2 + TOLERATED_BYTES {
            self.failures
                .push(format!("{name}: visits and bytes grow from {small:?} to {large:?}"));
        }
    }

    fn check_filter(&mut self, filter: &Filter) {
        let select = |index: &AttributeIndex, model: &Model, _: &()| index.select_within(filter, None, Some(model));
        self.check_prepared(&format!("{filter:?}"), |_, _| (), select);
    }

    fn check_in_namespace<T>(&mut self, name: &str, read: impl Fn(&AttributeIndex, &Model, &Selection) -> T) {
        self.check_prepared(name, |index, _| index.select(&namespace()), read);
    }

    fn check_filters(&mut self) {
        let selective = [
            namespace(),
            begins_with(ID_ATTRIBUTE, "seller7/1"),
            begins_with(ID_ATTRIBUTE, "seller0"),
            equals("seller", string("s7")),
            less_than("price", integer(20)),
            begins_with("sku", "sku00001"),
            has_words("seller", "s7"),
            within("place", 5_000.0, (48.0, 11.0)),
            ids(["seller7/1", "seller7/2"]),
            any_of([namespace(), equals("seller", string("s8"))]),
        ];
        for filter in &selective {
            self.check_filter(filter);
            self.check_filter(&all_of([at_least("year", integer(0)), filter.clone()]));
        }

        let broad = [
            equals("color", string("red")),
            equals("year", integer(2001)),
            equals("sold", boolean(true)),
            is_in("tags", ["a1", "a2", "a3"].map(string)),
            at_least("price", integer(900)),
            at_least("sizes", integer(2)),
            exists("sku"),
            begins_with("sku", "sku"),
            begins_with("long", "0"),
            begins_with(ID_ATTRIBUTE, "sell"),
            has_words("color", "\"dark blue\""),
            within("place", 4e6, (48.0, 30.0)),
        ];
        for clause in broad {
            self.check_filter(&all_of([clause.clone(), namespace()]));
            let nested = any_of([not(clause.clone()), all_of([exists("tags"), clause])]);
            self.check_filter(&all_of([nested, all_of([exists("sold"), namespace()])]));
        }
    }

    /// Checks a page of a namespace, and pages at the start, in the middle and at the end of the whole list.
    fn check_pages(&mut self, name: &str, find_page: impl Fn(&AttributeIndex, PageOptions<'_>) -> Vec<(SortKey, u64)>) {
        let page = PageOptions {
            count: 10,
            ..PageOptions::default()
        };
        self.check_in_namespace(name, |index, model, selection| {
            let options = PageOptions {
                selection: Some(selection),
                records: Some(model),
                ..page
            };
            find_page(index, options)
        });

        for percent in [0, 60, 100] {
            let find_start = |index: &AttributeIndex, _: &Model| {
                let count = (index.len() - 5) * percent / 100;
                find_page(index, PageOptions { count, ..page })
                    .pop()
                    .unwrap_or_default()
                    .0
            };
            self.check_prepared(&format!("{name} at {percent} %"), find_start, |index, _, after| {
                assert!(find_page(index, PageOptions { after, ..page }).len() >= 5);
            });
        }
    }

    fn check_sorts(&mut self) {
        self.check_pages("by ID", AttributeIndex::page_by_id);
        self.check_pages("shuffled", AttributeIndex::page_shuffled);
        for attribute in NAMES.into_iter().chain([INSERTION_TIME_ATTRIBUTE]) {
            for descending in [false, true] {
                let order = Order {
                    attribute,
                    descending,
                    truncates_strings: true,
                };
                self.check_pages(&format!("{order:?}"), |index, options| {
                    index.page_by_attribute(order, options).finish(Err).unwrap()
                });
            }
        }
    }

    fn check_counts(&mut self) {
        for attribute in NAMES {
            self.check_in_namespace(&format!("facet {attribute}"), |index, model, selection| {
                let options = FacetOptions {
                    records: Some(model),
                    ..FacetOptions::new(attribute, selection)
                };
                index.facet_counts(options, 10)
            });
        }
        self.check_in_namespace("schema", |index, _, selection| index.schema(selection));
        self.check_in_namespace("distinct integers", |index, _, selection| {
            index.distinct_integers("year", selection)
        });
    }

    fn check_searches(&mut self) {
        let mut query = QueryAnalyzer::default().keywords("dark blue 2001").unwrap();
        query.attributes.truncate(2);
        for (attribute, name) in query.attributes.iter_mut().zip(["color", "year"]) {
            attribute.name = name.to_owned();
        }
        self.check_in_namespace("keywords", |index, _, selection| {
            let mut query = query.clone();
            let statistics = index.keyword_statistics(&query, Some(selection));
            omma_text::apply_statistics(&mut query, &statistics, &[]);
            assert!(!index.keyword_scores(&query, Some(selection)).select(..).is_empty());
            assert!(!index.select_any_term(&query, Some(selection)).is_empty());
            index.select_all_terms(&query, Some(selection))
        });

        let by_filter = Boost {
            weight: Some(0.1),
            filter: Some(at_least("price", integer(900))),
            ..Boost::default()
        };
        let by_value = Boost {
            weight: Some(0.1),
            value: Some(ValueBoost {
                attribute: "price".into(),
                max: 900.0,
                ..ValueBoost::default()
            }),
            ..Boost::default()
        };
        let boosts = [by_filter, by_value];
        self.check_in_namespace("boosts", |index, _, selection| {
            index.boosts(&boosts, Some(selection), None).above(0.1)
        });
    }
}

fn namespace() -> Filter {
    begins_with(ID_ATTRIBUTE, "seller7/")
}

#[test]
fn the_work_of_a_small_read_does_not_grow_with_the_index() {
    let mut comparison = Comparison {
        indexes: SIZES.map(build),
        failures: Vec::new(),
    };
    comparison.check_filters();
    comparison.check_counts();
    comparison.check_sorts();
    comparison.check_searches();
    assert!(comparison.failures.is_empty(), "{:#?}", comparison.failures);
}

#[test]
fn large_reads_build_no_doc_values() {
    let (index, _) = build(SIZES[0]);
    let before = index.memory_bytes();
    let half = index.select(&all_of([equals("sold", boolean(true)), begins_with("sku", "sku")]));
    for attribute in NAMES {
        index.facet_counts(FacetOptions::new(attribute, &half), 10);
    }
    assert_eq!(index.memory_bytes(), before);
}
