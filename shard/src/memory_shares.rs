//! Divides `--memory-limit-mib`, the memory budget of a shard node, among its components.

use omma_encoder::EncoderConfig;
use omma_media::MAX_DECODE_BYTES_PER_PIXEL;
use omma_server::fair::Budget;

/// The lowest supported memory limit. Below it, the shares would be too small.
pub(crate) const MIN_MEMORY_MIB: u64 = 512;

/// The memory budget that a node needs for each image that it works on at once. Three inferences of the built-in model
/// take up to 96 MiB. Decoding and comparing, each for requests and for jobs, take four processes that retain 16 MiB
/// each.
const BUDGET_PER_PARALLEL_IMAGE: u64 = 256 << 20;
/// With fewer, a slow image would delay all others of its tenant.
const MIN_PARALLELISM: usize = 2;

/// Returns how many images a node decodes, embeds or compares at once: one per core, if its memory allows that. A pod
/// without a CPU limit sees all cores of its machine, however small its memory limit is.
///
/// `process_limit_bytes` is the limit of the whole process, of which half is left to the indexes. `budget_mib` is
/// `--memory-limit-mib`.
pub(crate) fn parallelism(cores: usize, process_limit_bytes: Option<u64>, budget_mib: Option<u64>) -> usize {
    let budgets = [
        process_limit_bytes.map(|bytes| bytes / 2),
        budget_mib.map(|mib| mib.saturating_mul(1 << 20)),
    ];
    let Some(budget) = budgets.into_iter().flatten().min() else {
        return cores;
    };
    let affordable = usize::try_from(budget.div_ceil(BUDGET_PER_PARALLEL_IMAGE)).unwrap_or(usize::MAX);
    cores.min(affordable.max(MIN_PARALLELISM))
}

/// The shares of the memory budget.
///
/// They add up to 13/16. The rest is for the process itself, inference sessions and messages. Indexes have no share:
/// they grow with the data, and use the node's memory outside of this budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemoryShares {
    /// The size of each of two caches, the key-value store's cache and the embedding cache for searches: 1/16 each.
    pub(crate) cache_bytes: usize,
    /// The bytes for decoding images: 1/2.
    pub(crate) decode_bytes: u64,
    /// The bytes for image files that are waiting to be decoded: 1/8.
    pub(crate) decode_queue_bytes: usize,
    /// The bytes for read responses that have not been sent yet: 1/16.
    pub(crate) response_bytes: usize,
}

impl MemoryShares {
    /// Divides a budget of `limit_mib`, or returns the default sizes if there is no limit.
    pub(crate) fn from_limit_mib(limit_mib: Option<u64>) -> Self {
        let Some(limit_mib) = limit_mib else {
            let EncoderConfig {
                decode_memory,
                max_queued_bytes,
                ..
            } = EncoderConfig::default();
            return Self {
                cache_bytes: 512 << 20,
                decode_bytes: decode_memory,
                decode_queue_bytes: max_queued_bytes,
                response_bytes: 256 << 20,
            };
        };

        let bytes = limit_mib.max(MIN_MEMORY_MIB) << 20;
        let fraction = |divisor: u64| usize::try_from(bytes / divisor).unwrap_or(usize::MAX);
        Self {
            cache_bytes: fraction(16),
            decode_bytes: bytes / 2,
            decode_queue_bytes: fraction(8),
            response_bytes: fraction(16),
        }
    }

    /// Returns the maximum number of pixels of an accepted image. The decoding share is enough to decode an image of
    /// this size in any format.
    pub(crate) fn max_image_pixels(&self) -> u64 {
        let decodable_pixels = Budget::max_claim(self.decode_bytes) / MAX_DECODE_BYTES_PER_PIXEL;
        decodable_pixels.min(EncoderConfig::default().max_image_pixels)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scarcer_of_cores_and_memory_limits_the_parallelism() {
        const GIB: u64 = 1 << 30;
        assert_eq!(parallelism(64, Some(4 * GIB), None), 8);
        assert_eq!(parallelism(64, Some(4 * GIB), Some(2048)), 8);
        assert_eq!(parallelism(64, Some(256 * GIB), Some(1024)), 4);
        assert_eq!(parallelism(64, Some(4 * GIB), Some(u64::MAX)), 8);
        assert_eq!(parallelism(64, Some(256 * GIB), None), 64);
        assert_eq!(parallelism(64, None, None), 64);
        // A machine reports a little less than its installed memory.
        assert_eq!(parallelism(8, Some(4 * GIB - (200 << 20)), None), 8);
        assert_eq!([1, 64].map(|cores| parallelism(cores, Some(GIB / 4), None)), [1, 2]);
    }

    #[test]
    fn the_shares_fit_into_the_limit() {
        for limit in [0, 512, 1024, 65_536] {
            let shares = MemoryShares::from_limit_mib(Some(limit));
            let budget = limit.max(MIN_MEMORY_MIB) << 20;
            let sum = 2 * shares.cache_bytes as u64
                + shares.decode_bytes
                + (shares.decode_queue_bytes + shares.response_bytes) as u64;
            // The sum is 13/16 of the budget, except for a few bytes that rounding may lose.
            assert!(sum <= budget / 16 * 13 && sum > budget / 16 * 13 - 8, "{limit}");
            assert!(shares.max_image_pixels() * MAX_DECODE_BYTES_PER_PIXEL <= shares.decode_bytes);
        }
        assert!(
            MemoryShares::from_limit_mib(Some(1024)).max_image_pixels() > 33_000_000,
            "the images of most cameras fit"
        );
    }
}
