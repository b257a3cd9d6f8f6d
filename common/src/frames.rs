//! The attributes that make an image a frame of a video or a camera stream. [`VIDEO`] and [`SECOND`] are ordinary
//! attributes, and the others are file attributes.

/// The ID of the video, or the name of the camera.
pub const VIDEO: &str = "video";
/// The frame's position in the video, in seconds. For a camera, it is the Unix time.
pub const SECOND: &str = "second";
/// The frame's number among the stored frames of its video, counted from 1 like the pages of a document.
pub const PAGE: &str = "page";
/// The position in seconds at which the next stored frame begins, or the video ends. Absent for a camera.
pub const END_SECOND: &str = "end_second";
/// The length of the video, in seconds. Absent for a camera.
pub const DURATION: &str = "duration";
/// The text of the subtitles that are shown with the frame.
pub const SUBTITLES: &str = "subtitles";
/// A flag that marks the frames of a camera.
pub const LIVE: &str = "live";

/// The maximum size of [`SUBTITLES`].
pub const MAX_SUBTITLE_BYTES: usize = 4 << 10;
