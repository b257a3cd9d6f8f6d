//! Named vectors that are derived from others.

use omma_proto::v1::NamedVector;

/// The one among `vectors` that `vector` is a projection of.
pub fn source_of<'a>(vector: &NamedVector, vectors: &'a [NamedVector]) -> Option<&'a NamedVector> {
    let source = &vector.projection.as_ref()?.source;
    vectors.iter().find(|other| other.name == *source)
}

/// Whether callers supply the vector's embeddings.
pub fn is_supplied(vector: &NamedVector) -> bool {
    vector.model.is_empty() && vector.projection.is_none()
}
