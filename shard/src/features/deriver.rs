//! What a source of fields is, and what it gets of an image.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::BoxFuture;
use omma_common::deadline::Deadline;
use omma_common::embeddings::Embeddings;
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes::{self, Attributes};
use omma_common::ids::FieldId;
use omma_common::schema::FieldView;
use omma_common::schema::built_in::{FILE, THUMBNAIL};
use omma_common::schema::values::{self, Values};
use omma_common::vector::to_bytes;
use omma_encoder::{Encoded, Flow, RgbImage};
use omma_proto::attributes::float;
use omma_proto::internal::v1::{EncodeImageRequest, GroupHit, GroupRequestHeader, ImageParts};
use omma_proto::v1::{AttributeValue, BoundingBox, FieldKind, Filter};

use crate::node::Node;
use crate::node::remote::{Purpose, RemoteCollection};

/// A row of the registry.
pub(crate) struct Source {
    /// See `Field.source`.
    pub(crate) name: &'static str,
    /// The kind of its values and what they are, if it can be added to a collection by its name.
    pub(crate) addable: Option<(FieldKind, &'static str)>,
    /// `None` if a job of its own sets its values.
    pub(crate) deriver: Option<&'static dyn Deriver>,
    /// For the kind `ATTRIBUTES`: their names, which follow that of the field and a dot.
    pub(crate) attributes: &'static [&'static str],
    /// Whether it needs `Field.label_attribute`.
    pub(crate) has_labels: bool,
}

impl Source {
    /// One whose values a job of its own sets.
    pub(crate) const fn of_job(name: &'static str) -> Self {
        Self {
            name,
            addable: None,
            deriver: None,
            attributes: &[],
            has_labels: false,
        }
    }

    pub(crate) const fn new(name: &'static str, deriver: &'static dyn Deriver) -> Self {
        Self {
            deriver: Some(deriver),
            ..Self::of_job(name)
        }
    }

    pub(crate) const fn addable(self, kind: FieldKind, description: &'static str) -> Self {
        Self {
            addable: Some((kind, description)),
            ..self
        }
    }

    /// One of numbers, which needs no settings.
    pub(crate) const fn number(name: &'static str, description: &'static str, deriver: &'static dyn Deriver) -> Self {
        Self::new(name, deriver).addable(FieldKind::Number, description)
    }
}

/// What the values of a field are computed from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Input {
    /// [`Draft::decoded`], which only a write has.
    Decoded,
    /// [`Draft::picture`], which only a write has.
    Original,
    /// [`Draft::embed`]: the picture, or in a backfill its thumbnail.
    Picture,
    /// [`Draft::thumbnail`], or its [`Draft::pixels`].
    Thumbnail,
    /// The value of the field's input, in [`Draft::values`].
    Field,
    /// [`Draft::neighbors`], which only a job has. So the field is in the background.
    Neighbors,
}

/// What [`Deriver::derive`] returns. Under the bounds of `async_trait`, the compiler would prove for each deriver again that the whole
/// [`Node`] is `Sync`, which takes seconds.
pub(crate) type ValueFuture<'a> = BoxFuture<'a, Result<Bytes, ApiError>>;

/// Computes the values of a field: on the leader before it proposes a write, and in the job that backfills the field.
pub(crate) trait Deriver: Sync {
    fn input(&self) -> Input;

    /// How the field's model is to see the picture. A write then decodes it once for all models.
    fn parts(&self) -> Option<ImageParts> {
        None
    }

    /// Whether a put of the same picture makes the stored value outdated. `image` has the stored values.
    fn is_outdated(&self, _image: &Draft<'_>) -> bool {
        false
    }

    /// The value, in the form of the field's kind: see [`omma_common::schema::values`]. It must not block.
    ///
    /// # Errors
    /// With the code `INVALID_ARGUMENT` if the image is unusable. After others it is tried again.
    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a Draft) -> ValueFuture<'a>;
}

/// Computes a finite number from the [`Draft::pixels`], on a thread that may block.
pub(crate) struct OfPixels(pub(crate) fn(&RgbImage) -> f64);

impl Deriver for OfPixels {
    fn input(&self) -> Input {
        Input::Thumbnail
    }

    fn derive<'a>(&'a self, _: FieldView<'a>, image: &'a Draft) -> ValueFuture<'a> {
        Box::pin(async move {
            let number = self.0;
            let pixels = image.pixels().await?;
            Ok(values::of_scalar(&float(
                image.node.compute(image.flow.client, move || number(&pixels)).await,
            )))
        })
    }
}

/// The value of a field of the kind `ATTRIBUTES`, from one value for each of [`Source::attributes`].
pub(crate) fn attributes_of<const N: usize>(field: FieldView, each: [Option<AttributeValue>; N]) -> Bytes {
    let named = field
        .attributes
        .iter()
        .zip(each)
        .filter_map(|(name, value)| Some((name.clone(), value?)));
    values::of_attributes(named.collect(), Bytes::new())
}

/// An image whose values are being computed.
pub(crate) struct Draft<'a> {
    pub(crate) node: &'a Node,
    /// Its place in the encoder's queues.
    pub(crate) flow: Flow,
    /// Its collection and its id, if it is that of a job. Jobs have queues of their own.
    pub(crate) of_job: Option<(&'a GroupRequestHeader, &'a str)>,
    pub(crate) deadline: Deadline,
    /// Those that are stored, sent, or computed so far.
    pub(crate) values: Values,
    /// Empty in a job.
    pub(crate) picture: Bytes,
    /// What its sender knows of its file.
    pub(crate) sent_file_attributes: Attributes,
    /// File attributes that callers supplied earlier, if the image is being re-encoded or renamed.
    pub(crate) inherited_file_attributes: Attributes,
    /// See `Collection.keep_gps`.
    pub(crate) keep_gps: bool,
    /// What the decoder has found; empty unless a field lacked it.
    pub(crate) decoded: Encoded,
    /// What this node's models have made of the picture as it was decoded.
    pub(crate) embedded: BTreeMap<FieldId, Embeddings>,
}

impl<'a> Draft<'a> {
    /// An image of which only these values are known.
    pub(crate) fn new(node: &'a Node, flow: Flow, deadline: Deadline, values: Values) -> Self {
        Self {
            node,
            flow,
            of_job: None,
            deadline,
            values,
            picture: Bytes::new(),
            sent_file_attributes: Attributes::new(),
            inherited_file_attributes: Attributes::new(),
            keep_gps: false,
            decoded: Encoded::default(),
            embedded: BTreeMap::new(),
        }
    }

    /// A small JPEG, with a shorter side of mostly 256 pixels. A write has it even if the collection keeps none.
    pub(crate) fn thumbnail(&self) -> &Bytes {
        self.values.get(&THUMBNAIL).unwrap_or(&self.decoded.thumbnail)
    }

    /// The thumbnail, decoded in the sandbox. It has at least one pixel.
    pub(crate) async fn pixels(&self) -> Result<RgbImage, ApiError> {
        self.node
            .encoder
            .pixels(
                self.thumbnail().clone(),
                self.flow,
                self.of_job.is_some(),
                self.deadline,
            )
            .await
    }

    /// The embedding of the whole image in the input of `field`.
    pub(crate) fn input_embedding(&self, field: FieldView) -> Result<Vec<f32>, ApiError> {
        let none = || {
            ApiError::new(
                Reason::Internal,
                format!("an image lacks the input of the field {}", field.name),
            )
        };
        values::whole_embedding(&self.values, field.base().id).ok_or_else(none)
    }

    /// The collection and the id of a job's image.
    pub(crate) fn stored(&self) -> Result<(RemoteCollection<'a>, &'a str), ApiError> {
        let (header, id) = self
            .of_job
            .ok_or_else(|| ApiError::new(Reason::Internal, "a new image has no neighbors yet"))?;
        Ok((
            RemoteCollection::new(self.node, header.clone(), Purpose::Job, self.deadline),
            id,
        ))
    }

    /// The `k` nearest other images by the input of `field` that satisfy a filter, the nearest first.
    pub(crate) async fn neighbors(
        &self,
        field: FieldView<'_>,
        k: usize,
        filter: Option<&Filter>,
    ) -> Result<Vec<GroupHit>, ApiError> {
        let (collection, id) = self.stored()?;
        let own = [to_bytes(&self.input_embedding(field)?)];
        let hits = collection.search(field.base().id, &own, k + 1, filter).await?;
        Ok(hits.into_iter().flatten().filter(|hit| hit.id != id).take(k).collect())
    }

    /// The boxes that a sender has named in the picture: now, or else earlier.
    pub(crate) fn boxes(&self) -> Vec<BoundingBox> {
        [&self.sent_file_attributes, &self.inherited_file_attributes]
            .into_iter()
            .map(file_attributes::boxes)
            .find(|boxes| !boxes.is_empty())
            .unwrap_or_else(|| self.stored_boxes())
    }

    pub(crate) fn stored_boxes(&self) -> Vec<BoundingBox> {
        file_attributes::boxes(&values::attributes_value(&self.values, FILE).attributes)
    }

    /// What the model of a field makes of these `parts` of the picture. Any node may compute it.
    pub(crate) async fn embed(&self, field: FieldView<'_>, parts: ImageParts) -> Result<Bytes, ApiError> {
        if let Some(embeddings) = self.embedded.get(&field.id) {
            return Ok(embeddings.to_value());
        }
        let request = EncodeImageRequest {
            content: if self.picture.is_empty() {
                self.thumbnail()
            } else {
                &self.picture
            }
            .clone(),
            vector_space_id: field.space_id().to_owned(),
            parts: parts.into(),
            boxes: self.boxes(),
            client: self.flow.client,
            background: self.of_job.is_some(),
            ..EncodeImageRequest::default()
        };
        Ok(self.node.encode_anywhere(request, self.deadline).await?.to_value())
    }
}
