//! Decides which packs of the previous backup are still worth using.
//!
//! As images change, old packs fill up with *garbage*: images that new backups do not need. A backup that stops using a
//! pack stores the pack's remaining images again, and a later prune deletes the pack. This is the greedy cleaning policy
//! of a log-structured file system (Rosenblum and Ousterhout, 1992). It bounds what a backup has to read to verify the
//! packs that it reuses.

use super::layout::PackName;
use super::manifest::PackRef;
use super::pack::TARGET_PACK_BYTES;

/// The maximum size of the reused packs, as a multiple of the size of the images that are in use.
const MAX_SPACE_AMPLIFICATION: u64 = 2;
/// Each backup adds a pack that is not full. This many are tolerated before the smallest ones are merged.
const MAX_SMALL_PACKS: usize = 64;
const SMALL_PACK_BYTES: u32 = TARGET_PACK_BYTES as u32 / 4;

/// Estimates the size of the images that a backup uses in a pack.
fn used_bytes(pack: &PackRef) -> u64 {
    u64::from(pack.name.bytes) * pack.selection.count() / u64::from(pack.name.count.max(1))
}

fn utilization(pack: &PackRef) -> f64 {
    pack.selection.count() as f64 / f64::from(pack.name.count)
}

/// Returns the packs to reuse. Omits as few as the limits allow, which spreads repacking over many backups.
pub(super) fn packs_to_reuse(mut packs: Vec<PackRef>) -> Vec<PackName> {
    let garbage_bytes = |pack: &PackRef| u64::from(pack.name.bytes).saturating_sub(used_bytes(pack));
    let max_garbage = (MAX_SPACE_AMPLIFICATION - 1) * packs.iter().map(used_bytes).sum::<u64>();
    let mut garbage: u64 = packs.iter().map(garbage_bytes).sum();
    packs.sort_by(|a, b| utilization(b).total_cmp(&utilization(a)));
    while garbage > max_garbage
        && let Some(emptiest) = packs.pop()
    {
        garbage -= garbage_bytes(&emptiest);
    }

    let (mut small, large): (Vec<_>, Vec<_>) = packs.into_iter().partition(|pack| pack.name.bytes < SMALL_PACK_BYTES);
    small.sort_by_key(|pack| std::cmp::Reverse(used_bytes(pack)));
    small.truncate(MAX_SMALL_PACKS);
    large.into_iter().chain(small).map(|pack| pack.name).collect()
}

#[cfg(test)]
mod tests {
    use super::super::layout::BackupId;
    use super::super::selection::Selection;
    use super::*;

    /// Returns a pack of 100 images, whose hash is the number of images in use.
    fn pack(bytes: u32, used_count: u32) -> PackRef {
        let mut selection = Selection::default();
        for position in 0..used_count {
            selection.insert(position);
        }
        let name = PackName {
            backup: BackupId::now(),
            hash: used_count.to_string(),
            count: 100,
            bytes,
        };
        PackRef { name, selection }
    }

    #[test]
    fn the_emptiest_packs_are_given_up_until_half_of_the_space_is_used() {
        let reused = |used_counts: &[u32]| -> Vec<String> {
            let packs = used_counts.iter().map(|count| pack(8_000_000, *count)).collect();
            packs_to_reuse(packs).into_iter().map(|name| name.hash).collect()
        };
        assert_eq!(reused(&[1, 100]), ["100", "1"]);
        assert_eq!(reused(&[48, 47, 49]), ["49", "48"]);
        assert_eq!(reused(&[2, 100, 1, 3]), ["100", "3"]);
        assert!(reused(&[10]).is_empty());
    }

    #[test]
    fn only_the_number_of_small_packs_is_limited() {
        let packs = (1..=100)
            .flat_map(|n| [pack(n, 100), pack(SMALL_PACK_BYTES, 100)])
            .collect();
        let reused = packs_to_reuse(packs);
        assert_eq!(reused.len(), 100 + MAX_SMALL_PACKS);
        assert!(reused.iter().all(|name| name.bytes as usize > 100 - MAX_SMALL_PACKS));
    }
}
