//! Finds the files that would break if a redundant image file were moved to the trash. All functions block.
//!
//! The image files that may be moved are the *candidates*. One walk over the indexed folders collects:
//!
//! - symbolic links;
//! - *companions*, which are named after a candidate, such as `labels/train/a.txt` for `images/train/a.jpg`;
//! - documents and databases that contain a search [`Term`] for a candidate: its name, stem or path.
//!
//! Unrelated images often have the same name, such as `IMG_0001.jpg`. A companion or document is therefore assumed to
//! refer only to the *nearest* images of that name: the images with which it has the deepest common ancestor.
//!
//! A *catalog* is the database of a photo manager such as Lightroom. An *annotation* is a label or mask in a machine
//! learning dataset, and a *manifest* is a document that may list the images of a dataset. The *owner* of a file is the
//! media file in the same folder that it is named after: `a.jpg` owns `a.xmp`.

use std::collections::{HashMap, HashSet};
use std::io::{Error, Result};
use std::path::{Path, PathBuf};

use omma_sync::kind::extension;

use crate::libraries::{UserFolders, is_database, list_databases};
use crate::listing::{self, Entry, EntryKind, Listing};
use crate::mentions::{Format, MentionScanner, Term};
use crate::names::{self, name_without_dot_prefix, normalized_name, normalized_stem};
use crate::skipped::SkipReason;

/// The number of folders above an indexed folder that may belong to the same dataset.
const LEVELS_ABOVE_ROOT: usize = 3;
/// The maximum number of files and folders that one scan visits.
const MAX_ENTRIES: usize = 50_000_000;
/// The maximum number of sibling folders to search for a catalog, on each level above an indexed folder.
const MAX_SIBLING_FOLDERS: usize = 1_000;
/// The maximum number of media files with the same stem to examine before and after an image, in path order.
const MAX_SAME_NAME_FILES: usize = 500;

/// Name prefixes of folders that hold deleted files, old versions or caches. References from them do not matter.
const SKIPPED_FOLDERS: [&str; 11] = [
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
const TEXT_TABLE_EXTENSIONS: [&str; 7] = ["csv", "json", "jsonl", "tsv", "xml", "yaml", "yml"];
/// Extensions of tables that may be compressed, so that a byte search could miss file names in them.
const BINARY_TABLE_EXTENSIONS: [&str; 10] = [
    "arrow", "feather", "gz", "h5", "hdf5", "mat", "npz", "ods", "parquet", "xlsx",
];

/// The folders that a scan covers.
pub(crate) struct ScanScope<'a> {
    /// The canonical paths of the indexed folders.
    pub(crate) roots: Vec<PathBuf>,
    /// The canonical paths of folders to leave out, such as the destination of the moves.
    pub(crate) excluded: Vec<PathBuf>,
    pub(crate) user_folders: &'a UserFolders,
}

/// A database, and the terms that occur in it.
struct Catalog {
    path: PathBuf,
    terms: HashSet<Term>,
}

/// A media file that has the stem of a candidate.
struct SameStemFile {
    path: PathBuf,
    is_in_image_folder: bool,
}

/// The files that depend on the candidates.
#[derive(Default)]
pub(crate) struct DependencyScan {
    /// The canonical paths that symbolic links lead to.
    link_targets: HashSet<PathBuf>,
    catalogs: Vec<Catalog>,
    /// The candidates that are annotations themselves.
    annotations: HashSet<PathBuf>,
    /// The media files that have the same stem as a candidate, by stem and sorted by path.
    same_stem_files: HashMap<String, Vec<SameStemFile>>,
    /// Maps a term and a folder to the files that depend on any image below that folder that matches the term.
    dependents: HashMap<(Term, PathBuf), Vec<Dependent>>,
    /// Maps a folder to an unreadable file that may refer to any image below that folder.
    unreadable_by_folder: HashMap<PathBuf, PathBuf>,
}

/// A file that depends on an image.
enum Dependent {
    /// A file or folder that is named after the image.
    Companion(PathBuf),
    /// A document that mentions the image.
    Document(PathBuf),
}

impl DependencyScan {
    /// Walks `scope` once. The paths of the `candidates` must have canonical parents.
    pub(crate) fn run(scope: &ScanScope<'_>, candidates: &[PathBuf]) -> Result<Self> {
        if candidates.is_empty() {
            return Ok(Self::default());
        }

        let mut walk = Walk::new(scope, candidates)?;
        let mut trees: Vec<PathBuf> = scope
            .roots
            .iter()
            .flat_map(|root| trees_to_scan(root, scope.user_folders))
            .collect();
        // Ancestors come first, so that a nested tree is seen in the context of the outer one.
        trees.sort();
        for tree in trees {
            walk.visit_tree(tree)?;
        }
        // The walk skips folders such as the trash, but a user may have indexed one explicitly.
        for candidate in candidates {
            walk.visit_tree(names::parent(candidate).to_owned())?;
        }

        for root in &scope.roots {
            walk.visit_surroundings(root);
        }
        for folder in scope.user_folders.catalog_folders() {
            walk.read_catalogs_in(&folder);
        }
        Ok(walk.finish())
    }

    pub(crate) fn is_link_target(&self, file: &Path) -> bool {
        self.link_targets.contains(file)
    }

    /// Returns a database that contains both the name of `image` and the name of its folder.
    pub(crate) fn find_catalog(&self, image: &Path) -> Option<&Path> {
        let name = Term::Name(normalized_name(image));
        let folder = Term::for_folder_of(image);
        self.catalogs
            .iter()
            .find(|catalog| catalog.terms.contains(&name) && catalog.terms.contains(&folder))
            .map(|catalog| catalog.path.as_path())
    }

    /// Returns the first reason to believe that another file depends on `image`.
    ///
    /// `kept` is the copy that stays in place of `image`. `is_duplicate` identifies the files in the image's group of
    /// duplicates, including `kept`. Those files are copies of the image, and not its companions.
    pub(crate) fn find_dependent(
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
                        // A folder that contains one of the two copies does not count as a companion.
                        Dependent::Companion(path) if image.starts_with(path) || kept.starts_with(path) => {}
                        Dependent::Companion(path) => return Some(SkipReason::HasCompanion(path.clone())),
                    }
                }
            }
            if let Some(path) = self.unreadable_by_folder.get(folder) {
                return Some(SkipReason::PossiblyReferenced(path.clone()));
            }
        }

        let paired_file = self.find_paired_media(image, kept, is_duplicate)?;
        Some(SkipReason::HasCompanion(paired_file.to_owned()))
    }

    /// Returns a media file in another folder that seems to be paired with `image`, such as a mask or a Photoshop file.
    ///
    /// Unrelated photos often have the same stem, so at least two of these conditions must also hold:
    ///
    /// - The two files have different formats.
    /// - The stem is not a generic camera name such as `IMG_0001`.
    /// - Exactly one of the files is in a dataset's image folder, such as `images/`.
    fn find_paired_media(&self, image: &Path, kept: &Path, is_duplicate: &dyn Fn(&Path) -> bool) -> Option<&Path> {
        let stem = normalized_stem(image);
        let same_stem_files = self.same_stem_files.get(&stem)?;
        let position = same_stem_files
            .binary_search_by(|other| other.path.as_path().cmp(image))
            .ok()?;
        let start = position.saturating_sub(MAX_SAME_NAME_FILES);
        let end = same_stem_files.len().min(position + MAX_SAME_NAME_FILES);

        for other in &same_stem_files[start..end] {
            let conditions = [
                extension(&other.path) != extension(image),
                !names::is_camera_stem(&stem),
                other.is_in_image_folder != same_stem_files[position].is_in_image_folder,
            ];
            if conditions.into_iter().filter(|is_met| *is_met).count() < 2 {
                continue;
            }

            let is_in_same_folder = other.path.parent() == image.parent();
            let belongs_to_kept =
                normalized_stem(kept) == stem && shared_depth(&other.path, kept) > shared_depth(&other.path, image);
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

/// Returns the roots of the folder trees to walk for an indexed folder. If the folder is only a part of a dataset, such
/// as `coco/images/train`, the trees also cover the rest of the dataset.
fn trees_to_scan(root: &Path, user_folders: &UserFolders) -> Vec<PathBuf> {
    let mut trees = vec![root.to_owned()];
    for folder in root.ancestors().take(LEVELS_ABOVE_ROOT) {
        let parent = names::parent(folder);
        let is_dataset_part =
            names::is_image_folder(folder) || names::is_dataset_split(folder) || names::is_annotation(folder);
        // A general-purpose folder, such as the home folder or `/tmp`, is never the root of a dataset.
        let is_parent_general_purpose = user_folders.is_general_purpose(parent);
        if is_dataset_part && !is_parent_general_purpose {
            trees.push(parent.to_owned());
        } else if folder == root || !is_parent_general_purpose {
            trees.extend(subfolders(parent).filter(|sibling| names::is_annotation(sibling)));
        }
        if is_parent_general_purpose {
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

/// The role of a folder in a dataset, inferred from its name and the names of its ancestors.
#[derive(Debug, Clone, Default)]
struct FolderContext {
    /// The root of the dataset, if this folder holds annotations. For `coco/labels/train`, it is `coco`.
    dataset: Option<PathBuf>,
    is_in_image_folder: bool,
}

impl FolderContext {
    /// Returns the context of `folder`, which is a subfolder of the folder that `self` describes.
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

/// A scan in progress.
struct Walk<'a> {
    scope: &'a ScanScope<'a>,
    scanner: MentionScanner,
    candidates: HashSet<&'a Path>,
    /// The folders that contain a candidate, at any depth.
    candidate_ancestors: HashSet<&'a Path>,
    /// For each search term, all ancestor folders of the images that match it.
    folders_by_term: HashMap<Term, HashSet<PathBuf>>,
    /// The dependents, before they are attributed to the nearest images.
    unassigned_dependents: Vec<(Term, Dependent)>,
    /// The folders that were listed, and the files outside them that were read.
    visited_paths: HashSet<PathBuf>,
    entry_count: usize,
    dependencies: DependencyScan,
}

impl<'a> Walk<'a> {
    fn new(scope: &'a ScanScope<'a>, candidates: &'a [PathBuf]) -> Result<Self> {
        let terms = candidates.iter().flat_map(|candidate| Term::for_file(candidate));
        Ok(Self {
            scope,
            scanner: MentionScanner::new(candidates)?,
            candidates: candidates.iter().map(PathBuf::as_path).collect(),
            candidate_ancestors: candidates.iter().flat_map(|path| path.ancestors().skip(1)).collect(),
            folders_by_term: terms.map(|term| (term, HashSet::new())).collect(),
            unassigned_dependents: Vec::new(),
            visited_paths: HashSet::new(),
            entry_count: 0,
            dependencies: DependencyScan::default(),
        })
    }

    /// Visits a folder and all folders below it. Follows links to folders, as indexing does.
    fn visit_tree(&mut self, tree_root: PathBuf) -> Result<()> {
        let context = FolderContext::default().enter(&tree_root);
        let mut pending_folders = vec![(tree_root.clone(), context)];

        while let Some((folder, context)) = pending_folders.pop() {
            if !self.visited_paths.insert(folder.clone()) {
                continue;
            }
            let Ok(listing) = Listing::read(&folder) else {
                if let Some(dataset) = context.dataset {
                    self.dependencies.unreadable_by_folder.insert(dataset, folder);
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
                    self.dependencies.link_targets.insert(canonical.clone());
                    target = canonical;
                }

                if entry.kind == EntryKind::Folder {
                    // Do not follow a link back to the root of this tree or to one of its ancestors.
                    if tree_root.starts_with(&target) || self.is_skipped(&target) {
                        continue;
                    }
                    pending_folders.push((target, context.enter(&entry.path)));
                }
                self.visit_entry(entry, listing.has_owner(index), &context);
            }
        }
        Ok(())
    }

    fn is_skipped(&self, folder: &Path) -> bool {
        let name = normalized_name(folder);
        // The hidden folders in a home folder hold the state of applications, such as lists of recent files.
        let is_application_state = name.starts_with('.') && folder.parent() == self.scope.user_folders.home.as_deref();

        is_application_state
            || SKIPPED_FOLDERS.iter().any(|prefix| name.starts_with(prefix))
            || self.scope.excluded.iter().any(|excluded| excluded == folder)
    }

    /// Records an entry. `has_owner` means that the entry is named after a media file in its own folder, so that it
    /// cannot be the companion of an image elsewhere.
    fn visit_entry(&mut self, entry: &Entry, has_owner: bool, context: &FolderContext) {
        let path = entry.path.as_path();
        let is_annotation = context.is_annotation(path);
        let name = name_without_dot_prefix(path);

        match entry.kind {
            EntryKind::Media if is_annotation => {
                if self.candidates.contains(path) {
                    self.dependencies.annotations.insert(path.to_owned());
                }
                self.add_companion(path, names::word_substrings(&name));
            }
            EntryKind::Media => self.add_image(path, context),
            _ if has_owner => {}
            _ if is_annotation => self.add_companion(path, names::word_substrings(&name)),
            // A folder only counts as a companion if its name has an extension, like `@eaDir/beach.jpg/`. A folder
            // `beach` is just an album.
            EntryKind::Folder => {
                let stems = names::word_prefixes(&name).filter(|stem| name[stem.len()..].starts_with('.'));
                self.add_companion(path, stems);
            }
            EntryKind::Data | EntryKind::Special => self.add_companion(path, names::word_prefixes(&name)),
        }

        if entry.kind == EntryKind::Data {
            self.read_document(path, has_owner, context);
        }
    }

    /// Records where an image is, if it shares a search term with a candidate. This determines the nearest images.
    fn add_image(&mut self, image: &Path, context: &FolderContext) {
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
                self.dependencies
                    .same_stem_files
                    .entry(stem)
                    .or_default()
                    .push(SameStemFile {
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
                self.unassigned_dependents
                    .push((term, Dependent::Companion(path.to_owned())));
            }
        }
    }

    /// Searches a file that is not media for the names of the candidates.
    fn read_document(&mut self, document: &Path, has_owner: bool, context: &FolderContext) {
        if is_database(document) {
            self.read_catalog(document);
            return;
        }

        let folder = names::parent(document);
        let is_above_candidate = self.candidate_ancestors.contains(folder);
        let is_annotation = context.is_annotation(document) || names::is_dataset_split(document);
        let is_manifest = !has_owner && (is_above_candidate || is_annotation);

        let is_unsearchable = is_annotation && BINARY_TABLE_EXTENSIONS.contains(&extension(document).as_str());
        let terms = match Format::sniff(document) {
            _ if is_unsearchable => None,
            // The saved output of `omma duplicates` names the candidates, but does not depend on them.
            Ok(Format::OmmaReport) => return,
            Ok(Format::Binary) if !is_above_candidate => return,
            Ok(format) => self.scanner.scan(document, format).ok(),
            Err(_) => None,
        };
        // A manifest that cannot be searched may refer to any image in its dataset or folder.
        let Some(terms) = terms else {
            if is_manifest {
                let scope = context.dataset.as_deref().unwrap_or(folder);
                self.dependencies
                    .unreadable_by_folder
                    .insert(scope.to_owned(), document.to_owned());
            }
            return;
        };

        let document_name = name_without_dot_prefix(document);
        let base_name = document_name.split('.').next().unwrap_or_default();
        for term in terms {
            let is_reference = match term {
                Term::Folder(_) => false,
                // A file name without its extension counts as a reference only in a manifest.
                Term::Stem(_) => is_manifest,
                // A sidecar often contains the name of its owner, which must not count as a reference to other images
                // with the same name.
                Term::Name(name) | Term::Path(name) => !(has_owner && name.contains(base_name)),
            };
            if is_reference {
                self.unassigned_dependents
                    .push((term.clone(), Dependent::Document(document.to_owned())));
            }
        }
    }

    fn read_catalog(&mut self, database: &Path) {
        if !self.visited_paths.insert(database.to_owned()) {
            return;
        }
        // Ignore an unreadable database, which belongs to another user. If it is in an ancestor folder of a candidate,
        // the check in `libraries` protects the candidate anyway.
        if let Ok(terms) = self.scanner.scan(database, Format::Binary) {
            self.dependencies.catalogs.push(Catalog {
                path: database.to_owned(),
                terms: terms.into_iter().cloned().collect(),
            });
        }
    }

    fn read_catalogs_in(&mut self, folder: &Path) {
        for database in list_databases(folder) {
            self.read_catalog(&database);
        }
    }

    /// Reads the tables in the folders above an indexed folder, and the catalogs in the folders next to it.
    fn visit_surroundings(&mut self, root: &Path) {
        for folder in root.ancestors().skip(1).take(LEVELS_ABOVE_ROOT) {
            if self.scope.user_folders.is_general_purpose(folder) {
                break;
            }
            if !self.visited_paths.insert(folder.to_owned()) {
                continue;
            }

            for sibling in subfolders(folder).take(MAX_SIBLING_FOLDERS) {
                self.read_catalogs_in(&sibling);
            }
            for entry in listing::list(folder).unwrap_or_default() {
                let is_table = TEXT_TABLE_EXTENSIONS.contains(&extension(&entry.path).as_str())
                    || names::is_annotation(&entry.path)
                    || names::is_dataset_split(&entry.path);
                if entry.kind == EntryKind::Data && is_table {
                    let has_owner = false;
                    self.read_document(&entry.path, has_owner, &FolderContext::default());
                }
            }
        }
    }

    /// Assigns each dependent file to the nearest images that match its term.
    fn finish(self) -> DependencyScan {
        let mut dependencies = self.dependencies;
        for (term, dependent) in self.unassigned_dependents {
            let (Dependent::Companion(path) | Dependent::Document(path)) = &dependent;
            let Some(folders) = self.folders_by_term.get(&term) else {
                continue;
            };
            let nearest = path.ancestors().skip(1).find(|folder| folders.contains(*folder));
            if let Some(folder) = nearest.map(Path::to_owned) {
                dependencies
                    .dependents
                    .entry((term, folder))
                    .or_default()
                    .push(dependent);
            }
        }

        for same_stem_files in dependencies.same_stem_files.values_mut() {
            same_stem_files.sort_by(|a, b| a.path.cmp(&b.path));
        }
        dependencies
    }
}
