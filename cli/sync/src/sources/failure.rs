//! Files that cannot be indexed.

/// A file that could not be indexed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// The ID that its image would have.
    pub id: String,
    /// The error message.
    pub reason: String,
}

/// An image in a format that Omma cannot decode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnsupportedFile {
    /// The ID that its image would have.
    pub id: String,
    /// The name of the format.
    pub format: &'static str,
}
