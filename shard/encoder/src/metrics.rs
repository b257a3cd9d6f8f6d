//! Metrics of the encoder.

omma_common::metrics! {
    /// Pictures by outcome.
    PICTURES: Counters = Counters::of(
        "omma_encoder_images_total",
        "Pictures that left the encoder: ok, picture (invalid or unsupported), late, failed.",
        "outcome",
        &["ok", "picture", "late", "failed"],
    );
    /// Pictures that were encoded.
    PICTURES_OK: Counter = PICTURES.with(&["ok"]);
    /// Views that other nodes were asked to run.
    LENT: Counters = Counters::of(
        "omma_encoder_offloaded_total",
        "Decoded pictures that went to another node's model: done, taken_back (refused, or time was short), failed (no answer).",
        "outcome",
        &["done", "taken_back", "failed"],
    );
    /// Time for decoding and preprocessing.
    DECODE_SECONDS: Histogram =
        Histogram::new("omma_encoder_decode_seconds", "Decoding and preprocessing of a picture.", SECONDS);
    /// Time in the queues before decoding and before inference.
    ENCODER_QUEUE_SECONDS: Histogram =
        Histogram::new("omma_encoder_queue_seconds", "A picture's waits before decoding and before inference.", SECONDS);
    /// Time for one run of the model.
    INFERENCE_SECONDS: Histogram =
        Histogram::new("omma_encoder_inference_seconds", "One run of the model, over a whole batch.", SECONDS);
    /// Pictures per run.
    BATCH_IMAGES: Histogram =
        Histogram::new("omma_encoder_batch_images", "Pictures of one run of the model.", COUNTS);
}
