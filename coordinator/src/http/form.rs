//! Forms (`multipart/form-data`), as browsers and `curl -F` send them: pictures, and texts that go with them.

use std::convert::Infallible;

use axum::http::{HeaderMap, header};
use bytes::Bytes;
use futures::{FutureExt, stream};
use multer::{Field, Multipart};
use omma_common::error::ApiError;
use omma_common::limits::{MAX_ATTRIBUTES, MAX_UPSERT_IMAGES};

/// Most fields of a form: the images of one request, and their attributes.
const MAX_FIELDS: usize = MAX_UPSERT_IMAGES + MAX_ATTRIBUTES;

/// A file of a form.
#[derive(Debug, Clone)]
pub(super) struct FormFile {
    pub(super) name: String,
    pub(super) data: Bytes,
}

/// The fields of a form.
#[derive(Debug, Clone, Default)]
pub(super) struct Form {
    pub(super) files: Vec<FormFile>,
    /// The other fields, with their names.
    pub(super) texts: Vec<(String, String)>,
}

fn unreadable(problem: impl std::fmt::Display) -> ApiError {
    ApiError::field("body", format!("cannot be read as multipart/form-data: {problem}"))
}

/// What separates the fields, if the headers announce a form.
pub(super) fn boundary(headers: &HeaderMap) -> Result<Option<String>, ApiError> {
    let kind = headers
        .get(header::CONTENT_TYPE)
        .and_then(|kind| kind.to_str().ok())
        .unwrap_or_default();
    match multer::parse_boundary(kind) {
        Ok(boundary) => Ok(Some(boundary)),
        Err(multer::Error::NoBoundary) => Err(unreadable("its content type has no boundary")),
        Err(_) => Ok(None),
    }
}

impl Form {
    pub(super) fn parse(body: Bytes, boundary: String) -> Result<Self, ApiError> {
        // The body is in memory, so nothing waits.
        Self::read(body, boundary)
            .now_or_never()
            .unwrap_or_else(|| Err(unreadable("it is incomplete")))
    }

    async fn read(body: Bytes, boundary: String) -> Result<Self, ApiError> {
        let mut fields = Multipart::new(stream::iter([Ok::<_, Infallible>(body)]), boundary);
        let mut form = Self::default();
        while let Some(field) = fields.next_field().await.map_err(unreadable)? {
            if form.files.len() + form.texts.len() == MAX_FIELDS {
                return Err(unreadable(format!("it has more than {MAX_FIELDS} fields")));
            }
            let name = field.name().unwrap_or_default().to_owned();
            let file = field.file_name().map(str::to_owned);
            let data = whole(field).await.map_err(unreadable)?;
            match file {
                Some(name) => form.files.push(FormFile { name, data }),
                None if name == "picture" => form.files.push(FormFile { name, data }),
                None => {
                    let text =
                        String::from_utf8(data.into()).map_err(|_| ApiError::field(&name, "is not valid UTF-8"))?;
                    form.texts.push((name, text));
                }
            }
        }
        Ok(form)
    }

    /// The picture of a form that must have exactly one.
    pub(super) fn only_picture(&self) -> Result<Bytes, ApiError> {
        match self.files.as_slice() {
            [file] => Ok(file.data.clone()),
            [] => Err(ApiError::field("picture", "is missing: the form has no file")),
            files => Err(ApiError::field(
                "picture",
                format!("must be one file; the form has {}", files.len()),
            )),
        }
    }
}

async fn whole(mut field: Field<'_>) -> multer::Result<Bytes> {
    let mut data = field.chunk().await?.unwrap_or_default();
    // The body is in memory, so the first piece is the whole field.
    while let Some(more) = field.chunk().await? {
        data = [data, more].concat().into();
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(head: &str, data: &str) -> String {
        format!("--x\r\nContent-Disposition: form-data; {head}\r\n\r\n{data}\r\n")
    }

    fn parse(text: String) -> Result<Form, ApiError> {
        Form::parse(text.into(), "x".into())
    }

    #[test]
    fn files_and_texts_are_told_apart() {
        let text = [
            field(r#"name="price""#, "5"),
            field(r#"name="picture"; filename="a/b #1.jpg""#, "\u{1}\r\n--\u{2}"),
            field(r#"name="picture""#, "three"),
        ];
        let form = parse(text.concat() + "--x--\r\n").unwrap();
        assert_eq!(form.texts, [("price".to_owned(), "5".to_owned())]);
        let files: Vec<_> = form
            .files
            .iter()
            .map(|file| (file.name.as_str(), &file.data[..]))
            .collect();
        assert_eq!(files, [("a/b #1.jpg", &b"\x01\r\n--\x02"[..]), ("picture", b"three")]);
        assert!(form.only_picture().unwrap_err().to_string().contains("one file"));
    }

    #[test]
    fn damaged_and_endless_forms_are_refused() {
        assert!(parse(field(r#"name="picture""#, "cut off")).is_err());
        assert!(parse("nothing".to_owned()).is_err());
        let many = field(r#"name="a""#, "").repeat(MAX_FIELDS + 1) + "--x--\r\n";
        assert!(parse(many).unwrap_err().to_string().contains("more than"));
        let headers = |kind: &'static str| HeaderMap::from_iter([(header::CONTENT_TYPE, kind.parse().unwrap())]);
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
