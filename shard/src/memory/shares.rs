//! Divides `--memory-limit-mib`, the planned memory of a shard node, among its parts. Pure.

use omma_encoder::{EncoderConfig, MAX_DECODE_BYTES_PER_PIXEL, max_picture_memory};

/// Smallest memory limit. With less, the shares would be too small.
pub(crate) const MIN_MEMORY_MIB: u64 = 512;

/// Shares of the process's memory limit. The remaining three sixteenths are for the process itself, the model's sessions and
/// messages. Indexes have no share: they grow with the data, into what the plan leaves free.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemoryShares {
    /// Cache of the store, and of the embeddings that searches read, in bytes: a 16th for each.
    pub(crate) cache: usize,
    /// Memory for decoding, in bytes: a half.
    pub(crate) decode: u64,
    /// Pictures that wait to be decoded, in bytes: an eighth.
    pub(crate) waiting: usize,
    /// Responses to reads until they are sent, in bytes: a 16th.
    pub(crate) answers: usize,
}

impl MemoryShares {
    /// The shares of `limit` MiB, or the usual sizes if there is no limit.
    pub(crate) fn of(limit: Option<u64>) -> Self {
        let Some(limit) = limit else {
            let EncoderConfig {
                decode_memory,
                waiting_bytes,
                ..
            } = EncoderConfig::default();
            return Self {
                cache: 512 << 20,
                decode: decode_memory,
                waiting: waiting_bytes,
                answers: 256 << 20,
            };
        };
        let bytes = limit.max(MIN_MEMORY_MIB) << 20;
        let part = |n: u64| usize::try_from(bytes / n).unwrap_or(usize::MAX);
        Self {
            cache: part(16),
            decode: bytes / 2,
            waiting: part(8),
            answers: part(16),
        }
    }

    /// Pixels of the largest accepted picture: the share for decoding must hold it, whatever its format.
    pub(crate) fn pixels(&self) -> u64 {
        let held = max_picture_memory(self.decode) / MAX_DECODE_BYTES_PER_PIXEL;
        held.min(EncoderConfig::default().max_picture_pixels)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shares_fit_into_the_limit() {
        for limit in [0, 512, 1024, 65_536] {
            let (shares, whole) = (MemoryShares::of(Some(limit)), limit.max(MIN_MEMORY_MIB) << 20);
            let sum = 2 * shares.cache as u64 + shares.decode + (shares.waiting + shares.answers) as u64;
            assert!(sum <= whole / 16 * 13 && sum > whole / 16 * 13 - 8, "{limit}");
            assert!(shares.pixels() * MAX_DECODE_BYTES_PER_PIXEL <= shares.decode);
        }
        assert!(
            MemoryShares::of(Some(1024)).pixels() > 33_000_000,
            "most cameras' pictures fit"
        );
    }
}
