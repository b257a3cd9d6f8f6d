//! The result of `omma backup` and `omma restore`.

/// The result of a backup or restore, in both output formats.
pub(super) struct Summary {
    pub(super) json: serde_json::Value,
    pub(super) text: String,
}
