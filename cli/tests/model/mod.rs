//! Does random things to folders, and checks after each step that `omma index` has deleted and replaced only what it
//! may, and has done the rest. `OMMA_TEST_SEED` repeats a run, and `OMMA_SIMULATIONS` sets the number of seeds.

mod disk;
pub(crate) mod indexer;
mod rules;

use std::collections::BTreeSet;

use rand::prelude::*;

use super::*;
use disk::{Folder, Picture, Usb};
use rules::History;

/// Names of files. They are few, so that they are used again, also in other folders.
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
/// What a mount point may have while its disk is missing.
const LITTER: [&str; 4] = [".DS_Store", "not mounted.txt", "2024/Thumbs.db", "folder.jpg"];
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
    /// Undoes the three above.
    Restore,
    /// Goes on with a new folder that has copies of some files, and other pictures under the names of others.
    SecondFolder,
    /// Goes on with one of the folders.
    OtherFolder,
    SwitchAlias,
    Interrupt,
    /// Runs once with `--replace`.
    Replace,
}

use Action::*;

/// Each seed does all of these, in its own order.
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

struct World {
    random: StdRng,
    watch: bool,
    prune: bool,
    /// The `omma index` that runs. It must end before the folders are deleted.
    indexer: Option<indexer::Indexer>,
    folders: Vec<Folder>,
    place: Place,
    /// Number of the folder that is changed and indexed.
    current: usize,
    histories: [History; 2],
    /// Number of the collection that has the alias.
    live: usize,
    /// Numbers of the collections that may have changed since the last check.
    touched: BTreeSet<usize>,
    pictures: Picture,
}

impl World {
    async fn new(seed: u64, watch: bool, prune: bool) -> Self {
        let place = Place::new().await;
        let random = StdRng::seed_from_u64(seed);
        for name in COLLECTIONS {
            place.server.state.lock().store.create(name, None).unwrap();
        }
        place.server.state.lock().store.set_alias("live", COLLECTIONS[0]);
        let folders = vec![Folder::new(place.disk.path().join("folder-0"))];
        let (indexer, histories, touched) = Default::default();
        let mut world = Self {
            random,
            watch,
            prune,
            indexer,
            folders,
            place,
            current: 0,
            histories,
            live: 0,
            touched,
            pictures: 0,
        };
        ["1.jpg", "2.jpg", "3.jpg", "scan", "usb/1.jpg", "usb/x"]
            .iter()
            .for_each(|id| world.write(id));
        world
    }

    fn folder(&mut self) -> &mut Folder {
        &mut self.folders[self.current]
    }

    /// A name of the current folder that is taken, or free.
    fn name(&mut self, is_taken: bool) -> Option<&'static str> {
        let folder = &self.folders[self.current];
        let fits = |id: &&str| folder.shows(id) && folder.files.contains_key(*id) == is_taken;
        NAMES.into_iter().filter(fits).choose(&mut self.random)
    }

    /// Writes a new picture.
    fn write(&mut self, id: &str) {
        self.pictures += 1;
        println!("  write {id}: {}", self.pictures);
        self.folders[self.current].write(id, self.pictures);
        self.changed();
    }

    fn rename(&mut self, from: &str, to: &str) {
        println!("  rename {from} to {to}");
        self.folder().rename(from, to);
        self.changed();
    }

    /// Tells the histories of a change.
    fn changed(&mut self) {
        self.histories
            .iter_mut()
            .for_each(|history| history.follow(&self.folders));
        if self.indexer.is_some() {
            self.touched.insert(self.live);
            for number in &self.touched {
                self.histories[*number].show(self.current, &self.folders[self.current]);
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
                other
                    .filter(|other| action != Rename && *other != from)
                    .inspect(|other| self.rename(other, from));
            }
            (Unplug, ..) if is_mounted => {
                self.folders[self.current].unplug_usb(LITTER.choose(&mut self.random).unwrap())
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
                self.folder().set_away(false);
            }
            (SwitchAlias, ..) => {
                self.live = 1 - self.live;
                self.place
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
        self.changed();
        if action == Interrupt {
            self.interrupt().await;
        }
    }

    fn copy_folder(&mut self) {
        let files = self.folder().files.clone();
        let is_away = self.random.random_bool(0.5);
        self.folder().set_away(is_away);
        self.current = self.folders.len();
        self.folders.push(Folder::new(
            self.place.disk.path().join(format!("folder-{}", self.current)),
        ));
        let has_others = self.random.random_bool(0.5);
        for (id, picture) in files {
            match self.random.random_range(0..4) {
                0 if has_others => self.write(&id),
                0 => {}
                _ => self.folder().write(&id, picture),
            }
        }
    }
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
        let mut world = World::new(seed, watch, prune).await;
        let mut actions: Vec<_> = ACTIONS
            .iter()
            .flat_map(|(action, times)| vec![*action; *times])
            .collect();
        if indexer::without_privileges().is_none() {
            omma_test_support::skip("permissions");
            actions.retain(|action| !matches!(action, ForbidFile | ForbidFolder));
        }
        actions.shuffle(&mut world.random);
        world.index(false).await;
        for action in actions.into_iter().chain([Restore]) {
            world.act(action).await;
            if world.random.random_bool(0.4) {
                world.index(false).await;
            } else if watch {
                // Changes fall into the same round, or into the next ones. No rule depends on this pause.
                tokio::time::sleep(indexer::ROUND * world.random.random_range(0..3)).await;
            }
        }
        world.index(false).await;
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
