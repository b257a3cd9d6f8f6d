//! The system's libheif, 1.12 or later, which is opened when the program runs. Types and numbers are those of its `heif.h`.

#![allow(unsafe_code, non_snake_case)]

use std::ffi::{CStr, c_char, c_int, c_void};
use std::marker::PhantomData;
use std::ptr::{null, null_mut};
use std::sync::LazyLock;

use libloading::Library;

const NAMES: [&str; 4] = [
    "libheif.so.1",
    "libheif.1.dylib",
    "/opt/homebrew/lib/libheif.1.dylib",
    "/usr/local/lib/libheif.1.dylib",
];
const COLOURSPACE_RGB: c_int = 1;
const COLOURSPACE_GRAY: c_int = 2;
const AS_CODED: c_int = 99;
const INTERLEAVED_RGB: c_int = 10;
const INTERLEAVED_RGBA: c_int = 11;
const CHANNEL_INTERLEAVED: c_int = 10;
/// Error codes and subcodes.
const PLUGIN_LOADING: c_int = 11;
const END_OF_DATA: c_int = 100;
const UNSUPPORTED_CODEC: c_int = 3000;
/// Largest colour profile or Exif data that is read, in bytes.
const MAX_METADATA_BYTES: usize = 4 << 20;

type Object = *mut c_void;

#[repr(C)]
struct Status {
    code: c_int,
    subcode: c_int,
    message: *const c_char,
}

/// The first fields of `heif_color_profile_nclx`.
#[repr(C)]
struct ColourCodes {
    version: u8,
    primaries: c_int,
    transfer: c_int,
    matrix: c_int,
    is_full_range: u8,
}

macro_rules! functions {
    ($($name:ident($($argument:ty),*) $(-> $result:ty)?;)*) => {
        struct Functions {
            $($name: unsafe extern "C" fn($($argument),*) $(-> $result)?,)*
            /// Since 1.13.
            set_threads: Option<unsafe extern "C" fn(Object, c_int)>,
        }

        impl Functions {
            /// # Safety
            /// `library` must be libheif.
            unsafe fn of(library: &'static Library) -> Option<Self> {
                // SAFETY: the signatures are the library's, which is never closed.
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
    image_handle_get_nclx_color_profile(Object, *mut *mut ColourCodes) -> Status;
    nclx_color_profile_free(*mut ColourCodes);
    image_handle_get_list_of_metadata_block_IDs(Object, *const c_char, *mut u32, c_int) -> c_int;
    image_handle_get_metadata_size(Object, u32) -> usize;
    image_handle_get_metadata(Object, u32, *mut u8) -> Status;
    decode_image(Object, *mut Object, c_int, c_int, *const c_void) -> Status;
    image_get_width(Object, c_int) -> c_int;
    image_get_height(Object, c_int) -> c_int;
    image_get_plane_readonly(Object, c_int, *mut c_int) -> *const u8;
    image_get_colorspace(Object) -> c_int;
    image_get_nclx_color_profile(Object, *mut *mut ColourCodes) -> Status;
    image_release(Object);
}

static LIBHEIF: LazyLock<Option<Functions>> = LazyLock::new(|| {
    // SAFETY: a library of this name is libheif. `heif_init` has this signature, and loads the decoders that are plugins.
    unsafe {
        let library = Box::leak(Box::new(NAMES.iter().find_map(|name| Library::new(*name).ok())?));
        if let Ok(init) = library.get::<unsafe extern "C" fn(*const c_void) -> Status>("heif_init") {
            init(null());
        }
        Functions::of(library)
    }
});

/// Opens libheif and its plugins now, since a sandbox could not do that later. Returns whether it is installed.
pub fn load() -> bool {
    LIBHEIF.is_some()
}

pub(super) enum Error {
    NotInstalled,
    NoDecoder,
    Truncated,
    Other { version: String, message: String },
}

/// The main picture of a file.
pub(super) struct Primary<'file> {
    heif: &'static Functions,
    context: Object,
    /// Only null while `open` runs.
    handle: Object,
    file: PhantomData<&'file [u8]>,
}

// SAFETY of all calls below: context and handle live as long as `self`, and the file outlives them. Each buffer has the size that
// the library has named for it, and what the library returns is only read before it is released.
impl<'file> Primary<'file> {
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
            // Each picture has one core.
            heif.set_threads.inspect(|set| set(context, 0));
            primary.check((heif.context_read_from_memory_without_copy)(
                context,
                file.as_ptr(),
                file.len(),
                null(),
            ))?;
            let status = (heif.context_get_primary_image_handle)(context, &mut primary.handle);
            primary.check(status).map(|()| primary)
        }
    }

    fn check(&self, Status { code, subcode, message }: Status) -> Result<(), Error> {
        let text = |text: *const c_char| unsafe { CStr::from_ptr(text) }.to_string_lossy().into_owned();
        match (code, subcode) {
            (0, _) => Ok(()),
            (PLUGIN_LOADING, _) | (_, UNSUPPORTED_CODEC) => Err(Error::NoDecoder),
            (_, END_OF_DATA) => Err(Error::Truncated),
            _ => Err(Error::Other {
                version: text(unsafe { (self.heif.get_version)() }),
                message: text(message),
            }),
        }
    }

    /// Width and height, upright.
    pub(super) fn size(&self) -> (u32, u32) {
        let Functions {
            image_handle_get_width: width,
            image_handle_get_height: height,
            ..
        } = self.heif;
        unsafe { (width(self.handle).max(0) as u32, height(self.handle).max(0) as u32) }
    }

    pub(super) fn has_alpha(&self) -> bool {
        unsafe { (self.heif.image_handle_has_alpha_channel)(self.handle) != 0 }
    }

    pub(super) fn is_premultiplied(&self) -> bool {
        self.has_alpha() && unsafe { (self.heif.image_handle_is_premultiplied_alpha)(self.handle) != 0 }
    }

    pub(super) fn profile(&self) -> Option<Vec<u8>> {
        let mut profile = buffer(unsafe { (self.heif.image_handle_get_raw_color_profile_size)(self.handle) })?;
        let status = unsafe { (self.heif.image_handle_get_raw_color_profile)(self.handle, profile.as_mut_ptr()) };
        (status.code == 0).then_some(profile)
    }

    /// The numbers of the primaries and of the transfer function, by ITU-T H.273.
    pub(super) fn colour_codes(&self) -> Option<(u8, u8)> {
        let mut codes = null_mut();
        unsafe {
            (self.heif.image_handle_get_nclx_color_profile)(self.handle, &mut codes);
            let found = codes
                .as_ref()
                .map(|codes| (codes.primaries as u8, codes.transfer as u8))?;
            (self.heif.nclx_color_profile_free)(codes);
            Some(found)
        }
    }

    /// From its TIFF header on.
    pub(super) fn exif(&self) -> Option<Vec<u8>> {
        let (heif, handle, mut id) = (self.heif, self.handle, 0);
        let count = unsafe { (heif.image_handle_get_list_of_metadata_block_IDs)(handle, c"Exif".as_ptr(), &mut id, 1) };
        let mut block = buffer(if count > 0 {
            unsafe { (heif.image_handle_get_metadata_size)(handle, id) }
        } else {
            0
        })?;
        unsafe { (heif.image_handle_get_metadata)(handle, id, block.as_mut_ptr()) };
        let (offset, rest) = block.split_first_chunk()?;
        rest.get(u32::from_be_bytes(*offset) as usize..).map(<[u8]>::to_vec)
    }

    /// Whether it is coded in gray alone, with black at 16 and white at 235. This decodes it.
    pub(super) fn is_limited_gray(&self) -> bool {
        let (heif, mut image, mut codes) = (self.heif, null_mut(), null_mut());
        unsafe {
            if (heif.decode_image)(self.handle, &mut image, AS_CODED, AS_CODED, null()).code != 0 {
                return false;
            }
            (heif.image_get_nclx_color_profile)(image, &mut codes);
            let is_limited = codes.as_ref().is_some_and(|codes| codes.is_full_range == 0);
            let is_gray = (heif.image_get_colorspace)(image) == COLOURSPACE_GRAY;
            if !codes.is_null() {
                (heif.nclx_color_profile_free)(codes);
            }
            (heif.image_release)(image);
            is_limited && is_gray
        }
    }

    /// Width, height and the upright pixels: three bytes each, or four if it has alpha.
    pub(super) fn decode(&self) -> Result<((u32, u32), Vec<u8>), Error> {
        let (layout, channels) = if self.has_alpha() {
            (INTERLEAVED_RGBA, 4)
        } else {
            (INTERLEAVED_RGB, 3)
        };
        let (heif, mut image, mut stride, mut pixels) = (self.heif, null_mut(), 0, Vec::new());
        unsafe {
            self.check((heif.decode_image)(
                self.handle,
                &mut image,
                COLOURSPACE_RGB,
                layout,
                null(),
            ))?;
            let sides = [heif.image_get_width, heif.image_get_height];
            let [width, height] = sides.map(|side| side(image, CHANNEL_INTERLEAVED).max(0) as usize);
            let plane = (heif.image_get_plane_readonly)(image, CHANNEL_INTERLEAVED, &mut stride);
            let (row, stride) = (width * channels, stride.max(0) as usize);
            if !plane.is_null() && stride >= row {
                pixels.reserve_exact(row * height);
                (0..height)
                    .for_each(|y| pixels.extend_from_slice(std::slice::from_raw_parts(plane.add(y * stride), row)));
            }
            (heif.image_release)(image);
            Ok(((width as u32, height as u32), pixels))
        }
    }
}

impl Drop for Primary<'_> {
    fn drop(&mut self) {
        // SAFETY: nothing uses them afterwards.
        unsafe {
            if !self.handle.is_null() {
                (self.heif.image_handle_release)(self.handle);
            }
            (self.heif.context_free)(self.context);
        }
    }
}

fn buffer(bytes: usize) -> Option<Vec<u8>> {
    (1..=MAX_METADATA_BYTES).contains(&bytes).then(|| vec![0; bytes])
}
