//! Checks that nothing is lost with a file, by the files themselves. Blocks.

use std::collections::HashMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use omma_client::proto::Image;
use omma_common::duplicates::{File, extras};
use omma_common::file_attributes::{Attributes, FILE_DIGEST, from_json};
use omma_decode::Renderer;

use super::companions::{Companions, Neighbourhoods};
use super::folders::Folders;
use super::{Going, Why};
use crate::ids::{container_of, file_of};
use crate::kind::is_archive;
use crate::sources::sidecars::merged;
use crate::sources::stamp::digest_of;

/// Largest file whose pixels are compared, in bytes.
const MOST_BYTES: u64 = 1 << 30;

/// A file as it was when it was read.
#[derive(Debug, Clone)]
pub(super) struct Seen {
    pub(super) path: PathBuf,
    pub(super) digest: blake3::Hash,
    state: State,
}

/// Whatever is done to a file changes this.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct State {
    /// The device and the inode.
    file: (u64, u64),
    names: u64,
    bytes: u64,
    times: [i64; 4],
}

impl State {
    fn of(path: &Path) -> std::io::Result<Self> {
        let now = path.metadata()?;
        let times = [now.mtime(), now.mtime_nsec(), now.ctime(), now.ctime_nsec()];
        Ok(Self { file: (now.dev(), now.ino()), names: now.nlink(), bytes: now.len(), times })
    }
}

impl Seen {
    fn is_unchanged(&self) -> bool {
        State::of(&self.path).is_ok_and(|now| now == self.state)
    }

    fn bytes(&self) -> Result<Vec<u8>, Why> {
        match self.state.bytes {
            0..=MOST_BYTES => std::fs::read(&self.path).map_err(unreadable),
            _ => Err(Why::Unreadable("it is too large to be compared".to_owned())),
        }
    }
}

/// A file that may go.
pub(super) struct Checked {
    pub(super) going: Going,
    pub(super) image: Image,
    /// The picture, and then its companions.
    pub(super) files: Vec<Seen>,
    kept: Vec<Seen>,
}

impl Checked {
    /// The user may have taken hours to answer.
    pub(super) fn is_unchanged(&self) -> Result<(), Why> {
        self.kept.iter().all(Seen::is_unchanged).then_some(()).ok_or(Why::KeptChanged)?;
        self.files.iter().all(Seen::is_unchanged).then_some(()).ok_or(Why::Changed)
    }
}

pub(super) struct Checker {
    folders: Folders,
    is_chosen_by_hand: bool,
    around: Neighbourhoods,
    seen: HashMap<PathBuf, Seen>,
    renderer: Renderer,
}

fn unreadable(error: std::io::Error) -> Why {
    Why::Unreadable(error.to_string())
}

impl Checker {
    pub(super) fn new(folders: Folders, is_chosen_by_hand: bool) -> Self {
        Self {
            folders,
            is_chosen_by_hand,
            around: Neighbourhoods::default(),
            seen: HashMap::new(),
            renderer: Renderer::default(),
        }
    }

    /// `None` if its file is not in the folders that the user has named.
    pub(super) fn check(&mut self, spare: &Image, kept: &Image) -> Result<Option<Checked>, Why> {
        if [spare, kept].iter().any(|image| container_of(&image.id).is_some_and(|file| is_archive(Path::new(file)))) {
            return Err(Why::PartOfFile);
        }
        let (mut paths, of_kept) = (self.folders.files(file_of(&spare.id)), self.folders.files(file_of(&kept.id)));
        if !paths.is_empty() && !paths.iter().any(|path| self.folders.may_free(path)) {
            return Ok(None);
        }
        paths.retain(|path| self.folders.may_free(path));
        let [file] = <[Seen; 1]>::try_from(self.as_indexed(spare, &paths, [Why::NotFound, Why::Changed])?)
            .or(Err(Why::InSeveralFolders))?;
        let stays = self.as_indexed(kept, &of_kept, [Why::KeptNotFound, Why::KeptChanged])?;
        let stays = stays.into_iter().find(|other| other.state.file != file.state.file).ok_or(Why::SameFile)?;
        if file.state.names > 1 || file.path.is_symlink() || self.folders.is_linked(&file.path) {
            return Err(Why::Linked);
        }
        // One frame says nothing of its film.
        if file.digest != stays.digest
            && (spare.file_attributes.contains_key("page") || container_of(&spare.id).is_some())
        {
            return Err(Why::PartOfFile);
        }
        let real = stays.path.canonicalize().map_err(unreadable)?;
        let [own, theirs] = [&file.path, &real].map(|path| self.around.of(path));
        let (mut files, mut kept) = (vec![file], vec![stays]);
        files.extend(self.see_all(&own.own)?);
        kept.extend(self.see_all(&theirs.all)?);
        if !self.is_chosen_by_hand {
            self.has_nothing_more(&files[0], &own, &kept, &theirs)?;
        }
        let (companions, bytes) = (own.own, files.iter().map(|one| one.state.bytes).sum());
        let going =
            Going { id: file_of(&spare.id).to_owned(), path: files[0].path.clone(), kept: real, companions, bytes };
        Ok(Some(Checked { going, image: spare.clone(), files, kept }))
    }

    /// Those of `paths` that have the bytes of `image`; at least one. The errors are for none at all, and for other bytes.
    fn as_indexed(
        &mut self,
        image: &Image,
        paths: &[PathBuf],
        [not_found, changed]: [Why; 2],
    ) -> Result<Vec<Seen>, Why> {
        let of_whole = File(&image.file_attributes).text(FILE_DIGEST).and_then(|hex| blake3::Hash::from_hex(hex).ok());
        let digest = of_whole.or_else(|| blake3::Hash::from_slice(&image.content_digest).ok());
        let mut seen = self.see_all(paths)?;
        seen.retain(|one| Some(one.digest) == digest);
        if seen.is_empty() { Err(if paths.is_empty() { not_found } else { changed }) } else { Ok(seen) }
    }

    fn see_all(&mut self, paths: &[PathBuf]) -> Result<Vec<Seen>, Why> {
        let see = |path: &PathBuf| {
            if !self.seen.contains_key(path) {
                let (state, digest) = (State::of(path)?, digest_of(path)?);
                self.seen.insert(path.clone(), Seen { path: path.clone(), digest, state });
            }
            Ok(self.seen[path].clone())
        };
        paths.iter().map(see).collect::<std::io::Result<_>>().map_err(unreadable)
    }

    /// `kept`: the file that stays, and then those of `theirs`.
    fn has_nothing_more(
        &mut self,
        file: &Seen,
        own: &Companions,
        kept: &[Seen],
        theirs: &Companions,
    ) -> Result<(), Why> {
        let is_identical = file.digest == kept[0].digest;
        let [inside, inside_kept] = if is_identical { Default::default() } else { self.compare(file, &kept[0])? };
        let area =
            |facts: &Attributes| File(facts).integer("width").zip(File(facts).integer("height")).map(|(w, h)| w * h);
        let mut more = Vec::from_iter((area(&inside) > area(&inside_kept)).then(|| "pixels".to_owned()));
        let [facts, facts_of_kept] =
            [(inside, own), (inside_kept, theirs)].map(|(inside, beside)| merged([inside, beside.facts()]));
        more.extend(extras(File(&facts), File(&facts_of_kept), is_identical).into_iter().map(str::to_owned));
        let unread = self.see_all(&Vec::from_iter(own.unread().cloned()))?;
        let unique = unread.iter().filter(|one| kept.iter().all(|other| other.digest != one.digest));
        more.extend(unique.map(|one| one.path.file_name().unwrap_or_default().display().to_string()));
        if more.is_empty() { Ok(()) } else { Err(Why::HasMore(more)) }
    }

    /// What two files know, if their pictures agree.
    fn compare(&mut self, file: &Seen, kept: &Seen) -> Result<[Attributes; 2], Why> {
        let comparison = self.renderer.compare(&file.bytes()?, &kept.bytes()?).map_err(Why::Unreadable)?;
        comparison.difference.map_or(Ok(comparison.facts.each_ref().map(from_json)), |(x, y)| Err(Why::Differs(x, y)))
    }
}
