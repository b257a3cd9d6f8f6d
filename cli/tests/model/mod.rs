//! A model-based test of `omma index`. It applies random changes to folders, and checks that each run indexes all files
//! and never deletes or replaces an image that it should keep.
//!
//! `OMMA_TEST_SEED` reproduces a run, and `OMMA_SIMULATIONS` sets the number of seeds.

mod disk;
pub(crate) mod indexer;
mod rules;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, resume_unwind};

use futures::FutureExt;
use rand::prelude::*;

use super::*;
use disk::{ContentId, Folder, Usb};
use rules::History;

/// A small set of file names, so that names are often reused within and across folders.
const NAMES: [&str; 10] = [
    "1.jpg",
    "2.jpg",
    "3.jpg",
    "4.jpg",
    "5.jpg",
    "scan",
    "copy",
    "usb/1.jpg",
    "usb/2.jpg",
    "usb/x",
];
/// Files that a mount point may contain while its disk is unmounted.
const STRAY_FILES: [&str; 4] = [".DS_Store", "not mounted.txt", "2024/Thumbs.db", "folder.jpg"];
const COLLECTIONS: [&str; 2] = ["one", "two"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Action {
    Add,
    Edit,
    Delete,
    Rename,
    /// Renames a file to the name of another, which gets a new name first.
    Renumber,
    Unplug,
    ForbidFile,
    ForbidFolder,
    /// Undoes `Unplug`, `ForbidFile` and `ForbidFolder`.
    Restore,
    /// Switches to a new folder with the same file names, some of which have different content.
    SecondFolder,
    /// Switches to a random existing folder.
    OtherFolder,
    SwitchAlias,
    Interrupt,
    /// Runs once with `--replace`.
    Replace,
}

use Action::*;

/// How often each action occurs in a simulation. The seed determines their order.
const ACTIONS: [(Action, usize); 14] = [
    (Add, 4),
    (Edit, 4),
    (Delete, 4),
    (Rename, 6),
    (Renumber, 3),
    (Unplug, 2),
    (ForbidFile, 3),
    (ForbidFolder, 1),
    (Restore, 5),
    (SecondFolder, 1),
    (OtherFolder, 2),
    (SwitchAlias, 2),
    (Interrupt, 2),
    (Replace, 1),
];

struct Simulation {
    random: StdRng,
    watch: bool,
    prune: bool,
    /// The running `omma index` process. Declared before `folders`, so that it is dropped first.
    indexer: Option<indexer::Indexer>,
    folders: Vec<Folder>,
    fixture: Fixture,
    /// The index of the folder that is being changed and indexed.
    current: usize,
    histories: [History; 2],
    /// The index of the collection that the alias points to.
    live: usize,
    /// The indexes of the collections that may have changed since the last check.
    touched: BTreeSet<usize>,
    last_content: ContentId,
}

impl Simulation {
    async fn new(seed: u64, watch: bool, prune: bool) -> Self {
        let fixture = Fixture::new().await;
        let random = StdRng::seed_from_u64(seed);
        for name in COLLECTIONS {
            fixture.server.state.lock().store.create(name, None).unwrap();
        }
        fixture.server.state.lock().store.set_alias("live", COLLECTIONS[0]);
        let folders = vec![Folder::new(fixture.disk.path().join("folder-0"))];
        let (indexer, histories, touched) = Default::default();
        let mut simulation = Self {
            random,
            watch,
            prune,
            indexer,
            folders,
            fixture,
            current: 0,
            histories,
            live: 0,
            touched,
            last_content: 0,
        };
        for id in ["1.jpg", "2.jpg", "3.jpg", "scan", "usb/1.jpg", "usb/x"] {
            simulation.write(id);
        }
        simulation
    }

    fn folder(&mut self) -> &mut Folder {
        &mut self.folders[self.current]
    }

    /// Picks a used or unused file name in the current folder.
    fn name(&mut self, is_taken: bool) -> Option<&'static str> {
        let folder = &self.folders[self.current];
        let is_candidate = |id: &&str| folder.is_visible(id) && folder.files.contains_key(*id) == is_taken;
        NAMES.into_iter().filter(is_candidate).choose(&mut self.random)
    }

    /// Writes a file with new content.
    fn write(&mut self, id: &str) {
        self.last_content += 1;
        println!("  write {id}: {}", self.last_content);
        self.folders[self.current].write(id, self.last_content);
        self.record_change();
    }

    fn rename(&mut self, from: &str, to: &str) {
        println!("  rename {from} to {to}");
        self.folder().rename(from, to);
        self.record_change();
    }

    /// Updates the histories after a change.
    fn record_change(&mut self) {
        for history in &mut self.histories {
            history.apply_changes(&self.folders);
        }
        if self.indexer.is_some() {
            self.touched.insert(self.live);
            for number in &self.touched {
                self.histories[*number].record_seen(self.current, &self.folders[self.current]);
            }
        }
    }

    async fn act(&mut self, action: Action) {
        let taken = self.name(true);
        let other = self.name(true);
        let free = self.name(false);
        let is_mounted = self.folder().usb == Usb::Mounted;
        println!("{action:?}");
        match (action, taken, free) {
            (Add, _, Some(id)) | (Edit, Some(id), _) => self.write(id),
            (Delete | ForbidFile, Some(id), _) => {
                println!("  {id}");
                if action == Delete {
                    self.folder().delete(id)
                } else {
                    self.folder().forbid(id)
                }
            }
            (Rename | Renumber | Interrupt, Some(from), Some(to)) => {
                self.rename(from, to);
                if let Some(other) = other
                    && action != Rename
                    && other != from
                {
                    self.rename(other, from);
                }
            }
            (Unplug, ..) if is_mounted => {
                self.folders[self.current].unplug_usb(STRAY_FILES.choose(&mut self.random).unwrap())
            }
            (ForbidFolder, ..) if is_mounted => self.folder().forbid_usb(),
            (Restore, ..) => self.folder().restore(),
            (SecondFolder, ..) => {
                self.stop().await;
                self.copy_folder();
            }
            (OtherFolder, ..) => {
                self.stop().await;
                self.current = self.random.random_range(0..self.folders.len());
                self.folder().set_offline(false);
            }
            (SwitchAlias, ..) => {
                self.live = 1 - self.live;
                self.fixture
                    .server
                    .state
                    .lock()
                    .store
                    .set_alias("live", COLLECTIONS[self.live]);
            }
            (Replace, ..) => {
                self.stop().await;
                self.index(true).await;
            }
            _ => {}
        }
        self.record_change();
        if action == Interrupt {
            self.interrupt().await;
        }
    }

    fn copy_folder(&mut self) {
        let files = self.folder().files.clone();
        let is_offline = self.random.random_bool(0.5);
        self.folder().set_offline(is_offline);
        self.current = self.folders.len();
        self.folders.push(Folder::new(
            self.fixture.disk.path().join(format!("folder-{}", self.current)),
        ));
        let has_others = self.random.random_bool(0.5);
        for (id, content) in files {
            match self.random.random_range(0..4) {
                0 if has_others => self.write(&id),
                0 => {}
                _ => self.folder().write(&id, content),
            }
        }
    }
}

async fn simulate_seed(seed: u64, watch: bool, prune: bool) {
    let mut simulation = Simulation::new(seed, watch, prune).await;
    let mut actions: Vec<_> = ACTIONS
        .iter()
        .flat_map(|(action, times)| vec![*action; *times])
        .collect();
    if indexer::without_privileges().is_none() {
        omma_test_support::skip("permissions");
        actions.retain(|action| !matches!(action, ForbidFile | ForbidFolder));
    }
    actions.shuffle(&mut simulation.random);
    simulation.index(false).await;
    for action in actions.into_iter().chain([Restore]) {
        simulation.act(action).await;
        if simulation.random.random_bool(0.4) {
            simulation.index(false).await;
        } else if watch {
            // Vary whether changes land in the same pass. No invariant depends on this delay.
            tokio::time::sleep(indexer::POLL_INTERVAL * simulation.random.random_range(0..3)).await;
        }
    }
    simulation.index(false).await;
}

async fn simulate(watch: bool, prune: bool) {
    let number = |name: &str| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let seeds = match number("OMMA_TEST_SEED") {
        Some(seed) => vec![seed],
        None => (0..number("OMMA_SIMULATIONS").unwrap_or(1))
            .map(|_| rand::random())
            .collect(),
    };
    for seed in seeds {
        println!("OMMA_TEST_SEED={seed}");
        if let Err(panic) = AssertUnwindSafe(simulate_seed(seed, watch, prune)).catch_unwind().await {
            // A backtrace and the indexer's log follow the message, and CI only shows the end of the output.
            let message = panic.downcast_ref::<String>().map(String::as_str);
            let message = message.or_else(|| panic.downcast_ref::<&str>().copied());
            println!("{}", message.unwrap_or("the simulation has failed"));
            println!("OMMA_TEST_SEED={seed}");
            resume_unwind(panic);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_runs() {
    simulate(false, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_runs_with_prune() {
    simulate(false, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watching() {
    simulate(true, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watching_with_prune() {
    simulate(true, true).await;
}
