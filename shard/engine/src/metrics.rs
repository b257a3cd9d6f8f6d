//! The counters and histograms of indexing and searches.

omma_server::metrics! {
    REPLAYED_IMAGES: Counter = Counter::new(
        "omma_replayed_images_total",
        "Images that no checkpoint covers, queued for indexing after a restart or a snapshot installation.",
    );
    RECEIVED_VECTORS: Counter = Counter::new(
        "omma_index_received_vectors_total",
        "Vectors in the IVF segments that have arrived with snapshots, and did not have to be clustered again.",
    );
    COMPARED_VECTORS: Counter =
        Counter::new("omma_search_compared_vectors_total", "Quantized vectors that approximate searches have scored.");
    RESCORED_IMAGES: Counter =
        Counter::new("omma_search_rescored_images_total", "Stored embeddings that approximate searches have read.");
    CHECKPOINT_SECONDS: Histogram =
        Histogram::new("omma_checkpoint_seconds", "Time to write one index checkpoint.", DURATION_BUCKETS);
    REBUILDS: Counter = Counter::new("omma_index_rebuilds_total", "Merges and rebuilds of vector index segments.");
}

/// Returns how many images this process has queued for indexing because no checkpoint covers them.
pub fn replayed_image_count() -> u64 {
    REPLAYED_IMAGES.get()
}
