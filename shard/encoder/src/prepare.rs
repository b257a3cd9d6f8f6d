//! Turns an image file into model inputs, a thumbnail, color names and file metadata. All of this runs in the sandboxed
//! child process that `decoder` manages.

pub(crate) mod crop_mode;
pub(crate) mod decoder;
mod exact_resize;
pub(crate) mod named_colors;
pub(crate) mod preprocess;
pub(crate) mod single_color;
mod thumbnail;
