//! The state of one `omma index` run: its source, its collection, and the record of earlier runs.

mod collection;
mod finish;
mod id_conflicts;
mod selection;
mod table;
mod verify_stored;

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use collection::{ensure_collection, newest_incomplete_field};
use id_conflicts::{find_conflict, warn_about_mirror};
use omma_client::proto::Collection;
use omma_client::{Builder, Omma};
use omma_common::ids::FieldId;
use omma_common::shutdown::Shutdown;
use selection::select;
use table::{check_types, read_table};

use crate::attributes::{AttributesById, StringColumns, Table};
use crate::changes::folder_content::FolderContent;
use crate::changes::missing_images::Prune;
use crate::changes::renames::RenameDetector;
use crate::error::{SyncError, blocking};
use crate::observer::{Event, Observer};
use crate::options::Options;
use crate::record::index_record::IndexRecord;
use crate::send::{IfStored, RecordTrust, Settings, index};
use crate::sources::container::ContainerKind;
use crate::sources::listing::{FileSelection, Inputs, Listing, take_videos};
use crate::sources::origin::Origin;
use crate::sources::skipped::{Examples, SkipReason};
use crate::sources::source::Source;
use crate::sources::videos::Ffmpeg;
use crate::tally::Tally;

pub(crate) struct Job<'a> {
    args: &'a Options,
    omma: Omma,
    pub(crate) observer: Arc<dyn Observer>,
    /// The resolved collection. A pass keeps using it even if an alias is switched meanwhile.
    pub(crate) collection: Collection,
    /// The newest incomplete field for which all files were checked. Images without thumbnails must be uploaded again
    /// to fill such a field.
    checked_field: Option<FieldId>,
    source: Source,
    origin: Origin,
    selection: Arc<FileSelection>,
    record: IndexRecord,
    table: Table,
    /// Whether the user allowed replacing the images of other folders.
    may_replace: bool,
    /// Whether the attribute rows that match no file have been reported.
    reported_unmatched: bool,
    /// Whether any file was not stored because its ID may belong to another folder.
    has_conflicts: bool,
    /// The start of the current pass.
    pub(crate) started_at: Instant,
}

impl<'a> Job<'a> {
    /// Connects to the cluster and lists the source. Asks for confirmation if another folder's images would be
    /// replaced.
    pub(crate) async fn open(
        args: &'a Options,
        client: Builder,
        observer: Arc<dyn Observer>,
    ) -> Result<(Self, Listing, RecordTrust), SyncError> {
        let started_at = Instant::now();
        let source = Source::from_args(&args.paths, args.urls.as_deref())?;
        if args.prune.is_some() && !source.is_exhaustive() {
            let reason = "--prune needs a folder, a bucket or a file with URLs, not single files or a pipe";
            return Err(SyncError::Usage(reason.into()));
        }
        if args.watch.is_some() && !matches!(source, Source::Folder(_)) {
            return Err(SyncError::Usage("--watch needs a folder".into()));
        }

        let mut table = match args.attributes.clone() {
            Some(path) => read_table(path, StringColumns::new()).await?,
            None => Table::default(),
        };
        let omma = client.connect().await?;
        let collection = ensure_collection(&omma, &args.target.collection, &*observer).await?;
        let origin = source.open().await?;
        let selection = Arc::new(select(args, &collection, &source, &*observer).await?);
        let listing = source.list(&origin, &selection).await?;

        // A pattern may still match inside an archive, which has not been opened yet.
        let has_archives = listing
            .containers
            .iter()
            .any(|file| ContainerKind::from_file(file) == ContainerKind::Archive);
        if !has_archives {
            for pattern in selection.exclude.unmatched() {
                observer.note(&format!("--exclude {pattern} matches nothing"));
            }
        }
        if let Some([one, other]) = listing.find_id_collision() {
            let reason = "would have the same ID: index them separately, each with its own --prefix";
            return Err(SyncError::Usage(format!(
                "{} and {} {reason}",
                one.display(),
                other.display()
            )));
        }

        if let Some(path) = args.attributes.clone() {
            table = check_types(
                &omma,
                &collection,
                table,
                path,
                &listing.all(),
                args.replace_attributes,
                &*observer,
            )
            .await?;
        }

        let record = open_record(&collection, &source, &selection, &observer).await?;
        // URLs are globally unique, so their IDs cannot conflict with another source.
        let may_replace = args.replace || matches!(source, Source::Urls(..));
        let mut job = Self {
            args,
            omma,
            observer,
            checked_field: newest_incomplete_field(&collection),
            collection,
            source,
            origin,
            selection,
            record,
            table,
            may_replace,
            reported_unmatched: false,
            has_conflicts: false,
            started_at,
        };
        job.record.begin(&job.omma, &job.collection).await?;
        job.check_id_conflicts(&listing).await?;

        let is_current = job.record.is_current(&job.collection.digest);
        let trust = if args.check_all || args.reencode {
            RecordTrust::Nothing
        } else if is_current && !args.include_expired && job.checked_field.is_none() {
            RecordTrust::Stored
        } else {
            RecordTrust::Digests
        };
        Ok((job, listing, trust))
    }

    /// Reloads the collection before a `--watch` pass. Returns whether all files must be looked up again, because the
    /// collection has a new model or its name now refers to a different collection. IDs stay the same in either case.
    pub(crate) async fn refresh_collection(&mut self) -> Result<bool, SyncError> {
        let collection = self.omma.get_collection(&self.args.target.collection).await?;
        let is_new_collection =
            (collection.uid, collection.create_time) != (self.collection.uid, self.collection.create_time);
        if is_new_collection {
            self.record = open_record(&collection, &self.source, &self.selection, &self.observer).await?;
            // An interactive confirmation only applied to the old collection.
            self.may_replace = self.args.replace;
            self.observer.note(&format!(
                "{} is now the collection {}",
                self.args.target.collection, collection.name
            ));
        }

        let model = newest_incomplete_field(&collection);
        let has_changed = is_new_collection || model > self.checked_field;
        if has_changed {
            self.checked_field = model;
        }
        self.collection = collection;
        Ok(has_changed)
    }

    /// On the first run over a folder, fails if its IDs conflict with stored images, unless the user agrees to replace
    /// them.
    async fn check_id_conflicts(&mut self, listing: &Listing) -> Result<(), SyncError> {
        if self.collection.image_count() == 0 || !self.record.indexed.is_empty() {
            return Ok(());
        }

        if self.args.prune.is_some_and(|prune| prune != Prune::All) {
            self.observer
                .note("this machine has no record of earlier runs over this folder, so --prune finds no missing files");
            self.observer.note(
                "--prune=all deletes all images (with --prefix: those with this prefix) that are not in this folder",
            );
        }
        warn_about_mirror(
            &self.collection,
            &self.selection.prefix,
            &self.source,
            &listing.files,
            &*self.observer,
        )
        .await?;

        if self.may_replace {
            return Ok(());
        }
        let name = &self.collection.name;
        let Some(id) = find_conflict(&self.omma, name, &listing.files, &self.origin).await? else {
            return Ok(());
        };

        let reason =
            format!("{name} has other images with the same IDs, such as {id}: they may be from another folder");
        let prompted_at = Instant::now();
        let observer = self.observer.clone();
        let question = format!("{reason}. Replace them?");
        if !blocking("asking", move || observer.confirm(&question)).await? {
            let folder = self.source.folder();
            let folder_name = folder
                .as_deref()
                .and_then(Path::file_name)
                .map_or("another".into(), |folder_name| folder_name.to_string_lossy());
            return Err(SyncError::Failed(format!(
                "{reason}. Nothing was sent. Use \"--prefix {folder_name}/\" to keep both, --replace to replace them, or \
                 --moved-from if this folder had another path"
            )));
        }
        // Exclude the time spent at the prompt from the reported duration.
        self.started_at += prompted_at.elapsed();
        self.may_replace = true;
        Ok(())
    }

    /// Returns the result of the run, given the number of failures. ID conflicts are an error even with `--keep-going`,
    /// because the user must resolve them.
    pub(crate) fn result(&self, failed: usize) -> Result<(), SyncError> {
        if self.has_conflicts || (failed > 0 && !self.args.keep_going) {
            Err(SyncError::Incomplete(failed))
        } else {
            Ok(())
        }
    }

    pub(crate) fn report(&self, tally: &Tally) -> Result<(), SyncError> {
        Ok(self.observer.event(Event::Indexed {
            collection: &self.collection.name,
            tally,
        })?)
    }

    pub(crate) async fn list(&self) -> Result<Listing, SyncError> {
        self.source.list(&self.origin, &self.selection).await
    }

    /// Indexes `inputs`, a subset of `listing`, and then handles missing files. The `Result` is the outcome of that
    /// last step.
    pub(crate) async fn index(
        &mut self,
        mut listing: Listing,
        mut inputs: Inputs,
        trust: RecordTrust,
        stop: &Shutdown,
    ) -> (Tally, Result<(), SyncError>) {
        if let Err(error) = self.record.begin(&self.omma, &self.collection).await {
            return (
                Tally {
                    fatal_error: Some(error),
                    ..Tally::default()
                },
                Ok(()),
            );
        }

        let is_full_pass = self.source.is_exhaustive()
            && listing.scope.is_empty()
            && (inputs.files.len(), inputs.containers.len()) == (listing.files.len(), listing.containers.len());
        let preserves_mtime = matches!(self.origin, Origin::Disk);
        let mut folder_content = FolderContent::new(&listing, &self.selection.prefix, &self.record, preserves_mtime);

        let has_videos = listing
            .containers
            .iter()
            .any(|file| ContainerKind::from_file(file) == ContainerKind::Video);
        let ffmpeg = if has_videos {
            Ffmpeg::find(self.args.video_timeout).await
        } else {
            None
        };
        let (user_attributes, unmatched) = self.match_attributes(&listing);
        if ffmpeg.is_none() {
            let videos = take_videos(&mut inputs.containers);
            // Skipping videos is an error if the user named them explicitly, or there are no images.
            if matches!(self.source, Source::Files(_)) || listing.files.is_empty() {
                listing.fail_videos(
                    videos,
                    "needs ffmpeg: install it and index again (--no-videos leaves videos out)",
                )
            } else {
                listing.skip_videos(videos, SkipReason::NoFfmpeg)
            }
        }

        let renames = RenameDetector::new(
            &self.record,
            &folder_content,
            &[listing.all(), listing.unopened].concat(),
        );
        let settings = Settings {
            user_attributes: &user_attributes,
            collection: &self.collection,
            exclude: &self.selection.exclude,
            prune: self.args.prune.is_some(),
            replace_attributes: self.args.replace_attributes,
            reencode: self.args.reencode,
            replace: self.may_replace,
            if_stored: IfStored::Update,
            include_expired: self.args.include_expired,
            record: &self.record,
            trust,
            origin: &self.origin,
            renames: &renames,
            ffmpeg: ffmpeg.unwrap_or_default(),
        };

        let listed = (inputs.files.len() + listing.failures.len() + listing.unreadable.len()) as u64;
        let bar = self.observer.progress(inputs.files.len() as u64);
        let name = &self.collection.name;
        let mut tally = index(&self.omma, name, inputs, &settings, &bar, stop.clone().begun()).await;
        bar.finish_and_clear();

        tally.failures.splice(0..0, listing.failures);
        tally.unreadable.splice(0..0, listing.unreadable);
        tally.total = (listed + tally.unlisted).saturating_sub(tally.skipped.count(SkipReason::NotAnImage));
        for (reason, examples) in std::mem::replace(&mut tally.skipped, listing.left_out).0 {
            tally.skipped.0.entry(reason).or_default().add_all(examples);
        }
        // With --watch, only the first pass reports invalid values.
        tally.invalid_values = std::mem::take(&mut self.table.invalid_values);
        tally.unmatched = unmatched;
        self.has_conflicts |= !tally.conflicts.is_empty();
        tally.deleted = self.args.prune.map(|_| 0);

        self.record.mark_renamed(renames.completed_moves(&tally.indexed));
        let prune_result = self
            .finish(&mut tally, &mut folder_content, trust, is_full_pass, stop)
            .await;
        tally.elapsed = self.started_at.elapsed();
        (tally, prune_result)
    }

    /// Matches the attribute file with the listing, and returns the attributes by ID. If no row matches, also returns
    /// the file names in the rows.
    fn match_attributes(&mut self, listing: &Listing) -> (AttributesById, Examples) {
        if self.table == Table::default() {
            return Default::default();
        }

        let files = listing.all();
        let mut unmatched = Examples::default();
        let matched = self.table.clone().match_files(&files);
        // With --watch, only warn on the first pass.
        if !self.reported_unmatched {
            self.reported_unmatched = true;
            if matched.user_attributes.is_empty() && !files.is_empty() {
                for name in &matched.unknown {
                    unmatched.add(name);
                }
            }
            if let Some(example) = matched.unknown.first() {
                let count = matched.unknown.len();
                let total = matched.unknown.len() + matched.user_attributes.len();
                self.observer.note(&format!(
                    "{count} of {total} IDs with attributes match no image in the folder, such as {example}"
                ));
            }
            if matched.repeated.count > 0 {
                let rows = matched.repeated.describe("row", "rows");
                self.observer.note(&format!(
                    "images that have several rows with different values get the last one: {rows}"
                ));
            }
        }
        (matched.user_attributes, unmatched)
    }
}

async fn open_record(
    collection: &Collection,
    source: &Source,
    selection: &FileSelection,
    observer: &Arc<dyn Observer>,
) -> Result<IndexRecord, SyncError> {
    let collection = collection.clone();
    let prefix = selection.prefix.clone();
    let folder = selection.base.clone().or_else(|| source.folder());
    let open = move || IndexRecord::open(&collection, folder.as_deref(), &prefix);
    let mut record = blocking("reading the list of indexed files", open).await?;
    record.observer = Some(observer.clone());
    Ok(record)
}
