//! Files that cannot be indexed.

/// A file that is not in the collection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The id that its image would have.
    pub id: String,
    /// Why it failed, in words.
    pub reason: String,
}

/// A picture in a format that Omma cannot decode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unreadable {
    /// The id that its image would have.
    pub id: String,
    /// Name of the format.
    pub format: &'static str,
}
