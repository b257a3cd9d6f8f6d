//! Tests of [`compare`] and [`crate::locate()`] on synthetic images.

mod canvas;
mod duplicates;
mod edge_cases;
mod locate;
mod non_duplicates;

use omma_media::compare::{Kind, Verification};

use crate::{compare, swapped};
use canvas::Canvas;

/// Compares two images, and asserts that comparing them in the opposite order gives an equivalent result.
fn verify(first: &Canvas, second: &Canvas) -> Option<Verification> {
    let first = first.to_thumbnail();
    let second = second.to_thumbnail();
    let forward = compare(&first, &second);
    let backward = compare(&second, &first).map(swapped);

    let summary = |result: &Verification| (result.kind, result.differences.clone(), result.similarity);
    assert_eq!(forward.as_ref().map(summary), backward.as_ref().map(summary));
    forward
}

/// Returns only the kind of the result of [`verify`].
fn verified_kind(first: &Canvas, second: &Canvas) -> Option<Kind> {
    verify(first, second).map(|verification| verification.kind)
}
