//! The files that belong to a picture and lie beside it: sidecars, the edits of Apple Photos, labels, the film of a live photo. Blocks.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use omma_common::file_attributes::Attributes;

use crate::kind::{Kind, of_name};
use crate::sources::picture_file::PictureFile;
use crate::sources::stamp::Stamp;
use crate::sources::{live_photo, sidecars};

/// Extensions of files that describe the picture with their name.
const DESCRIPTIONS: [&str; 9] = ["aae", "txt", "xml", "pp3", "dop", "cos", "thm", "wav", "srt"];
const FILMS: [&str; 2] = ["mov", "mp4"];

/// The folders that were looked at.
#[derive(Default)]
pub(super) struct Neighbourhoods(HashMap<PathBuf, Neighbourhood>);

struct Neighbourhood {
    files: HashSet<PathBuf>,
    /// How many pictures each companion belongs to.
    claims: HashMap<PathBuf, usize>,
}

pub(super) struct Companions {
    pub(super) all: Vec<PathBuf>,
    /// Those that belong to no other picture.
    pub(super) own: Vec<PathBuf>,
}

impl Neighbourhoods {
    pub(super) fn of(&mut self, picture: &Path) -> Companions {
        let folder = picture.parent().unwrap_or(picture);
        let around = self
            .0
            .entry(folder.to_owned())
            .or_insert_with(|| Neighbourhood::of(folder));
        let all = around.companions(picture);
        Companions {
            own: all
                .iter()
                .filter(|one| around.claims.get(*one) <= Some(&1))
                .cloned()
                .collect(),
            all,
        }
    }
}

impl Neighbourhood {
    fn of(folder: &Path) -> Self {
        let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
        let files = entries
            .filter(|entry| entry.file_type().is_ok_and(|kind| !kind.is_dir()))
            .map(|entry| entry.path())
            .collect();
        let mut around = Self {
            files,
            claims: HashMap::new(),
        };
        let pictures = around.files.iter().filter(|path| of_name(path) != Kind::Other);
        for companion in Vec::from_iter(pictures.flat_map(|picture| around.companions(picture))) {
            *around.claims.entry(companion).or_default() += 1;
        }
        around
    }

    /// Sidecars come in the order in which they are read.
    fn companions(&self, picture: &Path) -> Vec<PathBuf> {
        let is_photo = of_name(picture) == Kind::Picture;
        let extensions = DESCRIPTIONS.iter().chain(FILMS.iter().filter(|_| is_photo));
        let extensions = extensions.flat_map(|one| [(*one).to_owned(), one.to_uppercase()]);
        let others = extensions.flat_map(|one| [picture.with_extension(&one), picture.with_added_extension(&one)]);
        // Further versions of darktable.
        let version = |number: u8| {
            let mut name = picture.file_stem().unwrap_or_default().to_owned();
            name.push(format!(
                "_{number:02}.{}.xmp",
                picture.extension().unwrap_or_default().display()
            ));
            picture.with_file_name(name)
        };
        let others = others.chain((1..10).map(version));
        let is_companion =
            |path: &PathBuf| self.files.contains(path) && (of_name(path) != Kind::Film || is_live_film(path));
        let mut seen = HashSet::new();
        sidecars::candidates(picture)
            .into_iter()
            .chain(others)
            .filter(|path| is_companion(path) && seen.insert(path.clone()))
            .collect()
    }
}

fn is_live_film(path: &Path) -> bool {
    let stamp = path
        .metadata()
        .map(|metadata| Stamp::from(&metadata))
        .unwrap_or_default();
    live_photo::is_film_of_one(&PictureFile {
        path: path.to_owned(),
        name: path.to_owned(),
        stamp,
        ..PictureFile::default()
    })
}

impl Companions {
    /// What the sidecars say.
    pub(super) fn facts(&self) -> Attributes {
        sidecars::read(&self.all)
    }

    /// Those of which [`Companions::facts`] says nothing, or not all.
    pub(super) fn unread(&self) -> impl Iterator<Item = &PathBuf> {
        let is_cut_off = |path: &Path| path.metadata().is_ok_and(|found| found.len() > sidecars::MAX_BYTES);
        self.all
            .iter()
            .filter(move |path| is_cut_off(path) || sidecars::read(std::slice::from_ref(path)).is_empty())
    }
}
