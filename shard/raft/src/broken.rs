//! Deliberate faults, which verify that the tests can detect bugs. The faults exist only in builds with the Cargo
//! feature `broken`, which releases never enable. The environment variable `OMMA_BROKEN` selects the fault.

/// Returns whether the fault `name` is enabled in this process.
fn is_enabled(name: &str) -> bool {
    cfg!(feature = "broken") && std::env::var_os("OMMA_BROKEN").is_some_and(|fault| fault == name)
}

/// `stale-reads`: a replica serves reads without checking that it is up to date.
pub(crate) fn serves_stale_reads() -> bool {
    is_enabled("stale-reads")
}

/// `no-fsync`: the Raft log acknowledges entries before they are on disk.
pub(crate) fn skips_fsync() -> bool {
    is_enabled("no-fsync")
}

/// `forgotten-outcomes`: the node forgets the outcomes of some requests, so that their retries take effect again.
pub fn forgets_outcome(request_id: &str) -> bool {
    // The sum of the ID's bytes selects a quarter of the requests.
    is_enabled("forgotten-outcomes") && request_id.bytes().fold(0u8, u8::wrapping_add).is_multiple_of(4)
}

/// `stale-vectors`: if an image is deleted or replaced while a background job computes its embedding, the embedding is
/// wrongly stored in the next image instead of being discarded.
pub fn stores_stale_vectors() -> bool {
    is_enabled("stale-vectors")
}

#[cfg(all(test, not(feature = "broken")))]
mod tests {
    #[test]
    fn nothing_is_broken_without_the_feature() {
        assert!(!super::serves_stale_reads() && !super::skips_fsync() && !super::forgets_outcome(""));
        assert!(!super::stores_stale_vectors());
    }
}
