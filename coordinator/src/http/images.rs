//! The routes of images that are no plain RPCs: they take files, headers or an order.

use std::collections::BTreeMap;

use axum::http::header;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use omma_common::error::{ApiError, Reason};
use omma_common::limits::{MAX_ATTRIBUTE_BYTES, MAX_BOXES, MAX_FIELDS, MAX_LIST_STRINGS, MAX_UPSERT_IMAGES};
use omma_common::words::is_one_error;
use omma_proto::attributes::{parse_timestamp, string, strings, timestamp};
use omma_proto::v1::attribute_value::Kind;
use omma_proto::v1::new_image::Data;
use omma_proto::{json, v1 as pb};
use prost::Message;
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use super::boxes::JsonBox;
use super::call::Call;
use super::conditions;
use super::endpoint::{BodyKind, Endpoint};
use super::failure::RestError;
use super::form::{Form, FormFile};
use super::request::{COMMON_PARAMETERS, RestRequest, repeated};
use super::response::{Answer, cached_response, json_response};

/// An image to store: a picture, or embeddings that were computed elsewhere.
#[derive(Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub(super) struct NewImage {
    /// 1 to 256 bytes without control characters. Not needed if the path has it.
    id: String,
    #[schemars(with = "Option<json::Base64>")]
    picture: Option<String>,
    /// For the field that the collection was created with.
    embedding: Option<Vec<f32>>,
    /// By the names of their fields. Beside a picture, they can only be for supplied fields.
    #[serde(deserialize_with = "json::map")]
    embeddings: BTreeMap<String, Vec<f32>>,
    /// Changes only these supplied fields of the stored image, by their names.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_FIELDS>")]
    update_mask: Vec<String>,
    /// Lets embeddings replace an image that was stored as a picture, which loses its thumbnail.
    drop_content: bool,
    /// Renames an image: the `rename_token` that it had under its old id.
    #[schemars(with = "json::Base64")]
    rename_token: String,
    /// They replace all previous ones.
    #[serde(deserialize_with = "json::attributes")]
    attributes: BTreeMap<String, pb::AttributeValue>,
    /// What the sender knows of the picture's file, such as `folder`. These win over what the server reads.
    #[serde(deserialize_with = "json::attributes")]
    file_attributes: BTreeMap<String, pb::AttributeValue>,
    /// Encodes the picture even if the same one is stored under this id.
    reencode: bool,
    /// Stores the image only if the stored one has this etag.
    if_match: Option<String>,
    /// Stores the image only if there is none with this id.
    if_absent: bool,
    /// Answers with the copies of the picture that are stored already. Also a parameter beside a picture or a form.
    find_duplicates: bool,
    /// Up to 16 things in the picture, which are its regions in place of a grid.
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_BOXES>")]
    boxes: Vec<JsonBox>,
}

/// Decodes a picture or other bytes from base64; `path` is its field.
pub(super) fn decoded(picture: &str, path: &str) -> Result<Bytes, ApiError> {
    let bytes = BASE64
        .decode(picture)
        .map_err(|e| ApiError::field(path, format!("is not valid base64: {e}")))?;
    Ok(bytes.into())
}

impl NewImage {
    /// `path` is the image's field, followed by a dot.
    pub(super) fn message(self, path: &str) -> Result<pb::NewImage, ApiError> {
        let content = match (self.picture, self.embedding) {
            (Some(picture), None) => Some(Data::Content(decoded(&picture, &format!("{path}picture"))?)),
            (None, Some(values)) => Some(Data::Embedding(pb::Embedding { values })),
            (None, None) => None,
            _ => {
                return Err(ApiError::field(
                    format!("{path}embedding"),
                    "cannot be combined with a picture",
                ));
            }
        };
        let Self {
            id,
            attributes,
            file_attributes,
            reencode,
            if_match,
            if_absent,
            update_mask,
            find_duplicates,
            ..
        } = self;
        let if_match = if_match
            .map(|etag| conditions::etag(&format!("{path}if_match"), &etag))
            .transpose()?;
        let if_match = if_match.unwrap_or_default();
        let embeddings = named(self.embeddings);
        Ok(pb::NewImage {
            id,
            data: content,
            attributes,
            file_attributes,
            reencode,
            if_match,
            if_absent,
            embeddings,
            update_mask,
            find_duplicates,
            drop_content: self.drop_content,
            rename_token: decoded(&self.rename_token, &format!("{path}rename_token"))?.into(),
            boxes: self.boxes.into_iter().map(|given| given.0).collect(),
        })
    }
}

fn named(embeddings: BTreeMap<String, Vec<f32>>) -> BTreeMap<String, pb::Embedding> {
    embeddings
        .into_iter()
        .map(|(name, values)| (name, pb::Embedding { values }))
        .collect()
}

fn picture(id: &str, data: Bytes) -> pb::NewImage {
    pb::NewImage {
        id: id.to_owned(),
        data: Some(Data::Content(data)),
        ..Default::default()
    }
}

#[derive(Debug, Deserialize)]
struct Attributes(#[serde(deserialize_with = "json::attributes")] BTreeMap<String, pb::AttributeValue>);

#[derive(Debug, Deserialize)]
struct Embeddings(#[serde(deserialize_with = "json::map")] BTreeMap<String, Vec<f32>>);

/// An attribute from a query string: JSON or a time if it can be read so, otherwise a text.
fn attribute(text: &str) -> pb::AttributeValue {
    serde_json::from_str(text).unwrap_or_else(|_| parse_timestamp(text).map_or_else(|| string(text), timestamp))
}

/// Options of writes, which a caller may expect to work in a query string or a form.
const WRITE_OPTIONS: [&str; 15] = [
    "attributes",
    "boxes",
    "rename_token",
    "condition",
    "drop_content",
    "embeddings",
    "file_attributes",
    "find_duplicates",
    "if_absent",
    "if_match",
    "if_none_match",
    "reencode",
    "remove_others",
    "request_id",
    "update_mask",
];

/// Rejects a parameter that would be stored as an attribute although its name is that of an option, or nearly so.
fn check_not_an_option(name: &str) -> Result<(), ApiError> {
    /// Shorter names are one typo away from ordinary words.
    const MIN_LENGTH_FOR_TYPOS: usize = 7;
    let normalize = |name: &str| name.to_lowercase().replace(['_', '-'], "");

    let given = normalize(name);
    let option = WRITE_OPTIONS.into_iter().find(|option| {
        let option = normalize(option);
        option == given || (option.len() >= MIN_LENGTH_FOR_TYPOS && is_one_error(&option, &given))
    });
    let Some(option) = option else { return Ok(()) };

    let advice = match option {
        "condition" => "only PATCH takes a condition; make a put conditional with the header If-Match",
        "remove_others" => "a put replaces all attributes anyway",
        "if_match" | "if_absent" | "if_none_match" => "use the header If-Match or If-None-Match",
        "request_id" => "use the header Idempotency-Key",
        "attributes" | "embeddings" => "spell it exactly so, and send a JSON object",
        "find_duplicates" => "spell it exactly so",
        _ => "send it in a JSON body",
    };
    let problem = format!(
        "would be stored as an attribute. If you mean the option {option}: {advice}. If you mean an attribute, send it as \
         attributes={{{name:?}: …}}"
    );
    Err(ApiError::field(name, problem))
}

/// Adds attributes that the image does not have yet. A name that is given several times has a list of texts. An object
/// that is called `attributes` has several of them, and one that is called `embeddings` is none, as in JSON.
fn add_attributes<'a>(
    image: &mut pb::NewImage,
    texts: impl IntoIterator<Item = &'a (String, String)>,
) -> Result<(), ApiError> {
    let mut given = BTreeMap::<&str, Vec<&str>>::new();
    for (name, text) in texts {
        let unreadable = |e| ApiError::field(name, format!("is not valid JSON for {name}: {e}"));
        match (name.as_str(), text.trim_start().starts_with('{')) {
            ("find_duplicates", _) => {
                image.find_duplicates = text
                    .parse()
                    .map_err(|_| ApiError::field(name, "must be true or false"))?;
            }
            ("attributes", true) => {
                let Attributes(several) = serde_json::from_str(text).map_err(unreadable)?;
                for (name, value) in several {
                    image.attributes.entry(name).or_insert(value);
                }
            }
            ("embeddings", true) if !image.embeddings.is_empty() => return Err(repeated(name)),
            ("embeddings", true) => {
                image.embeddings = named(serde_json::from_str::<Embeddings>(text).map_err(unreadable)?.0);
            }
            _ => {
                check_not_an_option(name)?;
                given.entry(name).or_default().push(text);
            }
        }
    }
    for (name, texts) in given {
        let value = match texts.as_slice() {
            [text] => attribute(text),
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
    let mut common = pb::NewImage::default();
    add_attributes(&mut common, &form.texts)?;
    if !common.embeddings.is_empty() {
        return Err(ApiError::field(
            "embeddings",
            "belong to one image: PUT it by its id, or send JSON",
        ));
    }
    // Each file gets a copy, long before the API checks the limits.
    let strings = common.attributes.values().map(|value| match &value.kind {
        Some(Kind::StringListValue(list)) => list.values.len(),
        _ => 0,
    });
    if common.encoded_len() > 2 * MAX_ATTRIBUTE_BYTES || strings.sum::<usize>() > MAX_LIST_STRINGS {
        let limits = format!("{MAX_ATTRIBUTE_BYTES} bytes, and {MAX_LIST_STRINGS} strings in lists");
        return Err(ApiError::field(
            "attributes",
            format!("are too large: an image may have {limits}"),
        ));
    }
    let image = |file: &FormFile| pb::NewImage {
        attributes: common.attributes.clone(),
        find_duplicates: common.find_duplicates,
        ..picture(&file.name, file.data.clone())
    };
    Ok(form.files.iter().map(image).collect())
}

#[derive(Serialize, JsonSchema)]
pub(super) struct UpsertImageResponse {
    #[serde(flatten)]
    result: pb::WriteResult,
    session_token: Option<pb::SessionToken>,
}

pub(crate) fn put() -> Endpoint {
    let endpoint = Endpoint::new::<UpsertImageResponse>("UpsertImage", |call| Box::pin(serve_put(call)))
        .described("Stores one image, or replaces the one with its id.");
    Endpoint {
        takes_attributes: true,
        body: BodyKind::Picture(SchemaGenerator::subschema_for::<NewImage>),
        ..endpoint
    }
}

async fn serve_put(call: Call) -> Answer {
    let make = |request: &RestRequest| {
        Ok(pb::UpsertImagesRequest {
            images: vec![one(request)?],
            ..request.parameters()?
        })
    };
    let answer = call.call_rpc(make).await;
    answer_of_one(
        answer.map(|all: pb::UpsertImagesResponse| (all.results, all.session_token)),
        "images[0].",
    )
}

/// Answers a write of one image, whose error becomes that of the request. `path` is the image's in the RPC.
pub(super) fn answer_of_one(
    answer: Result<(Vec<pb::WriteResult>, Option<pb::SessionToken>), RestError>,
    path: &str,
) -> Answer {
    let stored = answer.and_then(|(mut results, session_token)| {
        let result = results
            .pop()
            .ok_or_else(|| ApiError::new(Reason::Internal, "the image has no result"))?;
        match result.error {
            Some(error) => Err(RestError::from(error)),
            None => Ok(UpsertImageResponse { result, session_token }),
        }
    });
    Ok(stored.map_or_else(|failure| failure.answer(path), |stored| json_response(&stored)))
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewImages {
    #[serde(deserialize_with = "json::list_of::<_, _, MAX_UPSERT_IMAGES>")]
    images: Vec<NewImage>,
}

pub(crate) fn put_many() -> Endpoint {
    let endpoint = Endpoint::new::<pb::UpsertImagesResponse>("", |call| Box::pin(serve_put_many(call)));
    Endpoint {
        body: BodyKind::Pictures(SchemaGenerator::subschema_for::<NewImages>),
        ..endpoint
    }
}

async fn serve_put_many(call: Call) -> Answer {
    let make = |request: &RestRequest| {
        let images = match &request.form {
            Some(form) => of_form(form)?,
            None => {
                let images = request.json::<NewImages>()?.images.into_iter().enumerate();
                images
                    .map(|(i, image)| image.message(&format!("images[{i}].")))
                    .collect::<Result<_, _>>()?
            }
        };
        Ok(pb::UpsertImagesRequest {
            images,
            ..request.parameters()?
        })
    };
    call.answer_json::<_, pb::UpsertImagesResponse>(make).await
}

pub(crate) fn thumbnail() -> Endpoint {
    Endpoint {
        answer: None,
        ..Endpoint::new::<()>("GetThumbnail", |call| Box::pin(serve_thumbnail(call)))
    }
    .described("Returns the thumbnail of an image, as a JPEG.")
}

async fn serve_thumbnail(call: Call) -> Answer {
    let known = call.rest_request.headers.get(header::IF_NONE_MATCH).cloned();
    let make = |request: &RestRequest| {
        Ok(pb::GetImageRequest {
            include_thumbnail: true,
            ..request.parameters()?
        })
    };
    let image = call
        .call_rpc::<_, pb::GetImageResponse>(make)
        .await?
        .image
        .unwrap_or_default();
    if image.thumbnail.is_empty() {
        return Err(ApiError::new(Reason::ImageNotFound, "the image has no thumbnail").into());
    }
    Ok(cached_response(
        Bytes::from(image.thumbnail),
        "image/jpeg",
        known.as_ref(),
    ))
}

pub(crate) fn delete() -> Endpoint {
    Endpoint::new::<pb::DeleteImagesResponse>("DeleteImage", |call| Box::pin(serve_delete(call)))
        .described("Deletes one image.")
}

async fn serve_delete(call: Call) -> Answer {
    let is_conditional = call.rest_request.headers.contains_key(header::IF_MATCH);
    let make = |request: &RestRequest| {
        let if_match = conditions::if_match(&request.headers)?
            .map(|etag| (request.id(), etag))
            .into_iter()
            .collect();
        Ok(pb::DeleteImagesRequest {
            ids: vec![request.id()],
            if_match,
            ..request.parameters()?
        })
    };
    let answer: pb::DeleteImagesResponse = call.call_rpc(make).await?;
    if is_conditional && answer.deleted_count == 0 {
        return Err(ApiError::new(Reason::ImageChanged, "another client has changed or deleted the image").into());
    }
    Ok(json_response(&answer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_is_a_text_unless_it_is_json_or_a_time() {
        for text in ["red", "007", "null", "", "1 2"] {
            assert_eq!(attribute(text), string(text));
        }
        assert_eq!(
            [attribute("\"5\""), attribute("[\"a\"]")],
            [string("5"), strings(["a"])]
        );
    }

    fn attribute_names(name: &str, text: &str) -> Result<Vec<String>, ApiError> {
        let mut image = pb::NewImage::default();
        add_attributes(&mut image, &[(name.to_owned(), text.to_owned())])?;
        Ok(image.attributes.into_keys().collect())
    }

    #[test]
    fn no_spelling_of_an_option_is_stored_as_an_attribute() {
        // Taken from the schema, so that a new option cannot be forgotten.
        let schema = serde_json::to_value(schemars::schema_for!(NewImage)).unwrap();
        let fields = schema["properties"].as_object().unwrap().keys().map(String::as_str);
        let options = fields
            .filter(|name| !["id", "picture"].contains(name))
            .chain(["condition", "if_none_match"]);

        for option in options {
            let mut spellings = vec![
                option.to_owned(),
                option.to_uppercase(),
                option.replace('_', "-"),
                option.replace('_', ""),
            ];
            if option.len() > 7 && option != "embedding" {
                spellings.push(option[1..].to_owned());
            }

            for name in spellings {
                let stored = attribute_names(&name, "true").unwrap_or_default();
                assert!(stored.is_empty(), "{name}");

                let explicit = format!("{{{name:?}: true}}");
                assert_eq!(attribute_names("attributes", &explicit).unwrap(), [name]);
            }
        }
    }

    #[test]
    fn ordinary_names_are_attributes() {
        for name in ["price", "set", "box", "foxes", "match", "attribution", "revision"] {
            assert_eq!(attribute_names(name, "1").unwrap(), [name]);
        }
    }
}
