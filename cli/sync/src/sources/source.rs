//! What the command line asks to index: a folder, single files, a bucket, or pictures with URLs.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use omma_cli_common::http_client::without_password;
use omma_cli_common::store::{BackupLocation, ObjectInfo, Purpose, Store, is_bucket, other_endpoint};

use super::failure::Failure;
use super::left_out::LeftOutReason;
use super::origin::Origin;
use super::picture_file::{FileSelection, Listing, PictureFile, list_files, list_selected, real_parent};
use super::stamp::Stamp;
use super::web::WebClient;
use crate::error::{SyncError, blocking};
use crate::ids::{id_of, id_of_url};
use crate::kind::{self, Kind};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Source {
    Folder(PathBuf),
    Files(Vec<PathBuf>),
    Bucket(BackupLocation),
    /// URLs, and the real path of the file that lists them.
    Urls(Vec<String>, Option<PathBuf>),
}

impl Source {
    /// `list`: a file with URLs, instead of `paths`.
    pub(crate) fn of(paths: &[PathBuf], list: Option<&Path>) -> Result<Self, SyncError> {
        if let Some(list) = list {
            let text = std::fs::read_to_string(list).map_err(SyncError::reading(list))?;
            let urls = parse_urls(&text).map_err(|why| SyncError::Usage(format!("{}: {why}", list.display())))?;
            // All lists that come through a pipe have one name, so it does not tell whose images are whose.
            let file = list
                .canonicalize()
                .ok()
                .filter(|file| file.is_file() && !file.starts_with("/dev/fd"));
            return Ok(Self::Urls(urls, file));
        }
        let urls: Vec<String> = paths
            .iter()
            .filter(|path| is_url(path))
            .map(|p| p.display().to_string())
            .collect();
        match paths {
            // A link may be switched to another folder while this one is watched.
            [folder] if folder.is_dir() => folder
                .canonicalize()
                .map(Self::Folder)
                .map_err(SyncError::reading(folder)),
            [url] if is_bucket(url) => BackupLocation::parse(url).map(Self::Bucket).map_err(SyncError::Usage),
            _ if !urls.is_empty() && urls.len() == paths.len() => Ok(Self::Urls(unique(urls), None)),
            paths => match paths.iter().find(|path| !path.is_file()) {
                None => Ok(Self::Files(paths.to_vec())),
                Some(folder) if folder.is_dir() || is_bucket(folder) || is_url(folder) => {
                    let why = "index one folder or bucket at a time, or only files, or only URLs";
                    Err(SyncError::Usage(format!(
                        "{}: {why}; --prefix keeps their ids apart",
                        folder.display()
                    )))
                }
                Some(path) if path.to_string_lossy().contains("://") => {
                    let why = "only s3://, https:// and http:// are supported";
                    Err(SyncError::Usage(format!("{}: {why}", path.display())))
                }
                Some(path) => Err(SyncError::Usage(format!("no such file or folder: {}", path.display()))),
            },
        }
    }

    /// Whether the source is complete, so that a picture that it no longer has counts as deleted.
    pub(crate) fn is_whole(&self) -> bool {
        matches!(self, Self::Folder(_) | Self::Bucket(_) | Self::Urls(_, Some(_)))
    }

    /// Opens the bucket, if it is one.
    pub(crate) async fn open(&self) -> Result<Origin, SyncError> {
        Ok(match self {
            Self::Folder(_) | Self::Files(_) => Origin::Disk,
            Self::Bucket(url) => Origin::Bucket(Box::new(Store::open(url.clone(), Purpose::Pictures).await?)),
            Self::Urls(..) => Origin::Web(Box::new(WebClient::new()?)),
        })
    }

    /// Real path of the folder, or of the folder that contains all the files, if there is one; the URL of a bucket. The
    /// record of indexed files is kept by it.
    pub(crate) fn folder(&self) -> Option<PathBuf> {
        let real = |folder: &Path| folder.canonicalize().unwrap_or_else(|_| folder.to_owned());
        match self {
            Self::Folder(folder) => Some(real(folder)),
            Self::Files(files) => {
                let mut folders = files.iter().map(|file| real_parent(file));
                let first = folders.next()?;
                folders.all(|other| other == first).then_some(first)
            }
            // Two servers may each have a bucket of this name.
            Self::Bucket(url) => Some(match other_endpoint() {
                Some(server) => url.to_string().replacen("s3:/", &server, 1).into(),
                None => url.to_string().into(),
            }),
            Self::Urls(_, Some(list)) => Some(list.clone()),
            Self::Urls(_, None) => Some("https://".into()),
        }
    }

    /// Real path of the nearest folder that contains everything, on this machine.
    pub(crate) fn common_folder(&self) -> Option<PathBuf> {
        match self {
            Self::Folder(_) => self.folder(),
            Self::Files(files) => files.iter().map(|file| real_parent(file)).reduce(|common, folder| {
                common
                    .ancestors()
                    .find(|above| folder.starts_with(above))
                    .unwrap_or(Path::new("/"))
                    .to_owned()
            }),
            Self::Bucket(_) | Self::Urls(..) => None,
        }
    }

    pub(crate) async fn list(&self, origin: &Origin, selection: &Arc<FileSelection>) -> Result<Listing, SyncError> {
        let mut listing = match (self, origin) {
            (Self::Bucket(url), Origin::Bucket(store)) => {
                let mut listing = Listing::default();
                let objects = store.list().await?;
                let url = url.to_string();
                if objects.is_empty() && url.trim_start_matches("s3://").contains('/') {
                    let why = "name a folder of the bucket, not a single object";
                    return Err(SyncError::Failed(format!("there are no objects below {url}/: {why}")));
                }
                for object in objects {
                    add_object(&mut listing, selection, &url, &object);
                }
                listing.finish()
            }
            (Self::Urls(urls, _), _) => {
                let file = |url: &String| {
                    let name = without_password(url);
                    let id = id_of_url(&selection.prefix, &name);
                    PictureFile {
                        id,
                        path: url.into(),
                        name: name.into(),
                        ..PictureFile::default()
                    }
                };
                Listing {
                    files: urls.iter().map(file).collect(),
                    ..Listing::default()
                }
                .finish()
            }
            (source, _) => {
                let source = source.clone();
                let selection = selection.clone();
                let list = move || match &source {
                    Self::Folder(folder) => list_selected(folder, &selection),
                    Self::Files(files) => list_files(files, &selection),
                    _ => Listing::default(),
                };
                blocking("listing the folder", list).await?
            }
        };
        if selection.no_videos {
            let videos = super::picture_file::take_videos(&mut listing.containers);
            listing.leave_out_videos(videos, LeftOutReason::NoVideos);
        }
        Ok(listing)
    }
}

/// Adds an object of a bucket. Only its name says what it is: a request for each object would take long.
fn add_object(listing: &mut Listing, selection: &FileSelection, bucket: &str, object: &ObjectInfo) {
    let text = &object.name;
    let name = Path::new(&object.name);
    let stamp = Stamp {
        bytes: object.bytes,
        modified: object.modified,
    };
    if let Some((path, why)) = selection.exclude.reason_within(name) {
        return listing.left_out.add(why, &path.to_string_lossy());
    }
    let file = PictureFile {
        id: String::new(),
        path: format!("{bucket}/{text}").into(),
        name: name.into(),
        stamp,
        ..PictureFile::default()
    };
    if object.has_odd_key() {
        // `id_of` would give `a//b` the id of `a/b`.
        let id = id_of_url(&selection.prefix, text);
        listing.others.push(id.clone());
        if stamp.bytes > 0 && kind::of_name(name) != Kind::Other {
            let reason = "its key has \"//\", a part \".\" or \"..\", or a control character: rename it".to_owned();
            listing.failures.push(Failure { id: id.clone(), reason });
            listing.unopened.push(PictureFile { id, ..file });
        }
    } else if stamp.bytes > 0 {
        listing.add(kind::of_name(name), &selection.prefix, name, file);
    } else {
        // Some programs leave empty objects as marks for folders.
        listing.others.push(id_of(&selection.prefix, name));
    }
}

fn is_url(path: &Path) -> bool {
    path.to_str()
        .is_some_and(|text| text.starts_with("http://") || text.starts_with("https://"))
}

/// One URL in each line. Empty lines, and those that begin with '#', are ignored.
fn parse_urls(text: &str) -> Result<Vec<String>, String> {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim).enumerate();
    let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let url = |(at, line): (usize, &str)| match is_url(Path::new(line)) {
        true => Ok(line.to_owned()),
        false => Err(format!(
            "line {}: {line:?} is not a URL that begins with http:// or https://",
            at + 1
        )),
    };
    lines.map(url).collect::<Result<Vec<_>, _>>().map(unique)
}

fn unique(urls: Vec<String>) -> Vec<String> {
    let mut seen = HashSet::new();
    urls.into_iter().filter(|url| seen.insert(url.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sources::left_out::{Exclude, parse_pattern};

    fn of(paths: &[PathBuf]) -> Result<Source, SyncError> {
        Source::of(paths, None)
    }

    #[test]
    fn one_folder_or_several_files() {
        let folder = tempfile::tempdir().unwrap();
        let [a, b] = ["a.jpg", "b.jpg"].map(|name| folder.path().join(name));
        [&a, &b].iter().for_each(|path| std::fs::write(path, "x").unwrap());
        let root = folder.path().canonicalize().unwrap();
        assert_eq!(of(std::slice::from_ref(&root)).unwrap(), Source::Folder(root.clone()));
        let files = of(&[a.clone(), b.clone()]).unwrap();
        assert_eq!(
            (&files, files.folder()),
            (&Source::Files(vec![a.clone(), b]), root.canonicalize().ok())
        );
        std::fs::create_dir(root.join("sub")).unwrap();
        let other = root.join("sub/c.jpg");
        std::fs::write(&other, "x").unwrap();
        let two = of(&[a.clone(), other]).unwrap();
        assert_eq!(
            (two.folder(), two.common_folder()),
            (None, root.canonicalize().ok()),
            "they are of two folders"
        );
        assert!(of(&[a.clone(), root.clone()]).is_err_and(|e| e.to_string().contains("one folder")));
        assert!(of(&[a, "https://a/b.jpg".into()]).is_err_and(|e| e.to_string().contains("only URLs")));
        assert!(of(&[root.join("none")]).is_err_and(|e| e.to_string().contains("no such file")));
    }

    #[test]
    fn buckets_and_urls_are_recognised() {
        let bucket = of(&["s3://photos/2024/".into()]).unwrap();
        assert!(bucket.folder().unwrap().ends_with("photos/2024"));
        assert!(matches!(of(&["s3://x".into()]), Err(SyncError::Usage(_))));
        assert!(of(&["gs://photos".into()]).is_err_and(|e| e.to_string().contains("only s3://")));
        let urls = ["https://a/b.jpg", "http://a/c.jpg", "https://a/b.jpg"];
        let source = of(&urls.map(PathBuf::from)).unwrap();
        assert_eq!(source, Source::Urls(vec![urls[0].into(), urls[1].into()], None));
        assert!(!source.is_whole());
        assert_eq!(
            parse_urls("\u{feff}# mine\r\n\r\n https://a/b.jpg\r\n").unwrap(),
            ["https://a/b.jpg"]
        );
        assert!(parse_urls("https://a\nb.jpg").unwrap_err().contains("line 2"));
    }

    #[test]
    fn objects_are_chosen_by_name() {
        let exclude = Exclude::new(vec![parse_pattern("drafts").unwrap()], Path::new("s3://abc"));
        let mut listing = Listing::default();
        let selection = FileSelection {
            prefix: "p/".into(),
            exclude,
            ..FileSelection::default()
        };
        for (name, bytes) in [
            ("a/b.jpg", 5),
            ("a", 0),
            ("0123", 5),
            ("a/drafts/c.jpg", 5),
            ("n.txt", 5),
            ("f.mp4", 5),
            ("x.psd", 5),
        ] {
            add_object(
                &mut listing,
                &selection,
                "s3://abc",
                &ObjectInfo {
                    name: name.into(),
                    bytes,
                    modified: 1,
                },
            );
        }
        let files: Vec<_> = listing
            .files
            .iter()
            .map(|file| (file.id.as_str(), file.path.to_str().unwrap()))
            .collect();
        assert_eq!(files, [("p/a/b.jpg", "s3://abc/a/b.jpg"), ("p/0123", "s3://abc/0123")]);
        let counts = [LeftOutReason::Excluded, LeftOutReason::NoPicture].map(|why| listing.left_out.count(why));
        assert_eq!(
            (counts, listing.containers.len(), listing.unreadable.len()),
            ([1, 1], 1, 1)
        );
    }
}
