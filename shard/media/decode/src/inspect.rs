//! Determines the format and the page count of a file, without decoding its pixels.

use omma_media::error::DecodeError;
use omma_media::format::{self, Format};

use crate::decoders::{dicom, drawing, pdf, raw, tiff};
use crate::request::catch_panic;

/// Returns the format of `file`, or an error if it is unknown or not supported.
pub(crate) fn detect_format(file: &[u8]) -> Result<Format, DecodeError> {
    match format::detect_format(file) {
        // The preamble of a DICOM file may be a TIFF header.
        Ok(Format::Dicom) => Ok(Format::Dicom),
        _ if raw::is_raw_tiff(file) => Ok(Format::Raw),
        detected => detected,
    }
}

/// Returns the number of pages of a TIFF or PDF, or of frames of a DICOM file, or `None` if they cannot be counted. Any
/// other file has one page. `reserve_memory` is called with the number of bytes that counting needs.
pub fn page_count(file: &[u8], reserve_memory: &mut dyn FnMut(u64)) -> Option<u32> {
    let first_page = 0;
    match detect_format(file) {
        Ok(Format::Tiff) => tiff::select_page(file, first_page).map(|(_, count)| count),
        Ok(Format::Dicom) => catch_panic(|| dicom::frame_count(file)).flatten(),
        Ok(Format::Pdf) => {
            reserve_memory(drawing::estimate_parser_memory(file));
            catch_panic(|| pdf::page_count(file)).flatten()
        }
        _ => Some(1),
    }
}
