//! Tenant quotas are based on [`AttributeIndex::memory_bytes`], so it must be accurate for every pattern of attributes.

use omma_proto::attributes::{integer, string, strings};

use crate::attributes::*;
use crate::tests::allocator::ALLOCATED;

type Attributes = BTreeMap<String, AttributeValue>;

#[test]
fn the_estimate_is_close_to_the_allocated_memory() {
    type Shape = fn(u64) -> (String, AttributeValue);
    let shapes: [(&str, Shape); 5] = [
        ("unique tags", |n| {
            ("tags".into(), strings((0..20).map(|i| format!("{n}-{i}"))))
        }),
        ("tags of two images", |n| {
            ("tags".into(), strings((0..20).map(|i| format!("{}-{i}", n / 2))))
        }),
        ("unique names of numbers", |n| (format!("n{n}"), integer(1))),
        ("unique names of strings", |n| (format!("n{n}"), string("x"))),
        ("names of two images", |n| (format!("n{}", n / 2), string("x"))),
    ];
    for (name, shape) in shapes {
        let before = ALLOCATED.get();
        let mut index = AttributeIndex::default();
        for n in 0..2000 {
            index.insert(n, &[shape(n)].into());
        }
        let share = index.memory_bytes() as f64 / (ALLOCATED.get() - before) as f64;
        assert!(
            (0.85..1.3).contains(&share),
            "{name}: {share:.2} of the memory is counted"
        );
    }
}

#[test]
fn attribute_names_that_are_no_longer_used_take_no_memory() {
    let mut index = AttributeIndex::default();
    let named = |n: u64| Attributes::from([(format!("n{n}"), integer(1))]);
    index.insert(1, &named(0));
    let before = index.memory_bytes();
    for n in 0..1000 {
        index.update(1, &named(n), &named(n + 1));
    }
    assert!(index.memory_bytes() < 2 * before);
}
