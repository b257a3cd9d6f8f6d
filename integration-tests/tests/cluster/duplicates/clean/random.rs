//! Checks on random folders that cleaning keeps every version of every image, and that undoing restores every byte.
//! Files change after indexing, the destination may be another file system or run out of space, and both commands get
//! killed.

use std::collections::HashSet;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use image::imageops::{FilterType, brighten, resize};
use omma_integration_tests::folders::binary;
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed};
use rand::prelude::*;

use super::*;
use crate::home::TIMEOUT;

const SCENES: u64 = 3;
const FILES: usize = 18;

/// Returns the versions of a scene: the original, an edit, a re-saved copy and a downscaled copy.
fn versions(number: u64) -> Result<[bytes::Bytes; 4]> {
    let image = scene(number);
    let small = resize(&image, 200, 150, FilterType::Lanczos3);
    Ok([
        jpeg(&image, 92)?,
        jpeg(&brighten(&image, 30), 92)?,
        jpeg(&image, 55)?,
        jpeg(&small, 85)?,
    ])
}

struct Fixture {
    home: Home,
    rng: StdRng,
    scenes: Vec<[bytes::Bytes; 4]>,
}

impl Fixture {
    /// Picks a path from a small set, so that names collide in the trash.
    fn random_path(&mut self, folder: &Path) -> PathBuf {
        folder.join(format!(
            "{}/{}.jpg",
            ["a", "b", "b/c d"][self.rng.random_range(0..3)],
            self.rng.random_range(0..9)
        ))
    }

    /// Adds, changes, renames, links or deletes a file.
    fn mutate(&mut self, folder: &Path, kinds: usize) -> Result<()> {
        let path = self.random_path(folder);
        let source = self.random_path(folder);
        let scene = self.rng.random_range(0..self.scenes.len());
        let version = [0, 0, 0, 1, 2, 3][self.rng.random_range(0..6)];
        std::fs::create_dir_all(path.parent().unwrap_or(folder))?;

        // Failures, such as renaming a missing file, are harmless.
        drop(match self.rng.random_range(0..kinds) {
            0..=3 => std::fs::write(path, &self.scenes[scene][version]),
            4 => std::fs::write(path.with_extension("xmp"), XMP_WITH_KEYWORD),
            5 => std::os::unix::fs::symlink(source, path),
            6 => std::fs::hard_link(source, path),
            7 => std::fs::rename(source, path),
            _ => std::fs::remove_file(path),
        });
        Ok(())
    }

    /// Lists what must not be lost: working links, each scene's keyword, and each version.
    fn unique_content(&self, folder: &Path) -> Result<HashSet<String>> {
        let entries = snapshot(folder)?;
        let mut items = HashSet::new();
        let contents: Vec<_> = entries
            .keys()
            .filter_map(|path| Some((path, std::fs::read(path).ok()?)))
            .collect();
        items.extend(
            contents
                .iter()
                .filter(|(path, _)| path.is_symlink())
                .map(|(path, _)| format!("link {}", path.display())),
        );

        for (number, versions) in self.scenes.iter().enumerate() {
            let files = |version: usize| {
                contents
                    .iter()
                    .filter(move |(_, bytes)| *bytes == versions[version])
                    .map(|(path, _)| path)
            };
            let has_version = |version: &usize| files(*version).next().is_some();
            let existing_versions = (0..4).filter(has_version);
            items.extend(existing_versions.map(|version| format!("version {version} of {number}")));
            let is_tagged = (0..4)
                .flat_map(files)
                .any(|path| !path.is_symlink() && path.with_extension("xmp").exists());
            if is_tagged {
                items.insert(format!("keyword of {number}"));
            }
        }
        Ok(items)
    }

    /// Runs `omma duplicates clean`. If `is_full` is set, writing more than 8 KiB to a file fails. Kills the command
    /// shortly after the number of files in `watched` changes.
    fn clean(&mut self, arguments: &[&str], is_full: bool, watched: Option<&Path>) -> Result<()> {
        let limit = if is_full { "trap '' XFSZ; ulimit -f 16; " } else { "" };
        let mut command = Command::new("sh");
        command
            .args(["-c", &format!("{limit}exec \"$@\""), "sh"])
            .arg(binary("omma")?)
            .args(["duplicates", "clean"])
            .args(arguments);
        command
            .current_dir(&self.home.folder)
            .envs(self.home.environment())
            .stdout(Stdio::null())
            .stderr(Stdio::null());

        let count = || {
            watched
                .and_then(|folder| snapshot(folder).ok())
                .map(|entries| entries.len())
        };
        let before = count();
        let started_at = Instant::now();
        let mut child = command.spawn()?;
        while child.try_wait()?.is_none() && count() == before {
            ensure!(started_at.elapsed() < TIMEOUT, "the command did not exit");
            std::thread::sleep(Duration::from_micros(200));
        }
        std::thread::sleep(Duration::from_micros(self.rng.random_range(0..500)));
        child.kill()?;
        Ok(child.wait().map(drop)?)
    }

    /// Creates a random folder, cleans it, and undoes the cleaning. Returns the number of files that were moved.
    fn round(&mut self, number: usize, other_disk: &Path) -> Result<usize> {
        let name = format!("round{number}");
        let folder = self.home.folder.join(format!("round{number}"));
        let destination = other_disk.join(&name);
        let omma = |fixture: &Self, command: &str| fixture.home.run(&format!("{command} -c {name}"));
        for n in 0..FILES {
            self.mutate(&folder, if n < FILES * 2 / 3 { 5 } else { 7 })?;
        }

        omma(self, &format!("index {name}"))?;
        for _ in 0..3 {
            self.mutate(&folder, 9)?;
        }
        if self.rng.random() {
            omma(self, &format!("index {name}"))?;
        }
        ensure!(omma(self, "duplicates")?.0);
        for _ in 0..3 {
            self.mutate(&folder, 9)?;
        }

        let before = snapshot(&folder)?;
        let unique_content = self.unique_content(&folder)?;
        let uses_other_disk = !number.is_multiple_of(4);
        let is_full = number % 4 == 3;
        let is_killed = self.rng.random_bool(0.6);
        let destination_argument = destination.display().to_string();
        let trash = self.home.folder.join("shared");
        let mut arguments = vec!["--yes", "-c", &name];
        if uses_other_disk {
            arguments.extend(["--to", &destination_argument]);
        }
        self.clean(
            &arguments,
            is_full,
            is_killed.then_some(if uses_other_disk { &destination } else { &trash }),
        )?;

        let after = snapshot(&folder)?;
        let lost = &unique_content - &self.unique_content(&folder)?;
        ensure!(
            lost.is_empty() && after.iter().all(|(path, file)| before.get(path) == Some(file)),
            "{name} has lost {lost:?}"
        );

        let is_full = self.rng.random();
        self.clean(&["--undo", "-c", &name], is_full, Some(&folder))?;
        let undo_result = omma(self, "duplicates clean --undo")?;
        ensure!(
            undo_result.0 && snapshot(&folder)? == before,
            "{name} was not fully restored: {undo_result:?}"
        );
        ensure!(
            snapshot(&destination)?.is_empty() && snapshot(&trash)?.is_empty(),
            "{name} has left {:?}",
            (snapshot(&destination)?, snapshot(&trash)?)
        );

        for path in before
            .keys()
            .filter(|path| !after.contains_key(*path) && path.extension().is_some_and(|extension| extension == "jpg"))
        {
            let id = path.strip_prefix(&folder)?.display().to_string();
            ensure!(omma(self, "list -n 0")?.1.contains(&id), "{name} lacks the image {id}");
        }
        Ok(before.len() - after.len())
    }
}

/// Set `OMMA_ROUNDS` to run more rounds.
#[tokio::test(flavor = "multi_thread")]
async fn cleaning_loses_no_image_and_undo_restores_every_byte() -> Result<()> {
    let seed = seed("clean");
    let home = Home::start("clean-random").await?;
    let tmpfs = Some(Path::new("/dev/shm"))
        .filter(|folder| folder.is_dir())
        .unwrap_or(&home.folder);
    let other_disk = tmpfs.join(format!("omma-freeing-{}", std::process::id()));
    let mut fixture = Fixture {
        home,
        rng: generator(seed, 0),
        scenes: (1..=SCENES).map(versions).collect::<Result<_>>()?,
    };
    let rounds = std::env::var("OMMA_ROUNDS").map_or(Ok(8), |rounds| rounds.parse())?;
    let moved = tokio::task::block_in_place(|| {
        (0..rounds)
            .map(|number| fixture.round(number, &other_disk))
            .sum::<Result<usize>>()
    });
    drop(std::fs::remove_dir_all(other_disk));

    let moved = moved?;
    note!("{moved} files were moved in {rounds} rounds");
    ensure!(moved > 0, "nothing was moved");
    Ok(())
}
