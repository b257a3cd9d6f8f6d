//! Validates the model files that clients declare and upload. Both coordinators and shard nodes run these checks.

use omma_common::error::ApiError;
use omma_common::limits::{MAX_MODEL_CHUNK_BYTES, MAX_MODEL_FILE_BYTES, MAX_MODEL_FILES, MAX_MODEL_PATH_BYTES};
use omma_common::models::is_safe_segment;
use omma_proto::v1::{ModelFile, UploadModelFileRequest};

/// The BLAKE3-256 digest of a file.
pub type Digest = [u8; 32];

/// Converts `bytes` to a digest. `field` is the request field to name in the error.
///
/// # Errors
/// Fails unless `bytes` has a length of 32.
pub fn parse_digest(field: &str, bytes: &[u8]) -> Result<Digest, ApiError> {
    let problem = || format!("has {} bytes; a BLAKE3-256 has 32", bytes.len());
    bytes
        .try_into()
        .map_err(|_| ApiError::invalid_field(field, problem()).with_limit("digest bytes", size_of::<Digest>()))
}

/// Validates one chunk of an upload, and returns the digest of its file.
///
/// # Errors
/// Fails if a field exceeds its limit, or the chunk extends past the end of the file.
pub fn check_upload_chunk(chunk: &UploadModelFileRequest) -> Result<Digest, ApiError> {
    let length = chunk.data.len() as u64;
    check_limit("data", length, "model chunk bytes", MAX_MODEL_CHUNK_BYTES as u64)?;
    check_limit("size_bytes", chunk.size_bytes, "model file bytes", MAX_MODEL_FILE_BYTES)?;
    if chunk.offset.saturating_add(length) > chunk.size_bytes {
        return Err(ApiError::invalid_field(
            "offset",
            "plus the length of data exceeds size_bytes",
        ));
    }
    parse_digest("digest", &chunk.digest)
}

/// Validates the file list of a model. On success, all files can be created in an empty folder without escaping it.
///
/// # Errors
/// Fails if there are too many files, a field exceeds its limit, or a path is unsafe or collides with another.
pub fn check_files(files: &[ModelFile]) -> Result<(), ApiError> {
    check_limit("files", files.len() as u64, "model files", MAX_MODEL_FILES as u64)?;
    for (i, file) in files.iter().enumerate() {
        let field = |name: &str| format!("files[{i}].{name}");
        check_limit(
            &field("path"),
            file.path.len() as u64,
            "model path bytes",
            MAX_MODEL_PATH_BYTES as u64,
        )?;
        if !file.path.split('/').all(is_safe_segment) {
            let problem = "must stay within the model's folder: each path segment must start with a letter or \
                           digit, and contain only letters, digits, '-', '_' and '.'";
            return Err(ApiError::invalid_field(field("path"), problem));
        }

        let is_within = |a: &str, b: &str| {
            a.strip_prefix(b)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let collides = |other: &&ModelFile| is_within(&file.path, &other.path) || is_within(&other.path, &file.path);
        if let Some(other) = files[..i].iter().find(collides) {
            return Err(ApiError::invalid_field(
                field("path"),
                format!("collides with the file {}", other.path),
            ));
        }

        check_limit(
            &field("size_bytes"),
            file.size_bytes,
            "model file bytes",
            MAX_MODEL_FILE_BYTES,
        )?;
        parse_digest(&field("digest"), &file.digest)?;
    }
    Ok(())
}

fn check_limit(field: &str, actual: u64, limit_name: &'static str, max: u64) -> Result<(), ApiError> {
    if actual <= max {
        Ok(())
    } else {
        Err(
            ApiError::invalid_field(field, format!("is too large: {actual}; at most {max} are allowed"))
                .with_limit(limit_name, max),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(paths: &[&str]) -> Result<(), ApiError> {
        let file = |path: &&str| ModelFile {
            path: (*path).to_owned(),
            size_bytes: 1,
            digest: vec![0; 32],
        };
        check_files(&paths.iter().map(file).collect::<Vec<_>>())
    }

    #[test]
    fn paths_must_stay_in_the_folder_and_not_collide() {
        assert!(
            check(&[
                "config.json",
                "1_Pooling/config.json",
                "onnx/model.onnx",
                "onnx/model.onnx_data"
            ])
            .is_ok()
        );
        for path in [
            "",
            "/etc/passwd",
            "../a",
            "a/../../b",
            "./a",
            "a/",
            "a//b",
            "a\\b",
            "a\0",
            "C:a",
            &"a".repeat(257),
        ] {
            assert_eq!(
                check(&["b", path]).unwrap_err().fields[0].0,
                "files[1].path",
                "{path:?}"
            );
        }
        for paths in [["a", "a"], ["a", "a/b"], ["a/b/c", "a/b"]] {
            assert!(check(&paths).unwrap_err().message.contains("collides"), "{paths:?}");
        }
    }

    #[test]
    fn a_chunk_must_lie_within_its_file() {
        let chunk = |offset| UploadModelFileRequest {
            digest: vec![7; 32],
            size_bytes: 5,
            offset,
            data: vec![0; 2],
        };
        assert_eq!(check_upload_chunk(&chunk(3)).unwrap(), [7; 32]);
        assert!(check_upload_chunk(&chunk(4)).is_err() && check_upload_chunk(&chunk(u64::MAX)).is_err());
    }
}
