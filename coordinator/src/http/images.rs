//! The routes of images: put, get, thumbnail, delete.

use std::collections::BTreeMap;

use axum::http::header;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use omma_client::attributes::strings;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_ATTRIBUTES, MAX_IDS, MAX_PUT_IMAGES};
use omma_proto::v1 as pb;
use omma_proto::v1::new_image::Content;
use serde::Deserialize;
use serde_json::{Value, json};

use super::attributes::{self, Attribute};
use super::bounded;
use super::call::Call;
use super::conditions;
use super::failure::RestError;
use super::form::Form;
use super::request::RestRequest;
use super::response::{Answer, cached_response, json_response, write_response};
use super::routes::COMMON_PARAMETERS;
use crate::json::hex;

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct NewImage {
    id: String,
    picture: Option<String>,
    embedding: Option<Vec<f32>>,
    #[serde(deserialize_with = "bounded::map::<_, _, MAX_ATTRIBUTES>")]
    attributes: BTreeMap<String, Attribute>,
    reencode: bool,
    if_match: Option<String>,
    if_absent: bool,
}

/// Decodes a picture from base64; `path` is its field.
pub(super) fn decoded(picture: &str, path: &str) -> Result<Bytes, ApiError> {
    let bytes = BASE64.decode(picture).map_err(|e| ApiError::field(path, format!("is not valid base64: {e}")))?;
    Ok(bytes.into())
}

impl NewImage {
    /// `path` is the image's field, followed by a dot.
    pub(super) fn message(self, path: &str) -> Result<pb::NewImage, ApiError> {
        let content = match (self.picture, self.embedding) {
            (Some(picture), None) => Some(Content::Picture(decoded(&picture, &format!("{path}picture"))?)),
            (None, Some(values)) => Some(Content::Embedding(pb::Embedding { values })),
            (None, None) => None,
            _ => return Err(ApiError::field(format!("{path}embedding"), "cannot be combined with a picture")),
        };
        let attributes = self.attributes.into_iter().map(|(name, Attribute(value))| (name, value)).collect();
        let Self { id, reencode, if_match, if_absent, .. } = self;
        let if_match = if_match.map(|etag| conditions::etag(&format!("{path}if_match"), &etag)).transpose()?;
        Ok(pb::NewImage { id, content, attributes, reencode, if_match: if_match.unwrap_or_default(), if_absent })
    }
}

fn picture(id: &str, data: Bytes) -> pb::NewImage {
    pb::NewImage { id: id.to_owned(), content: Some(Content::Picture(data)), ..Default::default() }
}

#[derive(Debug, Deserialize)]
struct Attributes(#[serde(deserialize_with = "bounded::map::<_, _, MAX_ATTRIBUTES>")] BTreeMap<String, Attribute>);

/// Adds attributes that the image does not have yet. A name that is given several times has a list of texts. An object
/// that is called `attributes` has several of them, as in JSON.
fn add_attributes<'a>(
    image: &mut pb::NewImage,
    texts: impl IntoIterator<Item = &'a (String, String)>,
) -> Result<(), ApiError> {
    let mut given = BTreeMap::<&str, Vec<&str>>::new();
    for (name, text) in texts {
        if ["if_match", "if_absent", "reencode"].contains(&name.as_str()) {
            let advice = "would be an attribute here: send it in JSON, or use the headers If-Match and If-None-Match";
            return Err(ApiError::field(name, advice));
        }
        if name != "attributes" || !text.trim_start().starts_with('{') {
            given.entry(name).or_default().push(text);
            continue;
        }
        let Attributes(several) = serde_json::from_str(text)
            .map_err(|e| ApiError::field(name, format!("is not valid JSON for attributes: {e}")))?;
        for (name, Attribute(value)) in several {
            image.attributes.entry(name).or_insert(value);
        }
    }
    for (name, texts) in given {
        let value = match texts.as_slice() {
            [text] => attributes::from_text(text),
            several => strings(several.iter().copied()),
        };
        image.attributes.entry(name.to_owned()).or_insert(value);
    }
    Ok(())
}

/// The image of a request, whose body is a picture, JSON, or a form with a picture. The query string and the other
/// fields of the form are attributes.
fn one(rest_request: &RestRequest) -> Result<pb::NewImage, ApiError> {
    let mut image = match &rest_request.form {
        Some(form) => picture("", form.only_picture()?),
        None if rest_request.is_json() => rest_request.json::<NewImage>()?.message("")?,
        None => picture("", rest_request.body.clone()),
    };
    if !image.id.is_empty() && image.id != rest_request.id() {
        return Err(ApiError::field("id", "differs from the id in the path: leave it out"));
    }
    image.id = rest_request.id();
    conditions::add_to(&mut image, &rest_request.headers)?;
    let is_attribute = |(name, _): &&(String, String)| !COMMON_PARAMETERS.contains(&name.as_str());
    add_attributes(&mut image, rest_request.query.iter().filter(is_attribute))?;
    add_attributes(&mut image, rest_request.form.iter().flat_map(|form| &form.texts))?;
    Ok(image)
}

/// The images of a form: each file is one, with its name as the id. The other fields are attributes of all.
fn of_form(form: &Form) -> Result<Vec<pb::NewImage>, ApiError> {
    let images = form.files.iter().map(|file| {
        let mut image = picture(&file.name, file.data.clone());
        add_attributes(&mut image, &form.texts)?;
        Ok(image)
    });
    images.collect()
}

/// `{"id", "effect"}`.
fn effect(result: &pb::PutResult) -> Value {
    let effect = result.effect().as_str_name().trim_start_matches("PUT_EFFECT_").to_lowercase();
    json!({ "id": result.id, "effect": effect })
}

fn error(result: &pb::PutResult) -> Option<RestError> {
    result.error.as_ref().filter(|error| error.code != 0).map(RestError::from)
}

/// `{"id", "effect"}` or `{"id", "error"}`. The prefix `within` is removed from the names of fields.
pub(super) fn result(result: &pb::PutResult, within: &str) -> Value {
    match error(result) {
        Some(failure) => json!({ "id": result.id, "error": failure.to_json(within) }),
        None => effect(result),
    }
}

pub(super) async fn put(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let images = vec![one(rest_request)?];
        Ok(pb::PutImagesRequest {
            collection: rest_request.collection(),
            images,
            request_id: rest_request.request_id(),
        })
    };
    const ONLY: &str = "images[0].";
    let answer: pb::PutImagesResponse = match call.call_rpc(make).await {
        Err(failure) => return Ok(failure.answer(ONLY)),
        Ok(answer) => answer,
    };
    let result = answer.results.first().ok_or_else(|| ApiError::new(Reason::Internal, "the image has no result"))?;
    match error(result) {
        Some(failure) => Ok(failure.answer(ONLY)),
        None => Ok(write_response(&effect(result), answer.session_token.as_ref())),
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct NewImages {
    #[serde(deserialize_with = "bounded::list::<_, _, MAX_PUT_IMAGES>")]
    images: Vec<NewImage>,
}

pub(super) async fn put_many(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let images = match &rest_request.form {
            Some(form) => of_form(form)?,
            None => {
                let NewImages { images } = rest_request.json()?;
                let images = images.into_iter().enumerate();
                images.map(|(i, image)| image.message(&format!("images[{i}]."))).collect::<Result<_, _>>()?
            }
        };
        Ok(pb::PutImagesRequest {
            collection: rest_request.collection(),
            images,
            request_id: rest_request.request_id(),
        })
    };
    let answer: pb::PutImagesResponse = call.call_rpc(make).await?;
    let results: Vec<_> = answer.results.iter().map(|one| result(one, "")).collect();
    Ok(write_response(&json!({ "results": results }), answer.session_token.as_ref()))
}

pub(super) fn image(image: &pb::Image) -> Value {
    let attributes = attributes::to_json(&image.attributes);
    let mut value = json!({ "id": image.id, "attributes": attributes, "content_digest": hex(&image.content_digest) });
    value["etag"] = json!(image.etag);
    if let Some(embedding) = &image.embedding {
        value["embedding"] = json!(embedding.values);
    }
    if !image.thumbnail.is_empty() {
        value["thumbnail"] = json!(BASE64.encode(&image.thumbnail));
    }
    if let Some(time) = &image.create_time {
        value["create_time"] = json!(time.to_string());
    }
    value
}

fn wanted(rest_request: &RestRequest) -> Result<pb::GetImageRequest, ApiError> {
    Ok(pb::GetImageRequest {
        collection: rest_request.collection(),
        id: rest_request.id(),
        include_embedding: rest_request.parsed("embedding")?.unwrap_or(false),
        consistency: rest_request.consistency()?,
        session_tokens: rest_request.session_tokens()?,
        ..Default::default()
    })
}

pub(super) async fn get(call: Call) -> Answer {
    let answer: pb::GetImageResponse = call.call_rpc(wanted).await?;
    Ok(json_response(&image(&answer.image.unwrap_or_default())))
}

pub(super) async fn thumbnail(call: Call) -> Answer {
    let known = call.rest_request.headers.get(header::IF_NONE_MATCH).cloned();
    let make =
        |rest_request: &RestRequest| Ok(pb::GetImageRequest { include_thumbnail: true, ..wanted(rest_request)? });
    let answer: pb::GetImageResponse = call.call_rpc(make).await?;
    let image = answer.image.unwrap_or_default();
    if image.thumbnail.is_empty() {
        return Err(ApiError::new(Reason::ImageNotFound, "the image has no thumbnail").into());
    }
    Ok(cached_response(Bytes::from(image.thumbnail), "image/jpeg", known.as_ref()))
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Ids {
    #[serde(deserialize_with = "bounded::list::<_, _, MAX_IDS>")]
    ids: Vec<String>,
    #[serde(default)]
    embedding: bool,
    #[serde(default)]
    thumbnail: bool,
}

pub(super) async fn get_many(call: Call) -> Answer {
    let make = |rest_request: &RestRequest| {
        let Ids { ids, embedding, thumbnail } = rest_request.json()?;
        Ok(pb::BatchGetImagesRequest {
            collection: rest_request.collection(),
            ids,
            include_embedding: embedding,
            include_thumbnail: thumbnail,
            consistency: rest_request.consistency()?,
            session_tokens: rest_request.session_tokens()?,
        })
    };
    let answer: pb::BatchGetImagesResponse = call.call_rpc(make).await?;
    Ok(json_response(&json!({ "images": answer.images.iter().map(image).collect::<Vec<_>>() })))
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Deleted {
    #[serde(deserialize_with = "bounded::list::<_, _, MAX_IDS>")]
    ids: Vec<String>,
    #[serde(default, deserialize_with = "bounded::map::<_, _, MAX_IDS>")]
    if_match: BTreeMap<String, String>,
}

impl Deleted {
    fn message(self, rest_request: &RestRequest) -> pb::DeleteImagesRequest {
        let (Self { ids, if_match }, request_id) = (self, rest_request.request_id());
        pb::DeleteImagesRequest { collection: rest_request.collection(), ids, if_match, collection_uid: 0, request_id }
    }
}

fn deleted(answer: &pb::DeleteImagesResponse) -> Answer {
    Ok(write_response(&json!({ "deleted_count": answer.deleted_count }), answer.session_token.as_ref()))
}

pub(super) async fn delete(call: Call) -> Answer {
    let is_conditional = call.rest_request.headers.contains_key(header::IF_MATCH);
    let make = |rest_request: &RestRequest| {
        let if_match = conditions::if_match(&rest_request.headers)?.map(|etag| (rest_request.id(), etag));
        Ok(Deleted { ids: vec![rest_request.id()], if_match: if_match.into_iter().collect() }.message(rest_request))
    };
    let answer: pb::DeleteImagesResponse = call.call_rpc(make).await?;
    if is_conditional && answer.deleted_count == 0 {
        return Err(ApiError::new(Reason::ImageChanged, "another client has changed or deleted the image").into());
    }
    deleted(&answer)
}

pub(super) async fn delete_many(call: Call) -> Answer {
    deleted(&call.call_rpc(|rest_request| Ok(rest_request.json::<Deleted>()?.message(rest_request))).await?)
}
