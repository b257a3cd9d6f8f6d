//! Tenants are charged with [`AttributeIndex::memory_bytes`], so no shape of attributes may take much more than that.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

use omma_proto::attributes::{integer, string, strings};

use crate::attributes::*;

thread_local!(static ALLOCATED: Cell<isize> = const { Cell::new(0) });

/// Counts what each thread has allocated, with the header and the rounding of glibc's allocator.
struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn count(size: usize, sign: isize) {
    ALLOCATED.set(ALLOCATED.get() + sign * (size + 8).next_multiple_of(16).max(32) as isize);
}

// SAFETY: all calls are passed on unchanged, and counting allocates nothing.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size(), 1);
        // SAFETY: the caller's promises are those that `System` needs.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        count(layout.size(), -1);
        // SAFETY: as above.
        unsafe { System.dealloc(at, layout) }
    }
}

type Attributes = BTreeMap<String, AttributeValue>;

#[test]
fn the_account_is_near_what_is_allocated() {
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
        let (before, mut index) = (ALLOCATED.get(), AttributeIndex::default());
        (0..2000).for_each(|n| index.insert(n, &[shape(n)].into()));
        let share = index.memory_bytes() as f64 / (ALLOCATED.get() - before) as f64;
        assert!(
            (0.85..1.3).contains(&share),
            "{name}: {share:.2} of the memory is counted"
        );
    }
}

#[test]
fn names_that_no_image_has_any_more_take_no_memory() {
    let (mut index, named) = (AttributeIndex::default(), |n: u64| {
        Attributes::from([(format!("n{n}"), integer(1))])
    });
    index.insert(1, &named(0));
    let before = index.memory_bytes();
    (0..1000).for_each(|n| index.update(1, &named(n), &named(n + 1)));
    assert!(index.memory_bytes() < 2 * before);
}
