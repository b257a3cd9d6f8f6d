//! [`compare`] and [`crate::locate()`] on drawn pictures.

mod canvas;
mod copies;
mod inside;
mod look_alikes;
mod odd;

use crate::{Kind, Likeness, compare};
use canvas::Canvas;

/// Compares both ways round, which must come to the same.
fn likeness(first: &Canvas, second: &Canvas) -> Option<Likeness> {
    let (first, second) = (first.picture(), second.picture());
    let (forth, back) = (
        compare(&first, &second),
        compare(&second, &first).map(Likeness::swapped),
    );
    let summary = |likeness: &Likeness| (likeness.kind, likeness.differences.clone(), likeness.agreement);
    assert_eq!(forth.as_ref().map(summary), back.as_ref().map(summary));
    forth
}

fn kind(first: &Canvas, second: &Canvas) -> Option<Kind> {
    likeness(first, second).map(|likeness| likeness.kind)
}
