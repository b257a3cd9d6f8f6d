//! What each format needs beside the libraries: checks of the sizes that a file declares, and decoders for its rarer kinds.

pub(crate) mod gif;
pub(crate) mod heic;
pub(crate) mod jpeg;
pub(crate) mod png;
pub(crate) mod raw;
pub(crate) mod tiff;
pub(crate) mod tiff_directory;
pub(crate) mod webp;
