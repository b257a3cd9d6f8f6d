//! Parses `multipart/form-data` bodies, as sent by browsers and `curl -F`.

use std::convert::Infallible;

use axum::http::{HeaderMap, header};
use bytes::Bytes;
use futures::{FutureExt, stream};
use multer::{Field, Multipart};
use omma_common::error::ApiError;
use omma_common::limits::{MAX_ATTRIBUTES, MAX_UPSERT_IMAGES};

/// The name of the form part that holds an image file to store.
pub(super) const UPLOAD_FILE_PART: &str = "content";
/// The name of the form part that holds a query image.
pub(super) const QUERY_FILE_PART: &str = "image";

/// The maximum number of form fields, which allows for a full batch of images and their attributes.
const MAX_FIELDS: usize = MAX_UPSERT_IMAGES + MAX_ATTRIBUTES;

/// An uploaded file.
#[derive(Debug, Clone)]
pub(super) struct FormFile {
    pub(super) name: String,
    pub(super) data: Bytes,
}

/// A parsed multipart form.
#[derive(Debug, Clone, Default)]
pub(super) struct Form {
    pub(super) files: Vec<FormFile>,
    /// The name and value of each field that is not a file.
    pub(super) text_fields: Vec<(String, String)>,
    /// The expected name of the file part, for error messages.
    file_part: &'static str,
}

fn invalid_form(cause: impl std::fmt::Display) -> ApiError {
    ApiError::invalid_field("body", format!("cannot be read as multipart/form-data: {cause}"))
}

/// Returns the multipart boundary, or `None` if the content type is not `multipart/form-data`.
pub(super) fn boundary(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let content_type = headers
        .get(header::CONTENT_TYPE)
        .and_then(|content_type| content_type.to_str().ok())
        .unwrap_or_default();
    match multer::parse_boundary(content_type) {
        Ok(boundary) => Ok(Some(boundary)),
        Err(multer::Error::NoBoundary) => Err(invalid_form("its content type has no boundary")),
        Err(_) => Ok(None),
    }
}

impl Form {
    /// Parses a form. A part is treated as a file if it has a file name, or if it is named `file_part`.
    pub(super) fn parse(body: Bytes, boundary: String, file_part: &'static str) -> Result<Self, ApiError> {
        // The body is already in memory, so the future completes on its first poll.
        Self::read(body, boundary, file_part)
            .now_or_never()
            .unwrap_or_else(|| Err(invalid_form("it is incomplete")))
    }

    async fn read(body: Bytes, boundary: String, file_part: &'static str) -> Result<Self, ApiError> {
        let mut fields = Multipart::new(stream::iter([Ok::<_, Infallible>(body)]), boundary);
        let mut form = Self {
            file_part,
            ..Self::default()
        };
        while let Some(field) = fields.next_field().await.map_err(invalid_form)? {
            if form.files.len() + form.text_fields.len() == MAX_FIELDS {
                return Err(invalid_form(format!("it has more than {MAX_FIELDS} fields")));
            }

            let name = field.name().unwrap_or_default().to_owned();
            let file_name = field.file_name().map(str::to_owned);
            let data = read_field(field).await.map_err(invalid_form)?;
            match file_name {
                Some(name) => form.files.push(FormFile { name, data }),
                None if name == file_part => form.files.push(FormFile { name, data }),
                None => {
                    let text = String::from_utf8(data.into())
                        .map_err(|_| ApiError::invalid_field(&name, "is not valid UTF-8"))?;
                    form.text_fields.push((name, text));
                }
            }
        }
        Ok(form)
    }

    /// Returns the content of the form's file. Fails unless there is exactly one.
    pub(super) fn single_file(&self) -> Result<Bytes, ApiError> {
        match self.files.as_slice() {
            [file] => Ok(file.data.clone()),
            [] => Err(ApiError::invalid_field(
                self.file_part,
                "is missing: the form has no file",
            )),
            files => Err(ApiError::invalid_field(
                self.file_part,
                format!("must be one file; the form has {}", files.len()),
            )),
        }
    }
}

async fn read_field(mut field: Field<'_>) -> multer::Result<Bytes> {
    let mut data = field.chunk().await?.unwrap_or_default();
    // The body is already in memory, so the first chunk is normally the entire field.
    while let Some(chunk) = field.chunk().await? {
        data = [data, chunk].concat().into();
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(disposition: &str, data: &str) -> String {
        format!("--x\r\nContent-Disposition: form-data; {disposition}\r\n\r\n{data}\r\n")
    }

    fn parse(text: String) -> Result<Form, ApiError> {
        Form::parse(text.into(), "x".into(), QUERY_FILE_PART)
    }

    #[test]
    fn separates_files_from_text_fields() {
        let text = [
            field(r#"name="price""#, "5"),
            field(r#"name="image"; filename="a/b #1.jpg""#, "\u{1}\r\n--\u{2}"),
            field(r#"name="image""#, "three"),
        ];
        let form = parse(text.concat() + "--x--\r\n").unwrap();
        assert_eq!(form.text_fields, [("price".to_owned(), "5".to_owned())]);
        let files: Vec<_> = form
            .files
            .iter()
            .map(|file| (file.name.as_str(), &file.data[..]))
            .collect();
        assert_eq!(files, [("a/b #1.jpg", &b"\x01\r\n--\x02"[..]), ("image", b"three")]);
        assert!(form.single_file().unwrap_err().to_string().contains("one file"));
    }

    #[test]
    fn rejects_malformed_and_oversized_forms() {
        assert!(parse(field(r#"name="image""#, "cut off")).is_err());
        assert!(parse("nothing".to_owned()).is_err());
        let oversized = field(r#"name="a""#, "").repeat(MAX_FIELDS + 1) + "--x--\r\n";
        assert!(parse(oversized).unwrap_err().to_string().contains("more than"));
        let headers =
            |content_type: &'static str| HeaderMap::from_iter([(header::CONTENT_TYPE, content_type.parse().unwrap())]);
        assert_eq!(
            boundary(&headers("multipart/form-data; boundary=x"))
                .unwrap()
                .as_deref(),
            Some("x")
        );
        assert_eq!(boundary(&headers("image/jpeg")).unwrap(), None);
        assert!(boundary(&headers("multipart/form-data")).is_err());
    }
}
