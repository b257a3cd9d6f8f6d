//! Deliberate faults, to show that the tests detect them. Only builds with the feature `broken` contain them; no other
//! feature and no release includes it. The environment variable `OMMA_BROKEN` chooses the fault.

/// Whether this process has the fault `name`.
fn is_on(name: &str) -> bool {
    cfg!(feature = "broken") && std::env::var_os("OMMA_BROKEN").is_some_and(|chosen| chosen == name)
}

/// `stale-reads`: a replica serves what it has applied, without checking that it is fresh.
pub(crate) fn serves_stale_reads() -> bool {
    is_on("stale-reads")
}

/// `no-fsync`: the Raft log acknowledges entries before they are on disk.
pub(crate) fn skips_fsync() -> bool {
    is_on("no-fsync")
}

/// `forgotten-answers`: the node forgets the answers to some requests, so a retry takes effect again.
pub(crate) fn forgets_answer(request_id: &str) -> bool {
    is_on("forgotten-answers") && request_id.bytes().fold(0u8, u8::wrapping_add).is_multiple_of(4)
}

/// `stale-vectors`: a job's embedding of a picture that is gone by now is stored in the next image.
pub(crate) fn stores_stale_vectors() -> bool {
    is_on("stale-vectors")
}

#[cfg(all(test, not(feature = "broken")))]
mod tests {
    #[test]
    fn nothing_is_broken_without_the_feature() {
        assert!(!super::serves_stale_reads() && !super::skips_fsync() && !super::forgets_answer(""));
        assert!(!super::stores_stale_vectors());
    }
}
