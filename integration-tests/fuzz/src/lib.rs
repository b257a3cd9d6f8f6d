//! Helpers for the fuzz targets.

#![forbid(unsafe_code)]

use std::sync::LazyLock;

use omma_raft::store::Store;

/// Calls `work` with a store that all runs in this process share. The store is created in `TMPDIR`, which the script
/// that starts the fuzzer must clean up.
pub fn with_store(work: impl FnOnce(&Store)) {
    static STORE: LazyLock<Store> = LazyLock::new(|| {
        let folder = std::env::temp_dir().join(format!("omma-fuzz-{}", std::process::id()));
        Store::open(&folder, 16 << 20).unwrap_or_else(|e| panic!("{e}"))
    });
    work(&STORE);
}

/// Ignores panics in third-party decoders, which Omma catches and reports as an invalid image. Any panic in Omma's own
/// code remains a finding, even if it is caught. Call this after libFuzzer has installed its panic hook, which aborts
/// the process.
pub fn ignore_decoder_panics() {
    let fuzzer_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        // Third-party crates are compiled from Cargo's registry directory.
        if panic
            .location()
            .is_none_or(|location| !location.file().contains("/registry/src/"))
        {
            fuzzer_hook(panic);
        }
    }));
}
