//! Starts and ends `omma index` for the model, and checks what it has done.

use std::os::unix::fs::PermissionsExt;
use std::sync::OnceLock;

use omma_client::attributes::integer;
use omma_client::image_from_content;
use omma_client::proto::NewImage;

use super::disk::bytes;
use super::rules::{Image, Images, Run};
use super::*;

/// Time between two lists of a watched folder.
pub(super) const ROUND: Duration = Duration::from_millis(15);

pub(super) struct Indexer {
    process: Child,
    /// File with its output.
    log: PathBuf,
    replace: bool,
}

impl Indexer {
    fn has_ended(&mut self) -> bool {
        self.process.try_wait().unwrap().is_some()
    }
}

impl Drop for Indexer {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
        if std::thread::panicking() {
            println!("{}", text(&std::fs::read(&self.log).unwrap()));
        }
    }
}

/// The words before a command that make permissions apply to it, even for root; `None` if there are none.
pub(crate) fn without_privileges() -> Option<&'static [&'static str]> {
    static WORDS: OnceLock<Option<&[&str]>> = OnceLock::new();
    *WORDS.get_or_init(|| {
        let file = tempfile::NamedTempFile::new().unwrap();
        let can_read = |words: &[&str], mode| {
            file.as_file().set_permissions(PermissionsExt::from_mode(mode)).unwrap();
            Command::new("env")
                .args(words)
                .arg("cat")
                .arg(file.path())
                .output()
                .unwrap()
                .status
                .success()
        };
        let ways: [&'static [&str]; 2] = [&[], &["setpriv", "--bounding-set=-dac_override,-dac_read_search"]];
        ways.into_iter()
            .find(|words| can_read(words, 0o600) && !can_read(words, 0))
    })
}

impl World {
    fn start(&mut self, watch: bool, replace: bool) {
        let flags = [
            (watch, format!("--watch={ROUND:?}")),
            (self.prune, "--prune".into()),
            (replace, "--replace".into()),
        ];
        let flags: Vec<_> = flags
            .into_iter()
            .filter(|(is_set, _)| *is_set)
            .map(|(_, flag)| flag)
            .collect();
        println!("index folder-{} {flags:?}", self.current);
        let log = self.place.disk.path().join("log");
        let plain = self.place.omma(&[]);
        let output = std::fs::File::create(&log).unwrap();
        let mut command = Command::new("env");
        command
            .args(without_privileges().unwrap_or_default())
            .arg(plain.get_program());
        command
            .arg("index")
            .arg(&self.folder().path)
            .args(["--collection", "live"])
            .args(flags);
        command.envs(plain.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output);
        self.indexer = Some(Indexer {
            process: command.spawn().unwrap(),
            log,
            replace,
        });
        self.changed();
    }

    /// Waits until `holds`, or until the indexer has ended.
    async fn wait(&mut self, what: &str, holds: impl Fn(&Place) -> bool) {
        let place = &self.place;
        let indexer = self.indexer.as_mut().unwrap();
        until(what, || indexer.has_ended() || holds(place)).await;
    }

    /// Adds a picture with a name of its own, and returns the name.
    fn mark(&mut self) -> String {
        let id = format!("mark {}.jpg", self.pictures);
        self.write(&id);
        id
    }

    /// Lets `omma index` deal with all changes so far, and checks the result.
    pub(super) async fn index(&mut self, replace: bool) {
        let watch = self.watch && !replace;
        if self.indexer.is_none() {
            self.start(watch, replace);
        }
        // When the second of two new pictures is stored, the round that has stored the first one has ended.
        for _ in 0..if watch { 2 } else { 0 } {
            let id = self.mark();
            let live = COLLECTIONS[self.live];
            let what = format!("storing {id} in {live}");
            self.wait(&what, |place| place.server.state.lock().store.ids(live).contains(&id))
                .await;
        }
        if !watch {
            self.wait("the end of the run", |_| false).await;
        }
        self.check(true);
    }

    /// Ends a run that watches.
    pub(super) async fn stop(&mut self) {
        if self.indexer.is_some() {
            self.index(false).await;
        }
        self.end("-INT").await;
    }

    /// Ends a run in the middle of its work.
    pub(super) async fn interrupt(&mut self) {
        self.place.server.state.lock().faults.stall_after = Some(self.random.random_range(0..3));
        (0..3).for_each(|_| drop(self.mark()));
        if self.indexer.is_none() {
            self.start(self.watch, false);
        }
        self.wait("a stall", |place| place.server.state.lock().has_stalled)
            .await;
        let signal = if self.random.random_bool(0.5) { "-KILL" } else { "-INT" };
        self.end(signal).await;
        let mut state = self.place.server.state.lock();
        (state.faults.stall_after, state.has_stalled) = (None, false);
    }

    async fn end(&mut self, with: &str) {
        let Some(indexer) = &mut self.indexer else { return };
        if !indexer.has_ended() {
            println!("kill {with}");
            signal(&indexer.process, with);
        }
        self.wait("the end of the run", |_| false).await;
        self.check(false);
    }

    /// `is_complete`: the run has had the time for all its work.
    fn check(&mut self, is_complete: bool) {
        let images = COLLECTIONS.map(|name| self.images(name));
        let indexer = self.indexer.as_mut().unwrap();
        let has_ended = indexer.has_ended();
        let said = text(&std::fs::read(&indexer.log).unwrap());
        let run = Run {
            folder: self.current,
            prune: self.prune,
            replace: indexer.replace,
            said: &said,
        };
        assert!(!said.contains("panicked"));
        for (number, (history, now)) in self.histories.iter_mut().zip(images).enumerate() {
            assert!(
                self.touched.contains(&number) || history.images == now,
                "a collection without the alias has changed"
            );
            history.check_losses(&run, now);
        }
        if is_complete && !said.contains("Nothing was sent") {
            self.histories[self.live].check_work(&run, &self.folders[self.current]);
            let labeled = self.label(COLLECTIONS[self.live]);
            self.histories[self.live].finish(self.current, &self.folders[self.current], labeled);
        }
        self.touched.retain(|number| *number == self.live && !has_ended);
        self.indexer.take_if(|_| has_ended);
    }

    fn images(&self, collection: &str) -> Images {
        let digests: Vec<_> = (0..=self.pictures)
            .map(|picture| blake3::hash(&bytes(picture)))
            .collect();
        let state = self.place.server.state.lock();
        let image = |id: String| {
            let image = state.store.image(collection, &id, false).unwrap().unwrap();
            let picture = digests
                .iter()
                .position(|digest| image.content_digest == digest.as_bytes())
                .unwrap();
            let label =
                (0..=self.pictures).find(|label| image.attributes.get("label") == Some(&integer(*label as i64)));
            (id, Image { picture, label })
        };
        state.store.ids(collection).into_iter().map(image).collect()
    }

    /// Gives each image the number of its picture as an attribute, as another client would. Returns these images.
    fn label(&self, collection: &str) -> Images {
        let mut images = self.histories[self.live].images.clone();
        let store = &mut self.place.server.state.lock().store;
        for (id, image) in &mut images {
            image.label = Some(image.picture);
            let attributes = [("label".to_owned(), integer(image.picture as i64))].into();
            // A run that watches may just have deleted it.
            if store.image(collection, id, false).unwrap().is_some() {
                store
                    .put(
                        collection,
                        NewImage {
                            attributes,
                            ..image_from_content(id, bytes(image.picture))
                        },
                        "",
                    )
                    .unwrap();
            }
        }
        images
    }
}
