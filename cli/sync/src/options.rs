//! The options of a run, which are the flags of `omma index`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use glob::Pattern;
use omma_cli_common::flags::{InCollection, parse_timeout};

use crate::attributes;
use crate::changes::missing_images::Prune;
use crate::ids::parse_prefix;
use crate::sources::left_out::{SERVICE_FOLDERS, parse_pattern};

/// What to index, into which collection, and how.
#[derive(Debug, Args)]
#[command(after_long_help = details())]
pub struct Options {
    /// A folder, with all its subfolders; single pictures or videos; a bucket (s3://BUCKET/PREFIX); or URLs of pictures.
    /// The path of a file within the folder or bucket becomes the image's id.
    #[arg(required_unless_present = "urls", value_name = "FOLDER, FILES or URL")]
    pub paths: Vec<PathBuf>,
    /// File with the URLs of pictures, one in each line. This machine fetches them, not the server. The URL becomes the
    /// id.
    #[arg(long, value_name = "FILE", conflicts_with = "paths")]
    pub urls: Option<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "its own flag has the help")]
    pub within: InCollection,
    /// Prefix of all ids, such as "camera-b/". It keeps pictures apart that have the same name in different folders.
    /// Later runs over the same folder keep this prefix unless you set another one, or "" for none.
    #[arg(long, value_name = "TEXT", value_parser = parse_prefix)]
    pub prefix: Option<String>,
    /// Leave out files and folders with this name ("*.cr2", "drafts") or path ("2019/*/small"). Can be repeated.
    #[arg(long, value_name = "GLOB", value_parser = parse_pattern)]
    pub exclude: Vec<Pattern>,
    /// Leave out videos.
    #[arg(long)]
    pub no_videos: bool,
    /// Longest time that ffmpeg may take for one video. A video also fails if ffmpeg takes a minute for one frame.
    #[arg(long, value_name = "TIME", default_value = "2h", value_parser = parse_timeout)]
    pub video_timeout: Duration,
    /// File with attributes of the pictures: a table or JSON Lines, see below.
    #[arg(long, value_name = "FILE")]
    pub attributes: Option<PathBuf>,
    /// Replace all attributes of the images that the --attributes file names. Without this flag, the attributes in the
    /// file are added to those that an image has.
    #[arg(long, requires = "attributes")]
    pub replace_attributes: bool,
    /// Replace images even if they may be another folder's. Without this flag, the command only replaces images that
    /// earlier runs on this machine have recorded for this folder, and for no other one. It keeps the others, and fails.
    #[arg(long)]
    pub replace: bool,
    /// The path that this folder had in earlier runs. The images of those runs become this folder's.
    #[arg(long, value_name = "FOLDER")]
    pub moved_from: Option<PathBuf>,
    /// Store pictures again whose images have expired. In a collection with an expiry attribute, deleted images count
    /// as expired, too.
    #[arg(long)]
    pub include_expired: bool,
    /// Delete images of this folder whose files are now missing or left out by a flag, as far as earlier runs on this
    /// machine recorded them. The command deletes nothing, and fails, if more files are missing than remain;
    /// --prune=most overrides this. --prune=all also deletes images of other folders. Nothing is deleted of a folder or
    /// subfolder that has no pictures: its disk may be missing.
    #[arg(long, value_name = "HOW MUCH", num_args = 0..=1, require_equals = true, default_missing_value = "few")]
    pub prune: Option<Prune>,
    /// Keep running until Ctrl-C, and index files that are added to the folder or changed. With --prune, also delete
    /// the images of deleted files. EVERY is the time between two checks of the folder, 2s if left out. If the
    /// collection is an alias that is switched, the next check indexes the folder into the new collection.
    #[arg(long, value_name = "EVERY", num_args = 0..=1, require_equals = true, default_missing_value = "2s",
        value_parser = parse_timeout)]
    pub watch: Option<Duration>,
    /// Read all files, even those with unchanged size and time.
    #[arg(long)]
    pub check_all: bool,
    /// Encode all pictures again, also those that are stored: after an update of Omma that reads some files better.
    /// Searches and writes go on meanwhile.
    #[arg(long)]
    pub reencode: bool,
    /// Exit with 0 even if some files failed or cannot be read, or no picture got its attributes. A run after which the
    /// collection has none of the pictures always fails.
    #[arg(long)]
    pub keep_going: bool,
}

fn details() -> String {
    format!(
        "Ids:\n  A path that is longer than 256 bytes (with the prefix) or not valid text is replaced by ~DIGEST/ and its end.\
         \n\nVideos:\n  Need ffmpeg on this machine. A frame every two seconds and one at each cut become images with ids like \
         video.mp4#t=12.0, and with the attributes \"video\" and \"second\". Frames like the one before are left out.\
         \n\nPages and archives:\n  Further pages of a PDF or TIFF and frames of a DICOM file get ids like scan.tif#page=2. The pictures in \
         ZIP and tar files get ids like photos.zip#2024/cat.jpg, and attributes from the .json, .txt and .cls files of their names \
         (WebDataset).\n\nWhat files know:\n  Filters can use taken, year, camera, folder, keywords, rating, width, height, format and \
         bytes. Sidecars (XMP, Google Takeout) win over a picture's own data, and your attributes over both.\
         \n\nBuckets:\n  AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL set the credentials, region and \
         endpoint, as for omma backup.\n\nLeft out, and listed at the end:\n  Hidden files and folders, and those of NAS, \
         sync and system programs: {}.\n  Links are followed; each folder is read once.\n\n{}",
        SERVICE_FOLDERS.join(", "),
        attributes::FORMAT
    )
}
