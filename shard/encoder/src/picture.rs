//! From the bytes of a picture to the models' inputs, its thumbnail, the names of its colors, and what its file knows. All of
//! that runs in the sandbox of a `decoder`.

pub(crate) mod decoder;
pub(crate) mod framing;
pub(crate) mod named_colors;
pub(crate) mod preprocess;
mod single_color;
mod thumbnail;
