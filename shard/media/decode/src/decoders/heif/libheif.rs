//! Bindings to the system's libheif, version 1.12 or later, which is loaded at run time.
//!
//! The types and constants mirror `heif.h`.

#![allow(unsafe_code, non_snake_case)]

use std::ffi::{CStr, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::ptr::{null, null_mut};
use std::sync::LazyLock;

use libloading::Library;

const LIBRARY_NAMES: [&str; 4] = [
    "libheif.so.1",
    "libheif.1.dylib",
    "/opt/homebrew/lib/libheif.1.dylib",
    "/usr/local/lib/libheif.1.dylib",
];
const COLORSPACE_RGB: c_int = 1;
const COLORSPACE_GRAY: c_int = 2;
/// As a color space or chroma format, requests the pixels without any conversion.
const UNDEFINED_FORMAT: c_int = 99;
const INTERLEAVED_RGB: c_int = 10;
const INTERLEAVED_RGBA: c_int = 11;
const CHANNEL_INTERLEAVED: c_int = 10;

// Error codes and subcodes.
const ERROR_PLUGIN_LOADING: c_int = 11;
const SUBERROR_END_OF_DATA: c_int = 100;
const SUBERROR_UNSUPPORTED_CODEC: c_int = 3000;

/// The maximum size of an ICC profile or an Exif block.
const MAX_METADATA_BYTES: usize = 4 << 20;

/// An opaque pointer to a context, an image handle, or an image.
type Object = *mut c_void;

/// Mirrors `heif_error`. A `code` of 0 means success.
#[repr(C)]
struct Status {
    code: c_int,
    subcode: c_int,
    message: *const c_char,
}

/// The first fields of `heif_color_profile_nclx`, which describes a color space with the codes of ITU-T H.273.
#[repr(C)]
struct NclxProfile {
    version: u8,
    primaries: c_int,
    transfer: c_int,
    matrix: c_int,
    is_full_range: u8,
}

/// Defines `Functions`, a table of pointers to the listed functions. Their symbols have the prefix `heif_`.
macro_rules! functions {
    ($($name:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        struct Functions {
            $($name: unsafe extern "C" fn($($argument),*) $(-> $result)?,)*
            /// Only available in libheif 1.13 and later.
            set_threads: Option<unsafe extern "C" fn(Object, c_int)>,
        }

        impl Functions {
            /// # Safety
            /// `library` must be libheif.
            unsafe fn from_library(library: &'static Library) -> Option<Self> {
                // SAFETY: the declared signatures match libheif's, and the library is never unloaded.
                unsafe {
                    let set_threads = library.get("heif_context_set_max_decoding_threads").ok().map(|found| *found);
                    Some(Self { $($name: *library.get(concat!("heif_", stringify!($name))).ok()?,)* set_threads })
                }
            }
        }
    };
}

functions! {
    get_version() -> *const c_char;
    context_alloc() -> Object;
    context_free(Object);
    context_read_from_memory_without_copy(Object, *const u8, usize, *const c_void) -> Status;
    context_get_primary_image_handle(Object, *mut Object) -> Status;
    image_handle_release(Object);
    image_handle_get_width(Object) -> c_int;
    image_handle_get_height(Object) -> c_int;
    image_handle_has_alpha_channel(Object) -> c_int;
    image_handle_is_premultiplied_alpha(Object) -> c_int;
    image_handle_get_raw_color_profile_size(Object) -> usize;
    image_handle_get_raw_color_profile(Object, *mut u8) -> Status;
    image_handle_get_nclx_color_profile(Object, *mut *mut NclxProfile) -> Status;
    nclx_color_profile_free(*mut NclxProfile);
    image_handle_get_list_of_metadata_block_IDs(Object, *const c_char, *mut u32, c_int) -> c_int;
    image_handle_get_metadata_size(Object, u32) -> usize;
    image_handle_get_metadata(Object, u32, *mut u8) -> Status;
    decode_image(Object, *mut Object, c_int, c_int, *const c_void) -> Status;
    image_get_width(Object, c_int) -> c_int;
    image_get_height(Object, c_int) -> c_int;
    image_get_plane_readonly(Object, c_int, *mut c_int) -> *const u8;
    image_get_colorspace(Object) -> c_int;
    image_get_nclx_color_profile(Object, *mut *mut NclxProfile) -> Status;
    image_release(Object);
}

static LIBHEIF: LazyLock<Option<Functions>> = LazyLock::new(|| {
    // SAFETY: a library with one of these names is libheif. `heif_init`, which loads the codec plugins, has this
    // signature.
    unsafe {
        let library = Box::leak(Box::new(
            LIBRARY_NAMES.iter().find_map(|name| Library::new(*name).ok())?,
        ));
        if let Ok(init) = library.get::<unsafe extern "C" fn(*const c_void) -> Status>("heif_init") {
            init(null());
        }
        Functions::from_library(library)
    }
});

/// Loads libheif and its plugins, and returns whether it is installed.
///
/// Call this before entering a sandbox, because a sandboxed process cannot open libraries.
pub fn load() -> bool {
    LIBHEIF.is_some()
}

pub(super) enum Error {
    NotInstalled,
    NoDecoder,
    Truncated,
    Other { version: String, message: String },
}

/// The primary image of a HEIF file. It owns the libheif context, and borrows the file's bytes.
pub(super) struct PrimaryImage<'file> {
    heif: &'static Functions,
    context: Object,
    /// Only null while `open` runs.
    handle: Object,
    file: PhantomData<&'file [u8]>,
}

// SAFETY, for all calls in this impl: `context` and `handle` live as long as `self`, and the file outlives them. Each
// buffer has the size that libheif reported for it. Objects that libheif returns are only read before they are
// released.
impl<'file> PrimaryImage<'file> {
    pub(super) fn open(file: &'file [u8]) -> Result<Self, Error> {
        let heif = LIBHEIF.as_ref().ok_or(Error::NotInstalled)?;
        unsafe {
            let context = (heif.context_alloc)();
            let mut primary = Self {
                heif,
                context,
                handle: null_mut(),
                file: PhantomData,
            };
            // Decode on the calling thread, so that each image uses only one core.
            if let Some(set_threads) = heif.set_threads {
                set_threads(context, 0);
            }

            let status = (heif.context_read_from_memory_without_copy)(context, file.as_ptr(), file.len(), null());
            primary.check(status)?;
            let status = (heif.context_get_primary_image_handle)(context, &mut primary.handle);
            primary.check(status)?;
            Ok(primary)
        }
    }

    /// Converts the status that a libheif function returned to a `Result`.
    fn check(&self, Status { code, subcode, message }: Status) -> Result<(), Error> {
        let text = |text: *const c_char| unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned();
        match (code, subcode) {
            (0, _) => Ok(()),
            (ERROR_PLUGIN_LOADING, _) | (_, SUBERROR_UNSUPPORTED_CODEC) => Err(Error::NoDecoder),
            (_, SUBERROR_END_OF_DATA) => Err(Error::Truncated),
            _ => Err(Error::Other {
                version: text(unsafe { (self.heif.get_version)() }),
                message: text(message),
            }),
        }
    }

    /// Returns the width and height of the upright image.
    pub(super) fn size(&self) -> (u32, u32) {
        let width = unsafe { (self.heif.image_handle_get_width)(self.handle) };
        let height = unsafe { (self.heif.image_handle_get_height)(self.handle) };
        (width.max(0) as u32, height.max(0) as u32)
    }

    pub(super) fn has_alpha(&self) -> bool {
        unsafe { (self.heif.image_handle_has_alpha_channel)(self.handle) != 0 }
    }

    pub(super) fn is_premultiplied(&self) -> bool {
        self.has_alpha() && unsafe { (self.heif.image_handle_is_premultiplied_alpha)(self.handle) != 0 }
    }

    pub(super) fn icc_profile(&self) -> Option<Vec<u8>> {
        let mut profile = metadata_buffer(unsafe { (self.heif.image_handle_get_raw_color_profile_size)(self.handle) })?;
        let status = unsafe { (self.heif.image_handle_get_raw_color_profile)(self.handle, profile.as_mut_ptr()) };
        (status.code == 0).then_some(profile)
    }

    /// Returns the code points of the color primaries and of the transfer function (ITU-T H.273).
    pub(super) fn cicp(&self) -> Option<(u8, u8)> {
        let mut nclx = null_mut();
        unsafe {
            (self.heif.image_handle_get_nclx_color_profile)(self.handle, &mut nclx);
            let found = nclx.as_ref().map(|nclx| (nclx.primaries as u8, nclx.transfer as u8))?;
            (self.heif.nclx_color_profile_free)(nclx);
            Some(found)
        }
    }

    /// Returns the Exif block, starting at its TIFF header.
    pub(super) fn exif(&self) -> Option<Vec<u8>> {
        let heif = self.heif;
        let mut id = 0;
        let count =
            unsafe { (heif.image_handle_get_list_of_metadata_block_IDs)(self.handle, c"Exif".as_ptr(), &mut id, 1) };
        if count <= 0 {
            return None;
        }

        let mut block = metadata_buffer(unsafe { (heif.image_handle_get_metadata_size)(self.handle, id) })?;
        unsafe { (heif.image_handle_get_metadata)(self.handle, id, block.as_mut_ptr()) };

        // The block begins with the offset of the TIFF header.
        let (offset, rest) = block.split_first_chunk()?;
        rest.get(u32::from_be_bytes(*offset) as usize..).map(<[u8]>::to_vec)
    }

    /// Whether the image is monochrome, with black at 16 and white at 235. Finding out requires decoding it.
    pub(super) fn is_limited_range_gray(&self) -> bool {
        let heif = self.heif;
        let mut image = null_mut();
        let mut nclx = null_mut();
        unsafe {
            if (heif.decode_image)(self.handle, &mut image, UNDEFINED_FORMAT, UNDEFINED_FORMAT, null()).code != 0 {
                return false;
            }
            (heif.image_get_nclx_color_profile)(image, &mut nclx);
            let is_limited = nclx.as_ref().is_some_and(|nclx| nclx.is_full_range == 0);
            let is_gray = (heif.image_get_colorspace)(image) == COLORSPACE_GRAY;
            if !nclx.is_null() {
                (heif.nclx_color_profile_free)(nclx);
            }
            (heif.image_release)(image);
            is_limited && is_gray
        }
    }

    /// Returns the size and the upright pixels: RGBA if the image has an alpha channel, and RGB otherwise.
    pub(super) fn decode(&self) -> Result<((u32, u32), Vec<u8>), Error> {
        let (layout, channels) = if self.has_alpha() {
            (INTERLEAVED_RGBA, 4)
        } else {
            (INTERLEAVED_RGB, 3)
        };
        let heif = self.heif;
        let mut image = null_mut();
        let mut pixels = Vec::new();

        unsafe {
            let status = (heif.decode_image)(self.handle, &mut image, COLORSPACE_RGB, layout, null());
            self.check(status)?;

            let width = (heif.image_get_width)(image, CHANNEL_INTERLEAVED).max(0) as usize;
            let height = (heif.image_get_height)(image, CHANNEL_INTERLEAVED).max(0) as usize;
            let mut stride = 0;
            let plane = (heif.image_get_plane_readonly)(image, CHANNEL_INTERLEAVED, &mut stride);
            let stride = stride.max(0) as usize;
            let row_bytes = width * channels;

            if !plane.is_null() && stride >= row_bytes {
                pixels.reserve_exact(row_bytes * height);
                for y in 0..height {
                    pixels.extend_from_slice(std::slice::from_raw_parts(plane.add(y * stride), row_bytes));
                }
            }
            (heif.image_release)(image);
            Ok(((width as u32, height as u32), pixels))
        }
    }
}

impl Drop for PrimaryImage<'_> {
    fn drop(&mut self) {
        // SAFETY: the handle and the context are not used after this.
        unsafe {
            if !self.handle.is_null() {
                (self.heif.image_handle_release)(self.handle);
            }
            (self.heif.context_free)(self.context);
        }
    }
}

/// Allocates a zeroed buffer, unless `bytes` is 0 or exceeds [`MAX_METADATA_BYTES`].
fn metadata_buffer(bytes: usize) -> Option<Vec<u8>> {
    (1..=MAX_METADATA_BYTES).contains(&bytes).then(|| vec![0; bytes])
}
