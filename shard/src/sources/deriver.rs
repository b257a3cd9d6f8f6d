//! The interface for computed fields.
//!
//! A field holds one value for each image of a collection. Its [`Source`] says what generates the values, for example
//! an embedding model or OCR. The source's [`Deriver`] computes the value for one image, from the data in an
//! [`ImageContext`].
//!
//! A deriver runs either during a write, or in a background job that backfills the field for stored images. A job has
//! only the thumbnail, because original image files are not stored.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::BoxFuture;
use omma_cluster::embeddings::Embeddings;
use omma_cluster::schema::FieldView;
use omma_cluster::schema::built_in::{FILE_ATTRIBUTES, THUMBNAIL};
use omma_cluster::schema::values::{self, Values};
use omma_cluster::uid::CollectionUid;
use omma_common::deadline::Deadline;
use omma_common::error::{ApiError, Reason};
use omma_common::file_attributes::{self, Attributes};
use omma_common::ids::FieldId;
use omma_common::vector::to_bytes;
use omma_encoder::{EncodedImage, Flow};
use omma_media::RgbImage;
use omma_proto::attributes::float;
use omma_proto::v1::{AttributeValue, BoundingBox, FieldKind, Filter};
use omma_proto_internal::v1::{EncodeImageRequest, EncodeImageResponse, GroupHit, GroupRequestHeader, ImageParts};

use crate::cluster::remote_collection::{RemoteCollection, Requester};
use crate::inference::decode_embeddings;
use crate::node::Node;

/// An entry in the registry of field sources.
pub(crate) struct Source {
    /// The name by which `Field.source` refers to this source.
    pub(crate) name: &'static str,
    /// The kind and a description of the values, if users can add this source to a collection by name.
    pub(crate) user_addable: Option<(FieldKind, &'static str)>,
    /// Computes the values. `None` if a dedicated job sets them.
    pub(crate) deriver: Option<&'static dyn Deriver>,
    /// For the kind `ATTRIBUTES`, the names of the attributes. They are stored as `<field>.<name>`.
    pub(crate) attributes: &'static [&'static str],
    /// Whether a field with this source must name the attribute that holds each image's class label.
    pub(crate) requires_labels: bool,
}

impl Source {
    /// Creates a source whose values are set by a dedicated job.
    pub(crate) const fn without_deriver(name: &'static str) -> Self {
        Self {
            name,
            user_addable: None,
            deriver: None,
            attributes: &[],
            requires_labels: false,
        }
    }

    pub(crate) const fn new(name: &'static str, deriver: &'static dyn Deriver) -> Self {
        Self {
            deriver: Some(deriver),
            ..Self::without_deriver(name)
        }
    }

    /// Lets users add a field with this source to a collection by the source's name.
    pub(crate) const fn user_addable(self, kind: FieldKind, description: &'static str) -> Self {
        Self {
            user_addable: Some((kind, description)),
            ..self
        }
    }

    /// Creates a source that computes one number per image. Users can add it by name, without any settings.
    pub(crate) const fn numeric(name: &'static str, description: &'static str, deriver: &'static dyn Deriver) -> Self {
        Self::new(name, deriver).user_addable(FieldKind::Number, description)
    }
}

/// What the values of a field are computed from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Input {
    /// The decoder's output, [`ImageContext::decoded`]. Available only during a write.
    Decoded,
    /// The original image file, [`ImageContext::content`]. Available only during a write.
    Original,
    /// The image file during a write, or the thumbnail during a backfill. See [`ImageContext::embed`].
    OriginalOrThumbnail,
    /// The thumbnail, either encoded ([`ImageContext::thumbnail`]) or decoded ([`ImageContext::decode_thumbnail`]).
    Thumbnail,
    /// The value of another field, from [`ImageContext::values`].
    Field,
    /// The nearest images, [`ImageContext::neighbors`]. Available only in a job, so the field is computed in the
    /// background.
    Neighbors,
}

/// The result of [`Deriver::derive`]. The trait avoids `async_trait` to save seconds of compile time: the compiler
/// would prove for each deriver that the whole [`Node`] is `Sync`.
pub(crate) type ValueFuture<'a> = BoxFuture<'a, Result<Bytes, ApiError>>;

/// Computes the values of a field: on the leader before it proposes a write, and in the job that backfills the field.
pub(crate) trait Deriver: Sync {
    fn input(&self) -> Input;

    /// Returns which crops of the image the field's model embeds, or `None` if the field has no embedding model or
    /// the crops depend on another field. Knowing them in advance lets a write decode the image once for all models.
    fn parts(&self, _field: FieldView) -> Option<ImageParts> {
        None
    }

    /// Returns whether the stored value must be recomputed although the image file is unchanged. `image` holds the
    /// stored values.
    fn is_outdated(&self, _image: &ImageContext<'_>) -> bool {
        false
    }

    /// Computes the value, encoded for the field's kind (see [`omma_cluster::schema::values`]). Must not block.
    ///
    /// # Errors
    /// An error with the code `INVALID_ARGUMENT` means that the image is unusable. Other errors are retried.
    fn derive<'a>(&'a self, field: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a>;
}

/// A deriver that computes a finite number from the thumbnail's pixels, on a blocking thread.
pub(crate) struct PixelMetric(pub(crate) fn(&RgbImage) -> f64);

impl Deriver for PixelMetric {
    fn input(&self) -> Input {
        Input::Thumbnail
    }

    fn derive<'a>(&'a self, _: FieldView<'a>, image: &'a ImageContext) -> ValueFuture<'a> {
        Box::pin(async move {
            let metric = self.0;
            let pixels = image.decode_thumbnail().await?;
            let value = image
                .node
                .run_blocking_for_client(image.flow.tenant, move || metric(&pixels))
                .await;
            Ok(values::encode_scalar(&float(value)))
        })
    }
}

/// Encodes the value of an `ATTRIBUTES` field, given one optional value for each name in [`Source::attributes`].
pub(crate) fn encode_attributes<const N: usize>(
    field: FieldView,
    attribute_values: [Option<AttributeValue>; N],
) -> Bytes {
    let attributes = field
        .attributes
        .iter()
        .zip(attribute_values)
        .filter_map(|(name, value)| Some((name.clone(), value?)));
    let unindexed_payload = Bytes::new();
    values::encode_attributes(attributes.collect(), unindexed_payload)
}

/// An image whose field values are being computed.
pub(crate) struct ImageContext<'a> {
    pub(crate) node: &'a Node,
    /// The tenant and the priority under which this image's work is scheduled in the encoder's fair queues.
    pub(crate) flow: Flow,
    /// In a background job, the request header that identifies the collection, and the ID of the stored image. `None`
    /// during a write. If it is set, decoding and embedding use the queues for background work.
    pub(crate) stored_image: Option<(&'a GroupRequestHeader, &'a str)>,
    /// During a write, the collection that receives the image.
    pub(crate) collection_uid: Option<CollectionUid>,
    pub(crate) deadline: Deadline,
    /// The values that are stored, were sent by the client, or have been computed so far.
    pub(crate) values: Values,
    /// The image file. Empty in a job.
    pub(crate) content: Bytes,
    /// The file attributes (metadata such as the capture time) that the client sent in the current request.
    pub(crate) sent_file_attributes: Attributes,
    /// File attributes that a client sent in an earlier request, if the image is being re-encoded or renamed.
    pub(crate) inherited_file_attributes: Attributes,
    /// Whether the collection stores the GPS coordinates of images.
    pub(crate) keep_gps: bool,
    /// The decoder's output. Empty if no field needed it.
    pub(crate) decoded: EncodedImage,
    /// The embeddings that this node's models computed right after decoding, by field.
    pub(crate) embeddings: BTreeMap<FieldId, Embeddings>,
}

impl<'a> ImageContext<'a> {
    /// Creates a context that has only `values`.
    pub(crate) fn new(node: &'a Node, flow: Flow, deadline: Deadline, values: Values) -> Self {
        Self {
            node,
            flow,
            stored_image: None,
            collection_uid: None,
            deadline,
            values,
            content: Bytes::new(),
            sent_file_attributes: Attributes::new(),
            inherited_file_attributes: Attributes::new(),
            keep_gps: false,
            decoded: EncodedImage::default(),
            embeddings: BTreeMap::new(),
        }
    }

    /// Returns the thumbnail, a JPEG whose shorter side is usually 256 pixels. It is available during a write even if
    /// the collection does not store thumbnails.
    pub(crate) fn thumbnail(&self) -> &Bytes {
        self.values.get(&THUMBNAIL).unwrap_or(&self.decoded.thumbnail)
    }

    /// Decodes the thumbnail in the sandbox. The result has at least one pixel.
    pub(crate) async fn decode_thumbnail(&self) -> Result<RgbImage, ApiError> {
        self.node
            .inference
            .encoder
            .decode_thumbnail(
                self.thumbnail().clone(),
                self.flow,
                self.stored_image.is_some(),
                self.deadline,
            )
            .await
    }

    /// Returns the whole-image embedding from the field that `field` is computed from.
    pub(crate) fn input_embedding(&self, field: FieldView) -> Result<Vec<f32>, ApiError> {
        let missing_input = || {
            ApiError::new(
                Reason::Internal,
                format!("an image lacks the input of the field {}", field.name),
            )
        };
        values::whole_image_embedding(&self.values, field.base_field().id).ok_or_else(missing_input)
    }

    /// Returns a client for the image's collection, and the image's ID. Fails outside a job.
    pub(crate) fn collection_and_id(&self) -> Result<(RemoteCollection<'a>, &'a str), ApiError> {
        let (header, id) = self
            .stored_image
            .ok_or_else(|| ApiError::new(Reason::Internal, "a new image has no neighbors yet"))?;
        Ok((
            RemoteCollection::new(&self.node.cluster, header.clone(), Requester::Job, self.deadline),
            id,
        ))
    }

    /// Returns the `k` nearest other images that match `filter`, nearest first. Distances are measured in the vector
    /// field that `field` is computed from.
    pub(crate) async fn neighbors(
        &self,
        field: FieldView<'_>,
        k: usize,
        filter: Option<&Filter>,
    ) -> Result<Vec<GroupHit>, ApiError> {
        let (collection, id) = self.collection_and_id()?;
        let queries = [to_bytes(&self.input_embedding(field)?)];
        // Request one extra hit, because the image usually finds itself.
        let hits = collection
            .search(field.base_field().id, &queries, k + 1, filter)
            .await?;
        Ok(hits.into_iter().flatten().filter(|hit| hit.id != id).take(k).collect())
    }

    /// Returns the bounding boxes that the client supplied, in this request or otherwise in an earlier one.
    pub(crate) fn boxes(&self) -> Vec<BoundingBox> {
        [&self.sent_file_attributes, &self.inherited_file_attributes]
            .into_iter()
            .map(file_attributes::boxes)
            .find(|boxes| !boxes.is_empty())
            .unwrap_or_else(|| self.stored_boxes())
    }

    pub(crate) fn stored_boxes(&self) -> Vec<BoundingBox> {
        file_attributes::boxes(&values::decode_attributes(&self.values, FILE_ATTRIBUTES).attributes)
    }

    /// Embeds `parts` of the image with the model of `field`, unless that was already done after decoding. Returns the
    /// encoded value. `boxes` are the regions, if they are not a grid.
    pub(crate) async fn embed(
        &self,
        field: FieldView<'_>,
        parts: ImageParts,
        boxes: Vec<BoundingBox>,
    ) -> Result<Bytes, ApiError> {
        if let Some(embeddings) = self.embeddings.get(&field.id) {
            return Ok(embeddings.to_value());
        }

        let request = EncodeImageRequest {
            vector_space_id: field.space_id().to_owned(),
            parts: parts.into(),
            boxes,
            ..EncodeImageRequest::default()
        };
        let response = self.run_model(request).await?;
        Ok(decode_embeddings(response)?.to_value())
    }

    /// Runs the model that `request` selects on the image file, or on the thumbnail in a job. The model may run on
    /// another node.
    pub(crate) async fn run_model(&self, request: EncodeImageRequest) -> Result<EncodeImageResponse, ApiError> {
        let content = if self.content.is_empty() {
            self.thumbnail()
        } else {
            &self.content
        };
        let request = EncodeImageRequest {
            content: content.clone(),
            client: self.flow.tenant,
            background: self.stored_image.is_some(),
            is_write: !self.flow.is_urgent,
            ..request
        };

        let inference = &self.node.inference;
        if !request.background && self.node.models.get(&request.vector_space_id).is_some() {
            inference.encode_image(request, self.deadline).await
        } else {
            inference.encode_anywhere(request, self.deadline).await
        }
    }
}
