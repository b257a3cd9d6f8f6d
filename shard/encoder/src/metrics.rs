//! Metrics of the encoder.

omma_server::metrics! {
    /// Images by outcome.
    IMAGES: Counters = Counters::with_label(
        "omma_encoder_images_total",
        "Images processed by the encoder, by outcome: ok, invalid (or unsupported), late (deadline exceeded), failed.",
        "outcome",
        &["ok", "invalid", "late", "failed"],
    );
    /// Images that were encoded.
    IMAGES_OK: Counter = IMAGES.with(&["ok"]);
    /// Image crops that were sent to remote encoders (other nodes that run inference for this node), by outcome.
    OFFLOADED: Counters = Counters::with_label(
        "omma_encoder_offloaded_total",
        "Images sent to remote encoders, by outcome: done, taken_back (rejected or too slow, so run locally), failed (no response).",
        "outcome",
        &["done", "taken_back", "failed"],
    );
    /// Time for decoding and preprocessing.
    DECODE_SECONDS: Histogram =
        Histogram::new("omma_encoder_decode_seconds", "Time to decode and preprocess an image.", DURATION_BUCKETS);
    /// Time in the queues before decoding and before inference.
    ENCODER_QUEUE_SECONDS: Histogram =
        Histogram::new("omma_encoder_queue_seconds", "Time that an image waits for decoding and inference.", DURATION_BUCKETS);
    /// Time for one run of the model.
    INFERENCE_SECONDS: Histogram =
        Histogram::new("omma_encoder_inference_seconds", "Inference time per batch.", DURATION_BUCKETS);
    /// Images per run.
    BATCH_IMAGES: Histogram =
        Histogram::new("omma_encoder_batch_images", "Images per inference batch.", COUNT_BUCKETS);
}
