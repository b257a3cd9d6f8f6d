//! Finds what depends on an image from outside its own set of sidecars. All functions block.
//!
//! One walk over the indexed folders collects links, companions such as `labels/train/a.txt`, and documents that name
//! an image. Only findings about the *candidates*, the files that may be moved, are kept in memory.
//!
//! Names repeat: every camera produces `IMG_0001.jpg`. A companion or a mention is therefore attributed to the
//! *nearest* images of that name, which are those that share the deepest folder with it.

use std::collections::{HashMap, HashSet};
use std::io::{Error, Result};
use std::path::{Path, PathBuf};

use super::SkipReason;
use super::libraries::{UserFolders, databases_in, is_database};
use super::listing::{self, Entry, EntryKind, Listing};
use super::mentions::{Format, Scanner, Term};
use super::names::{self, name_key, stem_key, visible_key};
use crate::kind::extension;

/// The number of folders above an indexed folder that may belong to the same dataset.
const LEVELS_ABOVE_ROOT: usize = 3;
/// The most files and folders that one survey visits.
const MAX_ENTRIES: usize = 50_000_000;
/// The most neighbors of an indexed folder, on each level, that are searched for a catalog.
const MAX_NEIGHBORS: usize = 1_000;
/// The most media files with the same stem, on each side in path order, that an image is compared with.
const MAX_NAMESAKES: usize = 500;

/// Beginnings of the names of folders that hold deleted files, old versions or caches. Nothing in them is in use.
const UNUSED_FOLDERS: [&str; 11] = [
    "#recycle",
    "#snapshot",
    "$recycle.bin",
    ".git",
    ".recycle",
    ".snapshot",
    ".stversions",
    ".thumbnails",
    ".trash",
    "@recently-snapshot",
    "@recycle",
];

/// Extensions of tables in text form.
const TEXT_TABLES: [&str; 7] = ["csv", "json", "jsonl", "tsv", "xml", "yaml", "yml"];
/// Extensions of tables that may be compressed, so that a search of their bytes proves nothing.
const OPAQUE_TABLES: [&str; 10] = [
    "arrow", "feather", "gz", "h5", "hdf5", "mat", "npz", "ods", "parquet", "xlsx",
];

/// The places that a survey covers.
pub(super) struct Area<'a> {
    /// The canonical paths of the indexed folders.
    pub(super) roots: Vec<PathBuf>,
    /// The canonical paths of folders to leave out, such as the destination of the moves.
    pub(super) excluded: Vec<PathBuf>,
    pub(super) user: &'a UserFolders,
}

/// A database, and the terms that occur in it.
struct Catalog {
    path: PathBuf,
    terms: HashSet<Term>,
}

/// A media file that has the stem of a candidate.
struct Namesake {
    path: PathBuf,
    is_in_image_folder: bool,
}

/// The files that depend on the candidates.
#[derive(Default)]
pub(super) struct Survey {
    /// The canonical paths that symbolic links lead to.
    link_targets: HashSet<PathBuf>,
    catalogs: Vec<Catalog>,
    /// The candidates that are annotations themselves.
    annotations: HashSet<PathBuf>,
    /// By stem, in order of path.
    namesakes: HashMap<String, Vec<Namesake>>,
    /// By a term and a folder: what depends on the images of that term anywhere below the folder.
    dependents: HashMap<(Term, PathBuf), Vec<Dependent>>,
    /// By folder: an unreadable file that may refer to any image below the folder.
    unreadable: HashMap<PathBuf, PathBuf>,
}

/// A file that depends on an image.
enum Dependent {
    /// A file or folder that is named after the image.
    Companion(PathBuf),
    /// A document that mentions the image.
    Document(PathBuf),
}

impl Survey {
    /// Walks `area` once. The paths of the `candidates` must have canonical parents.
    pub(super) fn run(area: &Area<'_>, candidates: &[PathBuf]) -> Result<Self> {
        if candidates.is_empty() {
            return Ok(Self::default());
        }

        let mut walk = Walk::new(area, candidates)?;
        let mut trees: Vec<PathBuf> = area
            .roots
            .iter()
            .flat_map(|root| trees_around(root, area.user))
            .collect();
        // Ancestors come first, so that a nested tree is seen in the context of the outer one.
        trees.sort();
        for tree in trees {
            walk.visit_tree(tree)?;
        }
        // The walk leaves some folders out, but a user may have indexed one of them by name.
        for candidate in candidates {
            walk.visit_tree(names::parent(candidate).to_owned())?;
        }

        for root in &area.roots {
            walk.visit_surroundings(root);
        }
        for folder in area.user.catalog_folders() {
            walk.read_catalogs_in(&folder);
        }
        Ok(walk.finish())
    }

    pub(super) fn is_link_target(&self, file: &Path) -> bool {
        self.link_targets.contains(file)
    }

    /// Returns a database that contains both the name of `image` and the name of its folder.
    pub(super) fn catalog_of(&self, image: &Path) -> Option<&Path> {
        let name = Term::Name(name_key(image));
        let folder = Term::for_folder_of(image);
        self.catalogs
            .iter()
            .find(|catalog| catalog.terms.contains(&name) && catalog.terms.contains(&folder))
            .map(|catalog| catalog.path.as_path())
    }

    /// Returns the first reason to believe that another file depends on `image`.
    ///
    /// `is_duplicate` identifies the files in the image's group of duplicates, including `kept`. Those are copies of the
    /// image, and not its companions.
    pub(super) fn find_dependent(
        &self,
        image: &Path,
        kept: &Path,
        is_duplicate: &dyn Fn(&Path) -> bool,
    ) -> Option<SkipReason> {
        if self.annotations.contains(image) {
            return Some(SkipReason::IsAnnotation);
        }

        for folder in image.ancestors().skip(1) {
            for term in Term::for_file(image) {
                for dependent in self.dependents.get(&(term, folder.to_owned())).into_iter().flatten() {
                    match dependent {
                        Dependent::Document(path) => return Some(SkipReason::Referenced(path.clone())),
                        Dependent::Companion(path) if image.starts_with(path) || kept.starts_with(path) => {}
                        Dependent::Companion(path) => return Some(SkipReason::HasCompanion(path.clone())),
                    }
                }
            }
            if let Some(path) = self.unreadable.get(folder) {
                return Some(SkipReason::PossiblyReferenced(path.clone()));
            }
        }

        let paired = self.find_paired_media(image, kept, is_duplicate)?;
        Some(SkipReason::HasCompanion(paired.to_owned()))
    }

    /// Returns a media file in another folder that seems to be paired with `image`, such as a mask or a layered source.
    ///
    /// An equal stem alone is common among unrelated photos. It takes two of three further signs: the formats differ,
    /// the stem is not a camera's, and only one of the two files is in the image folder of a dataset.
    fn find_paired_media(&self, image: &Path, kept: &Path, is_duplicate: &dyn Fn(&Path) -> bool) -> Option<&Path> {
        let stem = stem_key(image);
        let namesakes = self.namesakes.get(&stem)?;
        let position = namesakes
            .binary_search_by(|other| other.path.as_path().cmp(image))
            .ok()?;
        let start = position.saturating_sub(MAX_NAMESAKES);
        let end = namesakes.len().min(position + MAX_NAMESAKES);

        for other in &namesakes[start..end] {
            let signs = [
                extension(&other.path) != extension(image),
                !names::is_camera_stem(&stem),
                other.is_in_image_folder != namesakes[position].is_in_image_folder,
            ];
            if signs.into_iter().filter(|sign| *sign).count() < 2 {
                continue;
            }

            let is_in_same_folder = other.path.parent() == image.parent();
            let belongs_to_kept =
                stem_key(kept) == stem && shared_depth(&other.path, kept) > shared_depth(&other.path, image);
            if !is_in_same_folder && !belongs_to_kept && !is_duplicate(&other.path) {
                return Some(&other.path);
            }
        }
        None
    }
}

/// Returns the number of leading components that two paths have in common.
fn shared_depth(first: &Path, second: &Path) -> usize {
    first.iter().zip(second).take_while(|(a, b)| a == b).count()
}

/// Returns the trees to walk for an indexed folder. If that is only a part of a dataset, such as `coco/images/train`,
/// they include the rest of the dataset.
fn trees_around(root: &Path, user: &UserFolders) -> Vec<PathBuf> {
    let mut trees = vec![root.to_owned()];
    for folder in root.ancestors().take(LEVELS_ABOVE_ROOT) {
        let parent = names::parent(folder);
        let is_dataset_part = names::is_image_folder(folder) || names::is_split(folder) || names::is_annotation(folder);
        let is_top = user.is_general_purpose(parent);
        if is_dataset_part && !is_top {
            trees.push(parent.to_owned());
        } else if folder == root || !is_top {
            trees.extend(subfolders(parent).filter(|neighbor| names::is_annotation(neighbor)));
        }
        if is_top {
            break;
        }
    }
    trees
}

/// Returns the subfolders of `folder`, without links. The result is empty if the folder cannot be read.
fn subfolders(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|file_type| file_type.is_dir()))
        .map(|entry| entry.path())
}

/// What the names of a folder and of its ancestors in the walked tree say about the files in it.
#[derive(Debug, Clone, Default)]
struct Context {
    /// Inside a folder of annotations: the folder that contains it.
    dataset: Option<PathBuf>,
    is_in_image_folder: bool,
}

impl Context {
    fn enter(&self, folder: &Path) -> Self {
        let mut inner = self.clone();
        if inner.dataset.is_none() && names::is_annotation(folder) {
            inner.dataset = Some(names::parent(folder).to_owned());
        }
        inner.is_in_image_folder |= names::is_image_folder(folder);
        inner
    }

    fn is_annotation(&self, path: &Path) -> bool {
        self.dataset.is_some() || names::is_annotation(path)
    }
}

/// A survey in progress.
struct Walk<'a> {
    area: &'a Area<'a>,
    scanner: Scanner,
    candidates: HashSet<&'a Path>,
    /// The folders that contain a candidate, at any depth.
    candidate_ancestors: HashSet<&'a Path>,
    /// For each term of a candidate, the folders that contain an image of that term, at any depth.
    folders_by_term: HashMap<Term, HashSet<PathBuf>>,
    /// The dependents, before they are attributed to the nearest images.
    found: Vec<(Term, Dependent)>,
    /// The folders that were listed, and the files outside them that were read.
    visited: HashSet<PathBuf>,
    entry_count: usize,
    survey: Survey,
}

impl<'a> Walk<'a> {
    fn new(area: &'a Area<'a>, candidates: &'a [PathBuf]) -> Result<Self> {
        let terms = candidates.iter().flat_map(|candidate| Term::for_file(candidate));
        Ok(Self {
            area,
            scanner: Scanner::new(candidates)?,
            candidates: candidates.iter().map(PathBuf::as_path).collect(),
            candidate_ancestors: candidates.iter().flat_map(|path| path.ancestors().skip(1)).collect(),
            folders_by_term: terms.map(|term| (term, HashSet::new())).collect(),
            found: Vec::new(),
            visited: HashSet::new(),
            entry_count: 0,
            survey: Survey::default(),
        })
    }

    /// Visits a folder and all folders below it. Follows links to folders, as indexing does.
    fn visit_tree(&mut self, top: PathBuf) -> Result<()> {
        let context = Context::default().enter(&top);
        let mut pending = vec![(top.clone(), context)];

        while let Some((folder, context)) = pending.pop() {
            if !self.visited.insert(folder.clone()) {
                continue;
            }
            let Ok(listing) = Listing::read(&folder) else {
                if let Some(dataset) = context.dataset {
                    self.survey.unreadable.insert(dataset, folder);
                }
                continue;
            };
            self.entry_count += listing.entries.len();
            if self.entry_count > MAX_ENTRIES {
                return Err(Error::other(format!(
                    "they have more than {MAX_ENTRIES} files; index smaller folders"
                )));
            }

            for (index, entry) in listing.entries.iter().enumerate() {
                let mut target = entry.path.clone();
                if entry.is_link
                    && let Ok(canonical) = entry.path.canonicalize()
                {
                    self.survey.link_targets.insert(canonical.clone());
                    target = canonical;
                }

                if entry.kind == EntryKind::Folder {
                    if top.starts_with(&target) || self.is_left_out(&target) {
                        continue;
                    }
                    pending.push((target, context.enter(&entry.path)));
                }
                self.visit_entry(entry, listing.has_owner(index), &context);
            }
        }
        Ok(())
    }

    fn is_left_out(&self, folder: &Path) -> bool {
        let name = name_key(folder);
        // The hidden folders in a home folder hold the state of applications, such as lists of recent files.
        let is_application_state = name.starts_with('.') && folder.parent() == self.area.user.home.as_deref();

        is_application_state
            || UNUSED_FOLDERS.iter().any(|unused| name.starts_with(unused))
            || self.area.excluded.iter().any(|excluded| excluded == folder)
    }

    /// `has_owner` says that the entry belongs to a media file in its own folder, and so to none elsewhere.
    fn visit_entry(&mut self, entry: &Entry, has_owner: bool, context: &Context) {
        let path = entry.path.as_path();
        let is_annotation = context.is_annotation(path);
        let name = visible_key(path);

        match entry.kind {
            EntryKind::Media if is_annotation => {
                if self.candidates.contains(path) {
                    self.survey.annotations.insert(path.to_owned());
                }
                self.add_companion(path, names::infixes(&name));
            }
            EntryKind::Media => self.add_image(path, context),
            _ if has_owner => {}
            _ if is_annotation => self.add_companion(path, names::infixes(&name)),
            // The album `beach` is unrelated to `beach.jpg` elsewhere, but `@eaDir/beach.jpg/` is not.
            EntryKind::Folder => {
                let stems = names::prefixes(&name).filter(|stem| name[stem.len()..].starts_with('.'));
                self.add_companion(path, stems);
            }
            EntryKind::Data | EntryKind::Special => self.add_companion(path, names::prefixes(&name)),
        }

        if entry.kind == EntryKind::Data {
            self.read_document(path, has_owner, context);
        }
    }

    fn add_image(&mut self, image: &Path, context: &Context) {
        for term in Term::for_file(image) {
            let Some(folders) = self.folders_by_term.get_mut(&term) else {
                continue;
            };
            for folder in image.ancestors().skip(1) {
                if !folders.insert(folder.to_owned()) {
                    break;
                }
            }

            if let Term::Stem(stem) = term {
                self.survey.namesakes.entry(stem).or_default().push(Namesake {
                    path: image.to_owned(),
                    is_in_image_folder: context.is_in_image_folder,
                });
            }
        }
    }

    /// Records `path` as a companion of the candidates that have one of the `stems`.
    fn add_companion<'s>(&mut self, path: &Path, stems: impl Iterator<Item = &'s str>) {
        for stem in stems {
            let term = Term::Stem(stem.to_owned());
            if self.folders_by_term.contains_key(&term) {
                self.found.push((term, Dependent::Companion(path.to_owned())));
            }
        }
    }

    /// Searches a file that is not media for the names of the candidates.
    fn read_document(&mut self, document: &Path, has_owner: bool, context: &Context) {
        if is_database(document) {
            self.read_catalog(document);
            return;
        }

        let folder = names::parent(document);
        let is_above_candidate = self.candidate_ancestors.contains(folder);
        let is_annotation = context.is_annotation(document) || names::is_split(document);
        let is_manifest = !has_owner && (is_above_candidate || is_annotation);

        let is_opaque = is_annotation && OPAQUE_TABLES.contains(&extension(document).as_str());
        let terms = match Format::sniff(document) {
            _ if is_opaque => None,
            Ok(Format::OmmaReport) => return,
            Ok(Format::Binary) if !is_above_candidate => return,
            Ok(format) => self.scanner.scan(document, format).ok(),
            Err(_) => None,
        };
        let Some(terms) = terms else {
            if is_manifest {
                let scope = context.dataset.as_deref().unwrap_or(folder);
                self.survey.unreadable.insert(scope.to_owned(), document.to_owned());
            }
            return;
        };

        let document_name = visible_key(document);
        let base_name = document_name.split('.').next().unwrap_or_default();
        for term in terms {
            let counts = match term {
                Term::Folder(_) => false,
                Term::Stem(_) => is_manifest,
                // A sidecar often names its own image, which says nothing about a namesake of that image.
                Term::Name(name) | Term::Path(name) => !(has_owner && name.contains(base_name)),
            };
            if counts {
                self.found
                    .push((term.clone(), Dependent::Document(document.to_owned())));
            }
        }
    }

    fn read_catalog(&mut self, database: &Path) {
        if !self.visited.insert(database.to_owned()) {
            return;
        }
        // A database that this user cannot read belongs to someone else. If it is above a candidate, the candidate
        // counts as part of a library anyway.
        if let Ok(terms) = self.scanner.scan(database, Format::Binary) {
            self.survey.catalogs.push(Catalog {
                path: database.to_owned(),
                terms: terms.into_iter().cloned().collect(),
            });
        }
    }

    fn read_catalogs_in(&mut self, folder: &Path) {
        for database in databases_in(folder) {
            self.read_catalog(&database);
        }
    }

    /// Reads the tables in the folders above an indexed folder, and the catalogs in the folders next to it.
    fn visit_surroundings(&mut self, root: &Path) {
        for folder in root.ancestors().skip(1).take(LEVELS_ABOVE_ROOT) {
            if self.area.user.is_general_purpose(folder) {
                break;
            }
            if !self.visited.insert(folder.to_owned()) {
                continue;
            }

            for neighbor in subfolders(folder).take(MAX_NEIGHBORS) {
                self.read_catalogs_in(&neighbor);
            }
            for entry in listing::list(folder).unwrap_or_default() {
                let is_table = TEXT_TABLES.contains(&extension(&entry.path).as_str())
                    || names::is_annotation(&entry.path)
                    || names::is_split(&entry.path);
                if entry.kind == EntryKind::Data && is_table {
                    self.read_document(&entry.path, false, &Context::default());
                }
            }
        }
    }

    /// Attributes each dependent to the nearest images of its term.
    fn finish(self) -> Survey {
        let mut survey = self.survey;
        for (term, dependent) in self.found {
            let (Dependent::Companion(path) | Dependent::Document(path)) = &dependent;
            let Some(folders) = self.folders_by_term.get(&term) else {
                continue;
            };
            let nearest = path.ancestors().skip(1).find(|folder| folders.contains(*folder));
            if let Some(folder) = nearest.map(Path::to_owned) {
                survey.dependents.entry((term, folder)).or_default().push(dependent);
            }
        }

        for namesakes in survey.namesakes.values_mut() {
            namesakes.sort_by(|a, b| a.path.cmp(&b.path));
        }
        survey
    }
}
