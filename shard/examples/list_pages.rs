//! How long a page of 100 images takes, wherever it is in the list: `list_pages FOLDER [IMAGES]`, a million by default. The
//! images are generated if the folder is empty, and stay for the next run.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use omma_common::embeddings::Embeddings;
use omma_common::schema::built_in::ATTRIBUTES;
use omma_common::schema::values;
use omma_proto::internal::v1::image_command::Command;
use omma_proto::internal::v1::{UpsertRecord, UpsertRecords};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{AttributeValue, EqualsCondition, Filter, ImageOrder};
use omma_shard::group::state_machine::{CommittedEntry, StateError, StateMachine};
use omma_shard::images::{ImageState, ImagesConfig, ListOptions, command};
use omma_shard::store::Store;

#[path = "../benches/schema/mod.rs"]
mod schema;
use schema::{FIELD, one_vector};

const UID: u64 = 7;
const DIMENSION: usize = 4;
const PER_COMMAND: u64 = 1_000;
/// Images of a page.
const PAGE: usize = 100;
/// Pages from all over the list.
const PAGES: usize = 40;

type Failure = Box<dyn std::error::Error>;

fn value(kind: Kind) -> AttributeValue {
    AttributeValue { kind: Some(kind) }
}

/// Mixes the bits of `n`, so that neighbors differ.
fn mixed(n: u64) -> u64 {
    let n = (n ^ (n >> 31)).wrapping_mul(0x7fb5_d329_728e_a185);
    (n ^ (n >> 27)).wrapping_mul(0x81da_def4_bc2d_d44d) >> 20
}

/// Ids are in another order than the log, as with a folder that is indexed by several workers.
fn record(n: u64, images: u64) -> UpsertRecord {
    let random = mixed(n);
    let number = random % images;
    let share = |name: &str, one_in: u64| {
        (
            name.to_owned(),
            value(Kind::BoolValue(mixed(random + one_in).is_multiple_of(one_in))),
        )
    };
    let attributes = BTreeMap::from([
        (
            "price".to_owned(),
            value(Kind::FloatValue((random % 100_000) as f64 / 100.0)),
        ),
        share("half", 2),
        share("hundredth", 100),
        share("rare", 300),
        // The last tenth by id, as the pictures of one folder are.
        ("last".to_owned(), value(Kind::BoolValue(number >= images / 10 * 9))),
    ]);
    // Few different embeddings: the graph is not what is measured.
    let angle = (random % 50) as f32;
    let embedding = Embeddings::from(vec![angle.cos(), angle.sin(), 0.0, 0.0]).to_value();
    UpsertRecord {
        id: format!("photos/{number:08}/{n}.jpg"),
        values: [
            (FIELD, embedding),
            (ATTRIBUTES, values::of_attributes(attributes, Bytes::new())),
        ]
        .into(),
        ..UpsertRecord::default()
    }
}

fn fill(state: &ImageState, images: u64) -> Result<(), StateError> {
    for index in state.stats().applied + 1..=images / PER_COMMAND {
        let records = ((index - 1) * PER_COMMAND..index * PER_COMMAND)
            .map(|n| record(n, images))
            .collect();
        let write_micros = 1_700_000_000_000_000 + index as i64 * 10_000;
        let put = UpsertRecords {
            schema: Some(one_vector(DIMENSION)),
            records,
            write_micros,
            ..UpsertRecords::default()
        };
        let command = Some(command::encode("", UID, Command::Upsert(put)));
        state.apply(vec![CommittedEntry { index, command }], Bytes::new())?;
    }
    state.flush()
}

/// The sort keys after which pages begin, from all over the list.
fn page_starts(state: &ImageState, options: &ListOptions<'_>) -> Result<Vec<Vec<u8>>, StateError> {
    let mut all = vec![Vec::new()];
    let mut after = Vec::new();
    loop {
        let page = state.list(
            UID,
            &ListOptions {
                after: &after,
                count: 1000,
                ..*options
            },
        )?;
        let last = page
            .images
            .last()
            .map(|image| image.sort_key.to_vec())
            .unwrap_or_default();
        if !page.more {
            // The last full page, and the end.
            let near_end = page
                .images
                .len()
                .checked_sub(PAGE + 1)
                .map(|at| page.images[at].sort_key.to_vec());
            all.extend(near_end);
            let step = (all.len() / PAGES).max(1);
            let last = all.last().cloned();
            return Ok(all.into_iter().step_by(step).chain(last).collect());
        }
        all.push(last.clone());
        after = last;
    }
}

fn measure(state: &ImageState, name: &str, options: ListOptions<'_>) -> Result<(), StateError> {
    let mut times = Vec::new();
    let starts = page_starts(state, &options)?;
    for _ in 0..3 {
        for after in &starts {
            let begun = Instant::now();
            let page = state.list(
                UID,
                &ListOptions {
                    after,
                    fields: &[ATTRIBUTES],
                    ..options
                },
            )?;
            times.push((begun.elapsed(), page.images.len()));
        }
    }
    times.sort_unstable();
    let median = times[times.len() / 2].0;
    let most = times.last().map_or(Duration::ZERO, |last| last.0);
    println!(
        "| {name} | {:.2} ms | {:.2} ms |",
        median.as_secs_f64() * 1e3,
        most.as_secs_f64() * 1e3
    );
    Ok(())
}

fn main() -> Result<(), Failure> {
    let mut arguments = std::env::args().skip(1);
    let folder = arguments.next().ok_or("usage: list_pages FOLDER [IMAGES]")?;
    let images = arguments.next().map_or(Ok(1_000_000), |images| images.parse::<u64>())?;
    let state = ImageState::open(Store::open(Path::new(&folder), 256 << 20)?, 1, &ImagesConfig::default())?;
    let begun = Instant::now();
    fill(&state, images)?;
    eprintln!("{images} images after {:.1?}; waiting for their graph", begun.elapsed());
    while state.stats().unindexed > 0 {
        std::thread::sleep(Duration::from_millis(100));
    }
    eprintln!("in the graph after {:.1?}", begun.elapsed());
    let images = state.stats().images;
    let is = |attribute: &str| {
        let equals = EqualsCondition {
            attribute: attribute.to_owned(),
            value: Some(value(Kind::BoolValue(true))),
        };
        Filter::from(Condition::Equals(equals))
    };
    let order = |attribute: &str| ImageOrder {
        attribute: attribute.to_owned(),
        ..ImageOrder::default()
    };
    let by_price = order("price");
    let newest = ImageOrder {
        descending: true,
        by_create_time: true,
        ..ImageOrder::default()
    };
    let filters = [
        ("", None),
        (", half of the images", Some(is("half"))),
        (", 1 in 100", Some(is("hundredth"))),
        (", 1 in 300", Some(is("rare"))),
        (", the last tenth by id", Some(is("last"))),
    ];
    println!("| page of {PAGE} out of {images} | median | slowest |\n|---|---|---|");
    for (name, order) in [
        ("by id", None),
        ("by a number", Some(&by_price)),
        ("newest first", Some(&newest)),
    ] {
        for (part, filter) in &filters {
            let options = ListOptions {
                filter: filter.as_ref(),
                order,
                count: PAGE,
                ..ListOptions::default()
            };
            measure(&state, &format!("{name}{part}"), options)?;
        }
    }
    Ok(())
}
