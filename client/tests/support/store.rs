//! The fake server's in-memory storage, with exact search.

use std::collections::{BTreeMap, HashMap};

use omma_common::error::{ApiError, Reason};
use omma_common::topk::TopK;
use omma_common::vector::normalize;
use omma_proto::v1::filter::Condition;
use omma_proto::v1::{
    Absence, AttributeUpdate, AttributeValue, Collection, Embedding, Field, FieldKind, FieldState, Hit, Image,
    ListImagesRequest, ListImagesResponse, NewImage, Query, VectorSpace, WriteEffect, new_image, query,
};
use tonic::Status;

pub const DIMENSION: usize = 64;
/// The name of each collection's only field.
const FIELD: &str = "fake";

/// A fake encoder that returns a normalized histogram of byte values. Rejects content that is empty or starts with
/// "broken".
pub fn embed(content: &[u8]) -> Result<Vec<f32>, ApiError> {
    if content.starts_with(b"broken") || content.is_empty() {
        return Err(ApiError::invalid_field_with_reason(
            Reason::InvalidImage,
            "content",
            "is not an image in a known format",
        ));
    }
    let mut counts = vec![0f32; DIMENSION];
    for byte in content {
        counts[usize::from(byte / 4)] += 1.0;
    }
    normalize(&mut counts, DIMENSION).unwrap();
    Ok(counts)
}

#[derive(Debug, Clone)]
struct StoredImage {
    embedding: Vec<f32>,
    attributes: BTreeMap<String, AttributeValue>,
    file_attributes: BTreeMap<String, AttributeValue>,
    digest: Vec<u8>,
}

impl StoredImage {
    /// Merges file attributes, and drops the ones that a real server does not return.
    fn merge_file_attributes(&mut self, attributes: BTreeMap<String, AttributeValue>) {
        omma_common::file_attributes::merge(&mut self.file_attributes, attributes);
        self.file_attributes
            .retain(|name, _| !omma_common::file_attributes::is_internal_attribute(name));
    }

    fn etag(&self) -> String {
        blake3::hash(format!("{self:?}").as_bytes()).to_string()
    }
}

#[derive(Debug, Default)]
pub struct Store {
    collections: BTreeMap<String, (Collection, BTreeMap<String, StoredImage>)>,
    /// What is remembered of missing and expired images, by collection and ID.
    absent: HashMap<(String, String), Image>,
    aliases: HashMap<String, String>,
    effects: HashMap<String, WriteEffect>,
    next_uid: u64,
    pub applied: u64,
}

pub fn space() -> VectorSpace {
    VectorSpace {
        id: "omma-enc-fake".into(),
        dimension: DIMENSION as u32,
    }
}

impl Store {
    pub fn create(&mut self, name: &str, vector_space: Option<VectorSpace>) -> Result<Collection, ApiError> {
        omma_common::ids::check_collection_name(name).map_err(|error| ApiError::invalid_field("collection", error))?;
        if self.collections.contains_key(name) {
            return Err(ApiError::new(
                Reason::CollectionExists,
                format!("the collection {name:?} exists"),
            ));
        }

        self.next_uid += 1;
        let vector_space = Some(vector_space.unwrap_or_else(space));
        let field = Field {
            name: FIELD.into(),
            id: 16,
            kind: FieldKind::Vector.into(),
            source: omma_common::source::MODEL.into(),
            vector_space: vector_space.clone(),
            model: "fake".into(),
            state: FieldState::Ready.into(),
            ..Field::default()
        };

        let collection = Collection {
            name: name.into(),
            uid: self.next_uid,
            create_time: Some(std::time::SystemTime::now().into()),
            vector_space,
            default_field: FIELD.into(),
            embedding_field: FIELD.into(),
            fields: vec![field],
            ..Collection::default()
        };
        self.collections
            .insert(name.into(), (collection.clone(), BTreeMap::new()));
        Ok(collection)
    }

    /// Sets an alias. Only `get` resolves aliases, so a client that writes through one fails the test.
    pub fn set_alias(&mut self, name: &str, collection: &str) {
        self.aliases.insert(name.into(), collection.into());
    }

    pub fn get(&self, name: &str) -> Result<Collection, ApiError> {
        let name = self.aliases.get(name).map_or(name, String::as_str);
        let (collection, images) = self.collections.get(name).ok_or_else(|| collection_not_found(name))?;
        let mut hasher = blake3::Hasher::new();
        for (id, image) in images {
            hasher.update(format!("{id}\n{:?}{:?}", image.digest, image.attributes).as_bytes());
        }

        let digest = hasher.finalize().as_bytes().to_vec();
        let mut collection = Collection {
            image_count: Some(images.len() as u64),
            digest,
            ..collection.clone()
        };
        collection.fields[0].image_count = collection.image_count;
        Ok(collection)
    }

    /// Sets the expiration attribute. Expired images are not removed automatically.
    pub fn set_expiry(&mut self, name: &str, attribute: &str) {
        self.collections.get_mut(name).unwrap().0.expiry_attribute = attribute.into();
    }

    /// Returns the IDs of all images in a collection.
    pub fn ids(&self, name: &str) -> std::collections::BTreeSet<String> {
        self.collections
            .get(name)
            .into_iter()
            .flat_map(|(_, images)| images.keys().cloned())
            .collect()
    }

    pub fn list(&self) -> Vec<Collection> {
        self.collections
            .values()
            .map(|(collection, _)| collection.clone())
            .collect()
    }

    pub fn delete_collection(&mut self, name: &str) -> Result<(), ApiError> {
        self.collections
            .remove(name)
            .map(|_| ())
            .ok_or_else(|| collection_not_found(name))
    }

    pub fn upsert(&mut self, collection: &str, image: NewImage, request_id: &str) -> Result<WriteEffect, ApiError> {
        let (_, images) = self
            .collections
            .get_mut(collection)
            .ok_or_else(|| collection_not_found(collection))?;
        omma_common::ids::check_image_id(&image.id).map_err(|error| ApiError::invalid_field("image.id", error))?;

        let key = format!("{request_id}/{}", image.id);
        if let Some(&effect) = self.effects.get(&key).filter(|_| !request_id.is_empty()) {
            return Ok(effect);
        }

        let (embedding, digest) = match image.data {
            Some(new_image::Data::Content(bytes)) => (embed(&bytes)?, content_digest(&bytes)),
            Some(new_image::Data::Embedding(embedding)) => {
                let mut values = embedding.values;
                normalize(&mut values, DIMENSION).map_err(|error| {
                    ApiError::invalid_field_with_reason(Reason::InvalidEmbedding, "embedding", error)
                })?;
                (values, Vec::new())
            }
            None => return Err(ApiError::invalid_field("image.content", "must be set")),
        };

        let mut stored = StoredImage {
            embedding,
            attributes: image.attributes,
            file_attributes: BTreeMap::new(),
            digest,
        };
        stored.merge_file_attributes(image.file_attributes);

        let effect = match images.get(&image.id) {
            None => WriteEffect::Created,
            Some(old)
                if !old.digest.is_empty()
                    && old.digest == stored.digest
                    && (&old.attributes, &old.file_attributes) == (&stored.attributes, &stored.file_attributes)
                    && !image.reencode =>
            {
                WriteEffect::Unchanged
            }
            Some(_) => WriteEffect::Updated,
        };

        let etag = images.get(&image.id).map(StoredImage::etag).unwrap_or_default();
        let absent_key = (collection.to_owned(), image.id.clone());
        let expects_absent_image = self
            .absent
            .get(&absent_key)
            .is_some_and(|absent| absent.etag == image.if_match);
        if (image.if_absent || !image.if_match.is_empty()) && image.if_match != etag && !expects_absent_image {
            return Err(ApiError::new(Reason::ImageChanged, "the image has changed"));
        }

        self.absent.remove(&absent_key);
        images.insert(image.id, stored);
        self.effects.insert(key, effect);
        self.applied += 1;
        Ok(effect)
    }

    /// Applies an attribute update. Does not support conditions.
    pub fn update(&mut self, collection: &str, update: AttributeUpdate) -> Result<WriteEffect, ApiError> {
        let (_, images) = self
            .collections
            .get_mut(collection)
            .ok_or_else(|| collection_not_found(collection))?;
        let stored = images
            .get_mut(&update.id)
            .filter(|stored| update.if_match.is_empty() || stored.etag() == update.if_match);
        let stored = stored.ok_or_else(|| ApiError::new(Reason::ImageChanged, "the image has changed"))?;
        stored
            .attributes
            .retain(|name, _| !update.remove_others && !update.remove.contains(name));
        stored.attributes.extend(update.set);

        stored.merge_file_attributes(update.file_attributes);
        self.applied += 1;
        Ok(if stored.etag() == update.if_match {
            WriteEffect::Unchanged
        } else {
            WriteEffect::Updated
        })
    }

    pub fn image(&self, collection: &str, id: &str, include_embedding: bool) -> Result<Option<Image>, ApiError> {
        let (_, images) = self
            .collections
            .get(collection)
            .ok_or_else(|| collection_not_found(collection))?;
        let Some(image) = images.get(id) else { return Ok(None) };

        let mut embeddings = BTreeMap::new();
        if include_embedding {
            embeddings.insert(
                FIELD.into(),
                Embedding {
                    values: image.embedding.clone(),
                },
            );
        }

        Ok(Some(Image {
            id: id.into(),
            attributes: image.attributes.clone(),
            file_attributes: image.file_attributes.clone(),
            content_digest: image.digest.clone(),
            etag: image.etag(),
            embeddings,
            ..Image::default()
        }))
    }

    /// Lists images in a single page. Only supports ID prefixes and `exists` filters.
    pub fn list_images(&self, request: &ListImagesRequest) -> Result<ListImagesResponse, Status> {
        let (_, images) = self
            .collections
            .get(&request.collection)
            .ok_or_else(|| collection_not_found(&request.collection))?;
        let attribute = match request.filter.as_ref().map(|filter| &filter.condition) {
            None => None,
            Some(Some(Condition::Exists(exists))) => Some(&exists.attribute),
            Some(_) => return Err(Status::unimplemented("not supported by the fake server")),
        };
        let is_match = |(id, image): &(&String, &StoredImage)| {
            id.starts_with(&request.id_prefix) && attribute.is_none_or(|name| image.attributes.contains_key(name))
        };
        let ids = images.iter().filter(is_match).map(|(id, _)| id);
        let images = ids
            .filter_map(|id| self.image(&request.collection, id, false).ok().flatten())
            .collect();

        Ok(ListImagesResponse {
            images,
            ..Default::default()
        })
    }

    pub fn delete(&mut self, collection: &str, ids: &[String]) -> Result<u32, ApiError> {
        let (_, images) = self
            .collections
            .get_mut(collection)
            .ok_or_else(|| collection_not_found(collection))?;
        self.applied += 1;
        self.absent
            .retain(|(name, id), _| name != collection || !ids.contains(id));
        Ok(ids.iter().filter(|id| images.remove(*id).is_some()).count() as u32)
    }

    /// Returns an image, or what is remembered of it.
    pub fn stored_or_absent_image(&self, collection: &str, id: &str) -> Option<Image> {
        let stored = self.image(collection, id, false).ok().flatten();
        stored.or_else(|| self.absent.get(&(collection.to_owned(), id.to_owned())).cloned())
    }

    /// Deletes an image but remembers it, and returns the number of images that were stored.
    pub fn make_absent(&mut self, collection: &str, id: &str, absence: Absence) -> u32 {
        let Some(mut image) = self.stored_or_absent_image(collection, id) else {
            return 0;
        };
        image.set_absence(absence);
        image.etag.insert_str(0, "absent ");
        let count = self.delete(collection, &[id.to_owned()]).unwrap();
        self.absent.insert((collection.to_owned(), id.to_owned()), image);
        count
    }

    pub fn count(&self) -> u64 {
        self.collections.values().map(|(_, images)| images.len() as u64).sum()
    }

    pub fn search(&self, collection: &str, query: &Query) -> Result<Vec<Hit>, ApiError> {
        let (_, images) = self
            .collections
            .get(collection)
            .ok_or_else(|| collection_not_found(collection))?;
        let (vector, excluded_id) = match &query.target {
            Some(query::Target::Image(bytes)) => (embed(bytes)?, None),
            Some(query::Target::Embedding(embedding)) => {
                let mut values = embedding.values.clone();
                normalize(&mut values, DIMENSION).map_err(|error| {
                    ApiError::invalid_field_with_reason(Reason::InvalidEmbedding, "query.embedding", error)
                })?;
                (values, None)
            }
            Some(query::Target::ImageId(id)) => {
                let stored = images.get(id).ok_or_else(|| image_not_found(id))?;
                (stored.embedding.clone(), Some(id.as_str()))
            }
            None | Some(query::Target::Text(_)) => {
                return Err(ApiError::invalid_field(
                    "query.target",
                    "is missing, or not supported by the fake server",
                ));
            }
        };

        let k = if query.k == 0 { 10 } else { query.k };
        let mut top = TopK::new(k as usize);
        let matches_filter = |stored: &StoredImage| match query.filter.as_ref().map(|filter| &filter.condition) {
            None => Ok(true),
            Some(Some(Condition::Equals(condition))) => {
                Ok(stored.attributes.get(&condition.attribute) == condition.value.as_ref())
            }
            Some(other) => Err(ApiError::invalid_field(
                "query.filter",
                format!("is not supported: {other:?}"),
            )),
        };
        for (id, stored) in images.iter().filter(|(id, _)| Some(id.as_str()) != excluded_id) {
            if !matches_filter(stored)? {
                continue;
            }
            let score: f32 = vector.iter().zip(&stored.embedding).map(|(a, b)| a * b).sum();
            if query.min_score.is_none_or(|min_score| score >= min_score) {
                top.push((id.clone(), score));
            }
        }

        let hit = |(id, score): (String, f32)| Hit {
            attributes: images[&id].attributes.clone(),
            id,
            score,
            ..Hit::default()
        };
        Ok(top.into_sorted().into_iter().map(hit).collect())
    }
}

fn content_digest(bytes: &[u8]) -> Vec<u8> {
    blake3::hash(bytes).as_bytes().to_vec()
}

fn collection_not_found(name: &str) -> ApiError {
    ApiError::new(Reason::CollectionNotFound, format!("there is no collection {name:?}"))
}

pub fn image_not_found(id: &str) -> ApiError {
    ApiError::new(Reason::ImageNotFound, format!("there is no image {id:?}"))
}
