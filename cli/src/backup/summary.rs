//! The result of `omma backup` and `omma restore`.

/// What a finished backup has, for programs and for people.
pub(super) struct Summary {
    pub(super) json: serde_json::Value,
    pub(super) text: String,
}
