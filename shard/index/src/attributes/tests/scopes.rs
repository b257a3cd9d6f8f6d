//! Compares filters, facets and pages with a brute-force model, for selections from a few records to all of them.
//!
//! The size of a selection decides whether a read walks a column or visits the rows, so this covers both ways. Writes
//! between the reads check that the structures which are built on first use stay up to date.

use std::cell::Cell;
use std::cmp::Reverse;

use omma_cluster::attribute_order::{Direction, LAST_SORT_VALUE, sort_value};
use omma_cluster::slot::{SlotSet, shuffle_key, slot_of};
use omma_common::attribute_keys::{CountKey, members};
use omma_common::filter::{all_of, any_of, begins_with, ids, not, within};
use omma_common::limits::MAX_PREFIX_BYTES;
use omma_proto::attributes::{boolean, float, strings};
use omma_proto::v1::attribute_value::Kind;
use rand::seq::{IndexedRandom, IteratorRandom};

use super::*;

type Attributes = BTreeMap<String, AttributeValue>;

const NAMES: [&str; 7] = ["a", "b", "c", "sku", "tags", "flag", "rank"];

pub(super) struct Image {
    pub(super) id: String,
    pub(super) attributes: Attributes,
}

/// The live images by key.
#[derive(Default)]
pub(super) struct Model {
    pub(super) images: BTreeMap<u64, Image>,
    pub(super) value_reads: Cell<usize>,
}

impl RecordStore for Model {
    fn key_of(&self, id: &str) -> Option<u64> {
        let (key, _) = self.images.iter().find(|(_, image)| image.id == id)?;
        Some(*key)
    }

    fn value(&self, key: u64, attribute: &str) -> Option<AttributeValue> {
        self.value_reads.set(self.value_reads.get() + 1);
        self.images[&key].attributes.get(attribute).cloned()
    }
}

fn insertion(key: u64) -> InsertionPosition {
    InsertionPosition {
        time: (key * 7 % 500) as i64,
        tie_break: (key % 2) as u32,
    }
}

/// Returns the start of an ID. The namespaces range from a few images to half of all.
fn random_prefix(rng: &mut StdRng) -> String {
    let namespace = rng.random::<u32>().trailing_zeros();
    let prefix = format!("n{namespace}/{}", rng.random_range(0..30));
    prefix[..rng.random_range(1..=prefix.len())].to_owned()
}

fn random_attributes(rng: &mut StdRng) -> Attributes {
    let mut record = attributes(rng);
    let tags: Vec<_> = (0..rng.random_range(0..4))
        .map(|_| format!("t{}", rng.random_range(0..40)))
        .collect();
    let optional = [
        ("sku", string(format!("red{:x}", rng.random::<u16>()))),
        ("tags", strings(tags)),
        ("flag", boolean(rng.random_bool(0.8))),
        ("rank", integer(rng.random_range(0..3))),
        ("p.latitude", float(rng.random_range(-90.0..90.0))),
        ("p.longitude", float(rng.random_range(-180.0..180.0))),
    ];
    for (name, value) in optional.into_iter().filter(|_| rng.random_bool(0.9)) {
        record.insert(name.to_owned(), value);
    }
    record
}

fn random_filter(model: &Model, rng: &mut StdRng, depth: usize) -> Filter {
    let clauses = |rng: &mut StdRng| [0, 1].map(|_| random_filter(model, rng, depth - 1));
    match rng.random_range(0..if depth == 0 { 7 } else { 11 }) {
        0 | 1 => begins_with(ID_ATTRIBUTE, random_prefix(rng)),
        2 => ids(model.images.values().sample(rng, 5).into_iter().map(|image| &image.id)),
        3 => {
            let center = (rng.random_range(-90.0..90.0), rng.random_range(-180.0..180.0));
            within("p", rng.random_range(0.0..9e6), center)
        }
        4 => begins_with("sku", *["r", "red1", "red1f"].choose(rng).unwrap()),
        5 | 6 => filter(rng, 1),
        7 | 8 => all_of(clauses(rng)),
        9 => any_of(clauses(rng)),
        _ => not(random_filter(model, rng, depth - 1)),
    }
}

/// One selection, and the images that it must contain.
struct Case<'a> {
    index: &'a AttributeIndex,
    model: &'a Model,
    records: Option<&'a dyn RecordStore>,
    selection: Selection,
    images: Vec<(u64, &'a Image)>,
}

impl Case<'_> {
    fn narrow(&mut self, filter: &Filter) {
        self.selection = self.index.select_within(filter, Some(&self.selection), self.records);
        self.images
            .retain(|(_, image)| matches(filter, &image.id, &image.attributes));
        let expected: Vec<u64> = self.images.iter().map(|(key, _)| *key).collect();
        assert_eq!(self.selection.keys().collect::<Vec<_>>(), expected, "{filter:?}");
    }

    fn values(&self, attribute: &str) -> impl Iterator<Item = &AttributeValue> {
        let images = self.images.iter();
        images.filter_map(move |(_, image)| image.attributes.get(attribute))
    }

    fn check_facet(&self, attribute: &str, limit: usize) {
        let mut counts: BTreeMap<CountKey, u64> = BTreeMap::new();
        for member in self.values(attribute).flat_map(members) {
            *counts.entry(CountKey::new(&member)).or_default() += 1;
        }
        let mut expected: Vec<_> = counts.into_iter().collect();
        expected.sort_by_key(|(key, count)| (Reverse(*count), *key));

        let to_keys = |counts: Vec<(FacetValue, u64)>| -> Vec<_> {
            for (value, _) in &counts {
                if let FacetValue::StringRef { record_key, .. } = value {
                    let stored = &self.model.images[record_key].attributes[attribute];
                    assert!(value.resolve_string(stored).is_some());
                }
            }
            counts.iter().map(|(value, count)| (value.key(), *count)).collect()
        };
        let options = FacetOptions {
            records: self.records,
            ..FacetOptions::new(attribute, &self.selection)
        };
        let (top, has_more) = self.index.facet_counts(options, limit);
        let (expected_top, rest) = expected.split_at(limit.min(expected.len()));
        assert_eq!((&to_keys(top)[..], has_more), (expected_top, !rest.is_empty()));
        let recount = self.index.facet_counts_of(options, rest.iter().map(|(key, _)| *key));
        assert_eq!(to_keys(recount), rest);

        let integers = self.values(attribute).filter_map(|value| match value.kind {
            Some(Kind::IntegerValue(n)) => Some(n),
            _ => None,
        });
        let integers = Vec::from_iter(integers.collect::<BTreeSet<_>>());
        assert_eq!(self.index.distinct_integers(attribute, &self.selection), integers);
    }

    /// Checks the first page, the last one and one in between.
    fn check_pages(
        &self,
        rng: &mut StdRng,
        sort_value: impl Fn(u64, &Image) -> Option<Vec<u8>>,
        find_page: impl Fn(PageOptions<'_>) -> Vec<(SortKey, u64)>,
    ) {
        let id_prefix = ["", "", "n0/1"].choose(rng).unwrap();
        let id_filter = |id: &str| !id.ends_with('7');
        let listed = self.images.iter();
        let mut expected: Vec<(SortKey, u64)> = listed
            .filter(|(_, image)| image.id.starts_with(id_prefix) && id_filter(&image.id))
            .filter_map(|(key, image)| Some(([sort_value(*key, image)?, image.id.clone().into()].concat(), *key)))
            .collect();
        expected.sort();

        for start in [
            0,
            rng.random_range(0..=expected.len()),
            expected.len().saturating_sub(2),
        ] {
            let options = PageOptions {
                selection: Some(&self.selection),
                id_prefix,
                id_filter: &id_filter,
                after: expected[..start].last().map_or(&[], |(sort_key, _)| sort_key),
                count: rng.random_range(1..12),
                records: self.records,
            };
            assert_eq!(
                find_page(options),
                expected[start..expected.len().min(start + options.count)]
            );
        }
    }

    fn check_sort(&self, attribute: &str, rng: &mut StdRng) {
        let order = Order {
            attribute,
            descending: rng.random(),
            truncates_strings: rng.random_bool(0.3),
        };
        let encode = |key: u64, image: &Image| {
            let (seconds, nanos) = insertion(key).as_time();
            let mut value = match attribute {
                INSERTION_TIME_ATTRIBUTE => timestamp(Timestamp { seconds, nanos }),
                _ => image.attributes.get(attribute)?.clone(),
            };
            let max_len = if order.truncates_strings {
                MAX_PREFIX_BYTES
            } else {
                usize::MAX
            };
            match &mut value.kind {
                Some(Kind::StringValue(text)) => text.truncate(max_len),
                Some(Kind::StringListValue(list)) => list.values.iter_mut().for_each(|text| text.truncate(max_len)),
                _ => {}
            }
            Some(sort_value(&value, Direction::from_descending(order.descending)).unwrap_or(LAST_SORT_VALUE.to_vec()))
        };
        self.check_pages(rng, encode, |options| {
            let read_value = |key| self.model.images[&key].attributes.get(attribute).cloned().ok_or(key);
            self.index.page_by_attribute(order, options).finish(read_value).unwrap()
        });
    }

    fn check_slots(&self, slots: &SlotSet) {
        let mut selection = self.selection.clone();
        self.index.retain_slots(&mut selection, slots);
        let expected = self
            .images
            .iter()
            .filter(|(_, image)| slots.contains(slot_of(&image.id)));
        assert!(selection.keys().eq(expected.map(|(key, _)| *key)));
    }

    fn check_reads(&self, rng: &mut StdRng) {
        for attribute in NAMES {
            self.check_facet(attribute, rng.random_range(1..20));
            self.check_sort(attribute, rng);
        }
        self.check_sort(INSERTION_TIME_ATTRIBUTE, rng);
        self.check_pages(rng, |_, _| Some(Vec::new()), |options| self.index.page_by_id(options));
        let hash = |_, image: &Image| Some(shuffle_key(image.id.as_bytes()).to_vec());
        self.check_pages(rng, hash, |options| self.index.page_shuffled(options));
        self.check_slots(&(0..*[1000, 1000, 3000].choose(rng).unwrap()).collect());
    }
}

fn write(index: &mut AttributeIndex, model: &mut Model, new_keys: std::ops::Range<u64>, rng: &mut StdRng) {
    for key in new_keys {
        let id = format!("n{}/{key}", rng.random::<u32>().trailing_zeros());
        let attributes = random_attributes(rng);
        index.insert_image(key, &id, insertion(key), &attributes);
        model.images.insert(key, Image { id, attributes });
    }
    for (key, image) in &mut model.images {
        if rng.random_bool(0.2) {
            let old = std::mem::replace(&mut image.attributes, random_attributes(rng));
            index.update(*key, &old, &image.attributes);
        }
    }
    for (key, _) in model.images.extract_if(.., |_, _| rng.random_bool(0.1)) {
        index.remove(key);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(6))]
    #[test]
    fn reads_of_every_size_match_brute_force(seed: u64) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let mut index = AttributeIndex::default();
        let mut model = Model::default();
        // The fourth step inserts a key out of order, which renumbers the rows.
        for (step, new_keys) in [2..900, 900..1200, 1200..1300, 1..2, 1300..1400].into_iter().enumerate() {
            write(&mut index, &mut model, new_keys, rng);
            if step == 1 {
                index = AttributeIndex::restore(&fuzzing::export_to_bytes(&RwLock::new(index))[..]).unwrap();
            }

            for round in 0..10 {
                let mut case = Case {
                    index: &index,
                    model: &model,
                    records: (round % 3 > 0).then_some(&model),
                    selection: index.select(&Filter::default()),
                    images: model.images.iter().map(|(key, image)| (*key, image)).collect(),
                };
                // The first rounds select everything, and each further one half as much as the one before.
                if round >= 2 {
                    case.narrow(&begins_with(ID_ATTRIBUTE, format!("n{}/", round - 2)));
                }
                case.check_reads(rng);
                for depth in [0, 0, 0, 1, 1, 2, 3] {
                    let mut narrowed = Case { selection: case.selection.clone(), images: case.images.clone(), ..case };
                    narrowed.narrow(&random_filter(&model, rng, depth));
                    if depth == 2 {
                        narrowed.check_reads(rng);
                    }
                }
            }
        }
        prop_assert!(model.value_reads.get() > 0, "no read has visited rows with long strings");
    }
}
