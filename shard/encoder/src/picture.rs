//! From the bytes of a picture to the model's input, its thumbnail and the names of its colours.

pub(crate) mod named_colours;
pub(crate) mod panics;
pub(crate) mod preprocess;
mod single_colour;
pub(crate) mod thumbnail;

use omma_common::error::ApiError;
use omma_decode::{Decode, Picture};

use super::error::not_decoded;
use panics::log_panics;

/// Decodes `file`. This is the encoder's only way into the decoders.
pub(super) fn decode(options: Decode<'_>, file: &[u8]) -> Result<Picture, ApiError> {
    log_panics(|| options.run(file)).map_err(not_decoded)
}
