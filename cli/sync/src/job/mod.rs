//! What `omma index` works with from its beginning to its end: a source of pictures, a collection, and what is known of
//! both.

mod collection;
mod ending;
mod id_conflicts;
mod selection;
mod table;
mod verify_stored;

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use collection::{ensure_collection, newest_incomplete_model};
use id_conflicts::{find_conflict, tell_of_twin};
use omma_client::proto::Collection;
use omma_client::{Builder, Omma};
use omma_common::ids::FieldId;
use omma_common::shutdown::Shutdown;
use selection::select;
use table::{check_types, read_table};

use crate::attributes::{AsText, AttributesById, Table};
use crate::changes::folder_content::FolderContent;
use crate::changes::former_ids::FormerIds;
use crate::changes::missing_images::Prune;
use crate::error::{SyncError, blocking};
use crate::observer::{Event, Observer};
use crate::options::Options;
use crate::record::index_record::IndexRecord;
use crate::send::{IfStored, RecordTrust, Settings, index};
use crate::sources::container::ContainerKind;
use crate::sources::left_out::{Examples, LeftOutReason};
use crate::sources::origin::Origin;
use crate::sources::picture_file::{FileSelection, Inputs, Listing, take_videos};
use crate::sources::source::Source;
use crate::sources::videos::Ffmpeg;
use crate::tally::Tally;

pub(crate) struct Job<'a> {
    args: &'a Options,
    omma: Omma,
    pub(crate) observer: Arc<dyn Observer>,
    /// The collection under its own name: a run stays with it, whatever happens to an alias.
    pub(crate) collection: Collection,
    /// The newest model for which all files were looked up, since images without thumbnails need them again.
    served_model: Option<FieldId>,
    source: Source,
    origin: Origin,
    selection: Arc<FileSelection>,
    record: IndexRecord,
    table: Table,
    /// Images of other folders may be replaced: the user has said so.
    may_replace: bool,
    /// The user was told which rows of the table match no picture.
    told_unknown: bool,
    /// Files were not stored because their images may be another folder's.
    has_conflicts: bool,
    /// When the work began that the next report is about.
    pub(crate) begun: Instant,
}

impl<'a> Job<'a> {
    /// Connects, lists the pictures, and asks if images of another folder would be replaced.
    pub(crate) async fn open(
        args: &'a Options,
        client: Builder,
        observer: Arc<dyn Observer>,
    ) -> Result<(Self, Listing, RecordTrust), SyncError> {
        let begun = Instant::now();
        let source = Source::of(&args.paths, args.urls.as_deref())?;
        if args.prune.is_some() && !source.is_whole() {
            let why = "--prune needs a folder, a bucket or a file with URLs, not single files or a pipe";
            return Err(SyncError::Usage(why.into()));
        }
        if args.watch.is_some() && !matches!(source, Source::Folder(_)) {
            return Err(SyncError::Usage("--watch needs a folder".into()));
        }
        let mut table = match args.attributes.clone() {
            Some(path) => read_table(path, AsText::new()).await?,
            None => Table::default(),
        };
        let omma = client.connect().await?;
        let collection = ensure_collection(&omma, &args.within.collection, &*observer).await?;
        let origin = source.open().await?;
        let selection = Arc::new(select(args, &collection, &source, &*observer).await?);
        let listing = source.list(&origin, &selection).await?;
        // Archives have not been opened yet.
        let has_archives = listing
            .containers
            .iter()
            .any(|file| ContainerKind::of(file) == ContainerKind::Archive);
        for pattern in selection.exclude.unmatched().filter(|_| !has_archives) {
            observer.note(&format!("--exclude {pattern} matches nothing"));
        }
        if let Some([one, other]) = listing.same_id() {
            let why = "would have the same id: index them separately, each with its own --prefix";
            return Err(SyncError::Usage(format!(
                "{} and {} {why}",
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
        // A URL names the same picture everywhere.
        let may_replace = args.replace || matches!(source, Source::Urls(..));
        let told_unknown = false;
        let mut job = Self {
            args,
            omma,
            observer,
            served_model: newest_incomplete_model(&collection),
            collection,
            source,
            origin,
            selection,
            record,
            table,
            may_replace,
            told_unknown,
            has_conflicts: false,
            begun,
        };
        job.record.begin(&job.omma, &job.collection).await?;
        job.check(&listing).await?;
        let trust = match job.record.is_current(&job.collection.digest) {
            _ if args.check_all || args.reencode => RecordTrust::Nothing,
            true if !args.include_expired && job.served_model.is_none() => RecordTrust::Stored,
            _ => RecordTrust::Digests,
        };
        Ok((job, listing, trust))
    }

    /// Prepares a round of `--watch`. Returns whether all files must be looked up again: the collection has a new model,
    /// or the name on the command line stands for another collection now. The ids stay the same there.
    pub(crate) async fn follow(&mut self) -> Result<bool, SyncError> {
        let collection = self.omma.get_collection(&self.args.within.collection).await?;
        let is_other = (collection.uid, collection.create_time) != (self.collection.uid, self.collection.create_time);
        if is_other {
            self.record = open_record(&collection, &self.source, &self.selection, &self.observer).await?;
            // An answer to the question was about the images of the old collection.
            self.may_replace = self.args.replace;
            self.observer.note(&format!(
                "{} is now the collection {}",
                self.args.within.collection, collection.name
            ));
        }
        let model = newest_incomplete_model(&collection);
        let has_changed = is_other || model > self.served_model;
        if has_changed {
            self.served_model = model;
        }
        self.collection = collection;
        Ok(has_changed)
    }

    /// Before the first run over a folder: fails if its ids seem to be another folder's and the user does not agree to
    /// replace those images.
    async fn check(&mut self, listing: &Listing) -> Result<(), SyncError> {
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
        tell_of_twin(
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
        let why = format!("{name} has other pictures with the same ids, such as {id}: they may be from another folder");
        let asked = Instant::now();
        let observer = self.observer.clone();
        let question = format!("{why}. Replace them?");
        if !blocking("asking", move || observer.confirm(&question)).await? {
            let folder = self.source.folder();
            let own = folder
                .as_deref()
                .and_then(Path::file_name)
                .map_or("another".into(), |own| own.to_string_lossy());
            return Err(SyncError::Failed(format!(
                "{why}. Nothing was sent. Use \"--prefix {own}/\" to keep both, --replace to replace them, or \
                 --moved-from if this folder had another path"
            )));
        }
        // Waiting for an answer is no work.
        self.begun += asked.elapsed();
        self.may_replace = true;
        Ok(())
    }

    /// The result of the command if so many files have failed. `--keep-going` does not hide that the user must decide
    /// whose images these are.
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

    /// Indexes `inputs`, which `listing` has, and looks for images whose files are gone. The result concerns the
    /// latter.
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
        let has_all = self.source.is_whole()
            && listing.scope.is_empty()
            && (inputs.files.len(), inputs.containers.len()) == (listing.files.len(), listing.containers.len());
        let keeps_times = matches!(self.origin, Origin::Disk);
        let mut folder_content = FolderContent::of(&listing, &self.selection.prefix, &self.record, keeps_times);
        let has_videos = listing
            .containers
            .iter()
            .any(|file| ContainerKind::of(file) == ContainerKind::Video);
        let ffmpeg = if has_videos {
            Ffmpeg::find(self.args.video_timeout).await
        } else {
            None
        };
        let (given, unmatched) = self.given(&listing);
        if ffmpeg.is_none() {
            let videos = take_videos(&mut inputs.containers);
            // The user has asked for these videos, or for nothing else.
            match matches!(self.source, Source::Files(_)) || listing.files.is_empty() {
                true => listing.fail_videos(
                    videos,
                    "needs ffmpeg: install it and index again (--no-videos leaves videos out)",
                ),
                false => listing.leave_out_videos(videos, LeftOutReason::NoFfmpeg),
            }
        }
        let former = FormerIds::of(
            &self.record,
            &folder_content,
            &[listing.all(), listing.unopened].concat(),
        );
        let settings = Settings {
            given: &given,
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
            former: &former,
            ffmpeg: ffmpeg.unwrap_or_default(),
        };
        let listed = (inputs.files.len() + listing.failures.len() + listing.unreadable.len()) as u64;
        let bar = self.observer.progress(inputs.files.len() as u64);
        let name = &self.collection.name;
        let mut tally = index(&self.omma, name, inputs, &settings, &bar, stop.clone().begun()).await;
        bar.finish_and_clear();
        tally.failures.splice(0..0, listing.failures);
        tally.unreadable.splice(0..0, listing.unreadable);
        tally.total = (listed + tally.unlisted).saturating_sub(tally.left_out.count(LeftOutReason::NoPicture));
        for (why, left) in std::mem::replace(&mut tally.left_out, listing.left_out).0 {
            tally.left_out.0.entry(why).or_default().add_all(left);
        }
        // With --watch, only the first report has the odd values.
        (tally.odd_values, tally.unmatched) = (std::mem::take(&mut self.table.odd), unmatched);
        self.has_conflicts |= !tally.conflicts.is_empty();
        tally.deleted = self.args.prune.map(|_| 0);
        self.record.mark_leftovers(former.passed_on(&tally.indexed));
        let cleaned = self.finish(&mut tally, &mut folder_content, trust, has_all, stop).await;
        tally.took = self.begun.elapsed();
        (tally, cleaned)
    }

    /// Attributes by id of a picture or video. Also the names in the table, if not one of them names a picture.
    fn given(&mut self, listing: &Listing) -> (AttributesById, Examples) {
        if self.table == Table::default() {
            return Default::default();
        }
        let files = listing.all();
        let mut unmatched = Examples::default();
        let matched = self.table.clone().for_files(&files);
        // With --watch, this is called again and again.
        if !std::mem::replace(&mut self.told_unknown, true) {
            if matched.given.is_empty() && !files.is_empty() {
                matched.unknown.iter().for_each(|name| unmatched.add(name));
            }
            if let Some(example) = matched.unknown.first() {
                let n = matched.unknown.len();
                let all = matched.unknown.len() + matched.given.len();
                self.observer.note(&format!(
                    "{n} of {all} ids with attributes name no picture of the folder, such as {example}"
                ));
            }
            if matched.repeated.count > 0 {
                let rows = matched.repeated.describe("row", "rows");
                self.observer.note(&format!(
                    "pictures that have several rows with different values get the last one: {rows}"
                ));
            }
        }
        (matched.given, unmatched)
    }
}

async fn open_record(
    collection: &Collection,
    source: &Source,
    selection: &FileSelection,
    observer: &Arc<dyn Observer>,
) -> Result<IndexRecord, SyncError> {
    let made = collection.clone();
    let prefix = selection.prefix.clone();
    let folder = selection.base.clone().or_else(|| source.folder());
    let open = move || IndexRecord::open(&made, folder.as_deref(), &prefix);
    let mut record = blocking("reading the list of indexed files", open).await?;
    record.observer = Some(observer.clone());
    Ok(record)
}
