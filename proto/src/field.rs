//! Accessors for the settings that only some types of [`Field`] have.
//!
//! A field holds one value for each image of a collection. These types of fields have their own settings:
//!
//! - `projection` applies a learned linear transform to embeddings.
//! - `tags` classifies images by comparing their embeddings with the embeddings of tags.
//! - `map` places images on a two-dimensional map, and assigns them to clusters.
//! - `ocr` recognizes text.
//! - `objects` detects objects.
//! - `mislabeled` detects images whose label differs from the labels of their nearest neighbors.
//!
//! A *query sample* holds the embeddings of typical queries, for which a vector index is optimized.

use bytes::Bytes;

use crate::v1::{Field, Weights};

impl Field {
    /// Returns the weights of a projection, the embeddings of tags, the layout of a map, or a query sample.
    pub fn weights(&self) -> Option<&Weights> {
        match (&self.projection, &self.tags, &self.map) {
            (Some(projection), _, _) => projection.weights.as_ref(),
            (_, Some(tags), _) => tags.embeddings.as_ref(),
            (_, _, Some(map)) => map.layout.as_ref(),
            _ => self.query_sample.as_ref(),
        }
    }

    /// Returns a mutable reference to [`Self::weights`].
    pub fn weights_mut(&mut self) -> Option<&mut Weights> {
        match (&mut self.projection, &mut self.tags, &mut self.map) {
            (Some(projection), _, _) => projection.weights.as_mut(),
            (_, Some(tags), _) => tags.embeddings.as_mut(),
            (_, _, Some(map)) => map.layout.as_mut(),
            _ => self.query_sample.as_mut(),
        }
    }

    /// Returns the classes that the field assigns to images: its tags, its map's clusters, or its object labels.
    pub fn class_names(&self) -> &[String] {
        match (&self.tags, &self.map, &self.objects) {
            (Some(tags), _, _) => &tags.names,
            (_, Some(map), _) => &map.cluster_names,
            (_, _, Some(objects)) => &objects.labels,
            _ => &[],
        }
    }

    /// Whether this is an OCR field that skips images in whose thumbnail no text is detected.
    pub fn has_ocr_prefilter(&self) -> bool {
        self.ocr.is_some_and(|ocr| ocr.prefilter)
    }

    /// Returns the attribute whose labels a `mislabeled` field checks, or an empty string for other types of fields.
    pub fn label_attribute(&self) -> &str {
        self.mislabeled
            .as_ref()
            .map_or("", |settings| &settings.label_attribute)
    }
}

impl Weights {
    /// Wraps packed little-endian floats for a request. The server computes the digest and the size.
    pub fn new(data: impl Into<Bytes>) -> Self {
        Self {
            data: data.into(),
            ..Self::default()
        }
    }
}
