//! Validation, L2 normalization and byte encoding of embeddings.

use bytes::Bytes;

/// Why a vector is not a valid embedding. The message is meant to follow the vector's name, as in "embedding has NaN".
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidVector(pub String);

/// Checks the length and the components of `vector`.
///
/// # Errors
/// Fails if the vector does not have `dimension` components, or contains NaN or infinity.
pub fn check(vector: &[f32], dimension: usize) -> Result<(), InvalidVector> {
    if vector.len() != dimension {
        let actual = vector.len();
        return Err(InvalidVector(format!(
            "has {actual} components; the field's dimension is {dimension}"
        )));
    }

    if let Some(position) = vector.iter().position(|x| !x.is_finite()) {
        return Err(InvalidVector(format!(
            "has {} at position {position}; every component must be finite",
            vector[position]
        )));
    }
    Ok(())
}

/// Scales `vector` to unit L2 norm, in place.
///
/// # Errors
/// Fails if the vector does not pass [`check`], or has a norm of (almost) zero.
pub fn normalize(vector: &mut [f32], dimension: usize) -> Result<(), InvalidVector> {
    check(vector, dimension)?;

    // Computed in f64, so that neither large nor tiny components lose precision.
    let norm = vector.iter().map(|&x| f64::from(x) * f64::from(x)).sum::<f64>().sqrt();
    if norm < f64::from(f32::MIN_POSITIVE) {
        return Err(InvalidVector(format!("has a norm of {norm}, and cannot be normalized")));
    }

    for x in vector.iter_mut() {
        *x = (f64::from(*x) / norm) as f32;
    }
    Ok(())
}

/// Packs a vector as little-endian f32: the format of a packed `repeated float` on the wire, and on disk.
pub fn to_bytes(vector: &[f32]) -> Bytes {
    let mut out = Vec::with_capacity(vector.len() * 4);
    out.extend(vector.iter().flat_map(|x| x.to_le_bytes()));
    Bytes::from(out)
}

/// Decodes a vector that [`to_bytes`] encoded. The values are not validated.
///
/// # Errors
/// Fails if the length is not a multiple of 4.
pub fn from_bytes(bytes: &[u8]) -> Result<Vec<f32>, InvalidVector> {
    let (components, remainder) = bytes.as_chunks::<4>();
    if !remainder.is_empty() {
        return Err(InvalidVector(format!(
            "is {} bytes long, which is not a multiple of 4",
            bytes.len()
        )));
    }
    Ok(components.iter().map(|&b| f32::from_le_bytes(b)).collect())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn normalized_vectors_have_unit_length(mut vector in prop::collection::vec(-1e30f32..1e30, 1..64)) {
            prop_assume!(vector.iter().any(|x| x.abs() > 1e-30));
            let dimension = vector.len();
            normalize(&mut vector, dimension).unwrap();
            let norm: f64 = vector.iter().map(|&x| f64::from(x).powi(2)).sum::<f64>().sqrt();
            prop_assert!((norm - 1.0).abs() < 1e-5);
        }

        #[test]
        fn bytes_round_trip(vector in prop::collection::vec(any::<f32>(), 0..64)) {
            let decoded = from_bytes(&to_bytes(&vector)).unwrap();
            prop_assert!(vector.iter().zip(&decoded).all(|(a, b)| a.to_bits() == b.to_bits()));
        }
    }

    #[test]
    fn invalid_vectors_are_rejected() {
        for (vector, problem) in [
            (&mut [0.0, 0.0][..], "has a norm of 0, and cannot be normalized"),
            (&mut [1.0, f32::NAN][..], "has NaN at position 1"),
            (&mut [f32::INFINITY, 0.0][..], "has inf at position 0"),
            (&mut [1.0][..], "has 1 components; the field's dimension is 2"),
        ] {
            let error = normalize(vector, 2).unwrap_err().to_string();
            assert!(error.starts_with(problem), "{error}");
        }
        assert!(from_bytes(&[0; 5]).is_err());
    }
}
