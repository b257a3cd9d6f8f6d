//! In random folders, every picture is still there in its best version after freeing, and undoing brings back each byte. Files change
//! after they were indexed, the disk that takes them is another one or runs full, and both commands are killed.

use std::collections::HashSet;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use image::imageops::brighten;
use omma_integration_tests::folders::binary;
use omma_integration_tests::note;
use omma_integration_tests::vectors::{generator, seed};
use rand::prelude::*;

use super::*;
use crate::home::PATIENCE;

const SCENES: u64 = 3;
const FILES: usize = 18;

/// The versions of a scene: the original, an edit, a re-saved copy and a downscaled one.
fn versions(number: u64) -> Result<[bytes::Bytes; 4]> {
    let picture = scene(number);
    let small = resize(&picture, 200, 150, FilterType::Lanczos3);
    Ok([
        jpeg(&picture, 92)?,
        jpeg(&brighten(&picture, 30), 92)?,
        jpeg(&picture, 55)?,
        jpeg(&small, 85)?,
    ])
}

struct World {
    home: Home,
    rng: StdRng,
    scenes: Vec<[bytes::Bytes; 4]>,
}

impl World {
    /// Few names in few folders, so that they meet in the trash.
    fn some_path(&mut self, folder: &Path) -> PathBuf {
        folder.join(format!(
            "{}/{}.jpg",
            ["a", "b", "b/c d"][self.rng.random_range(0..3)],
            self.rng.random_range(0..9)
        ))
    }

    /// Adds, changes, renames, links or deletes a file.
    fn meddle(&mut self, folder: &Path, kinds: usize) -> Result<()> {
        let path = self.some_path(folder);
        let old = self.some_path(folder);
        let scene = self.rng.random_range(0..self.scenes.len());
        let version = [0, 0, 0, 1, 2, 3][self.rng.random_range(0..6)];
        std::fs::create_dir_all(path.parent().unwrap_or(folder))?;
        // Most of these fail for some paths, which is as good.
        drop(match self.rng.random_range(0..kinds) {
            0..=3 => std::fs::write(path, &self.scenes[scene][version]),
            4 => std::fs::write(path.with_extension("xmp"), TAGGED),
            5 => std::os::unix::fs::symlink(old, path),
            6 => std::fs::hard_link(old, path),
            7 => std::fs::rename(old, path),
            _ => std::fs::remove_file(path),
        });
        Ok(())
    }

    /// What must not be lost: for each scene, each version that is not a downscaled copy of another one, and its keyword.
    fn treasures(&self, folder: &Path) -> Result<HashSet<String>> {
        let all = content(folder)?;
        let mut found = HashSet::new();
        let read = Vec::from_iter(all.keys().filter_map(|path| Some((path, std::fs::read(path).ok()?))));
        found.extend(
            read.iter()
                .filter(|(path, _)| path.is_symlink())
                .map(|(path, _)| format!("link {}", path.display())),
        );
        for (number, versions) in self.scenes.iter().enumerate() {
            let files = |version: usize| {
                read.iter()
                    .filter(move |(_, bytes)| *bytes == versions[version])
                    .map(|(path, _)| path)
            };
            let has = |version: &usize| files(*version).next().is_some();
            let is_valuable = |version: &usize| *version != 3 || !(has(&0) || has(&2));
            let kept = (0..4).filter(has).filter(is_valuable);
            found.extend(kept.map(|version| format!("version {version} of {number}")));
            let is_tagged = (0..4)
                .flat_map(files)
                .any(|path| !path.is_symlink() && path.with_extension("xmp").exists());
            found.extend(is_tagged.then(|| format!("keyword of {number}")));
        }
        Ok(found)
    }

    /// Runs `omma duplicates free`. With `is_full`, no file of more than 8 KiB can be written. It is killed a moment after the
    /// number of files in `watched` has changed.
    fn free(&mut self, words: &[&str], is_full: bool, watched: Option<&Path>) -> Result<()> {
        let limit = if is_full { "trap '' XFSZ; ulimit -f 16; " } else { "" };
        let mut command = Command::new("sh");
        command
            .args(["-c", &format!("{limit}exec \"$@\""), "sh"])
            .arg(binary("omma")?)
            .args(["duplicates", "free"])
            .args(words);
        command
            .current_dir(&self.home.folder)
            .envs(self.home.environment())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let count = || watched.and_then(|folder| content(folder).ok()).map(|all| all.len());
        let before = count();
        let begun = Instant::now();
        let mut child = command.spawn()?;
        while child.try_wait()?.is_none() && count() == before {
            ensure!(begun.elapsed() < PATIENCE, "it does not end");
            std::thread::sleep(Duration::from_micros(200));
        }
        std::thread::sleep(Duration::from_micros(self.rng.random_range(0..500)));
        child.kill()?;
        Ok(child.wait().map(drop)?)
    }

    /// Returns the number of files that were moved.
    fn round(&mut self, number: usize, other_disk: &Path) -> Result<usize> {
        let name = format!("round{number}");
        let folder = self.home.folder.join(format!("round{number}"));
        let to = other_disk.join(&name);
        let home = |world: &Self, words: &str| world.home.run(&format!("{words} -c {name}"));
        (0..FILES).try_for_each(|n| self.meddle(&folder, if n < FILES * 2 / 3 { 5 } else { 7 }))?;
        home(self, &format!("index {name}"))?;
        (0..3).try_for_each(|_| self.meddle(&folder, 9))?;
        if self.rng.random() {
            home(self, &format!("index {name}"))?;
        }
        ensure!(home(self, "duplicates")?.0);
        (0..3).try_for_each(|_| self.meddle(&folder, 9))?;

        let before = content(&folder)?;
        let treasures = self.treasures(&folder)?;
        let is_far = !number.is_multiple_of(4);
        let is_full = number % 4 == 3;
        let is_killed = self.rng.random_bool(0.6);
        let place = to.display().to_string();
        let trash = self.home.folder.join("shared");
        let words = Vec::from_iter(
            ["--yes", "-c", &name]
                .into_iter()
                .chain(is_far.then_some(["--to", &place]).into_iter().flatten()),
        );
        self.free(&words, is_full, is_killed.then_some(if is_far { &to } else { &trash }))?;
        let after = content(&folder)?;
        let lost = &treasures - &self.treasures(&folder)?;
        ensure!(
            lost.is_empty() && after.iter().all(|(path, file)| before.get(path) == Some(file)),
            "{name} has lost {lost:?}"
        );

        let is_full = self.rng.random();
        self.free(&["--undo", "-c", &name], is_full, Some(&folder))?;
        let undone = home(self, "duplicates free --undo")?;
        ensure!(
            undone.0 && content(&folder)? == before,
            "{name} is not as it was: {undone:?}"
        );
        ensure!(
            content(&to)?.is_empty() && content(&trash)?.is_empty(),
            "{name} has left {:?}",
            (content(&to)?, content(&trash)?)
        );
        for path in before
            .keys()
            .filter(|path| !after.contains_key(*path) && path.extension().is_some_and(|end| end == "jpg"))
        {
            let id = path.strip_prefix(&folder)?.display().to_string();
            ensure!(home(self, "list -n 0")?.1.contains(&id), "{name} lacks the image {id}");
        }
        Ok(before.len() - after.len())
    }
}

/// `OMMA_ROUNDS` asks for more than a few.
#[tokio::test(flavor = "multi_thread")]
async fn freeing_loses_no_picture_and_undoing_restores_every_byte() -> Result<()> {
    let seed = seed("freeing");
    let home = Home::start("freeing-random").await?;
    let memory = Some(Path::new("/dev/shm"))
        .filter(|folder| folder.is_dir())
        .unwrap_or(&home.folder);
    let other_disk = memory.join(format!("omma-freeing-{}", std::process::id()));
    let mut world = World {
        home,
        rng: generator(seed, 0),
        scenes: (1..=SCENES).map(versions).collect::<Result<_>>()?,
    };
    let rounds = std::env::var("OMMA_ROUNDS").map_or(Ok(8), |rounds| rounds.parse())?;
    let moved = tokio::task::block_in_place(|| {
        (0..rounds)
            .map(|number| world.round(number, &other_disk))
            .sum::<Result<usize>>()
    });
    drop(std::fs::remove_dir_all(other_disk));
    let moved = moved?;
    note!("{moved} files were moved in {rounds} rounds");
    ensure!(moved > 0, "nothing was moved");
    Ok(())
}
