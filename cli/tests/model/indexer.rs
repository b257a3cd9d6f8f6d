//! Runs `omma index` for the model-based test, and checks its results.

use std::os::unix::fs::PermissionsExt;
use std::sync::OnceLock;

use omma_client::attributes::integer;
use omma_client::image_from_content;
use omma_client::proto::NewImage;

use super::disk::file_bytes;
use super::rules::{Image, Images, Run};
use super::*;

/// The interval between two listings of a watched folder.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(15);

pub(super) struct Indexer {
    process: Child,
    /// The file that receives the process's output.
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

/// Returns a command prefix that enforces file permissions even for root, or `None` if that is not possible.
pub(crate) fn without_privileges() -> Option<&'static [&'static str]> {
    static PREFIX: OnceLock<Option<&[&str]>> = OnceLock::new();
    *PREFIX.get_or_init(|| {
        let file = tempfile::NamedTempFile::new().unwrap();
        let can_read = |prefix: &[&str], mode| {
            file.as_file().set_permissions(PermissionsExt::from_mode(mode)).unwrap();
            Command::new("env")
                .args(prefix)
                .arg("cat")
                .arg(file.path())
                .output()
                .unwrap()
                .status
                .success()
        };
        let candidates: [&'static [&str]; 2] = [&[], &["setpriv", "--bounding-set=-dac_override,-dac_read_search"]];
        candidates
            .into_iter()
            .find(|prefix| can_read(prefix, 0o600) && !can_read(prefix, 0))
    })
}

impl Simulation {
    fn start(&mut self, watch: bool, replace: bool) {
        let flags = [
            (watch, format!("--watch={POLL_INTERVAL:?}")),
            (self.prune, "--prune".into()),
            (replace, "--replace".into()),
        ];
        let flags: Vec<_> = flags
            .into_iter()
            .filter(|(is_set, _)| *is_set)
            .map(|(_, flag)| flag)
            .collect();
        println!("index folder-{} {flags:?}", self.current);

        let log = self.fixture.disk.path().join("log");
        let base_command = self.fixture.omma(&[]);
        let output = std::fs::File::create(&log).unwrap();
        let mut command = Command::new("env");
        command
            .args(without_privileges().unwrap_or_default())
            .arg(base_command.get_program());
        command
            .arg("index")
            .arg(&self.folder().path)
            .args(["--collection", "live"])
            .args(flags);
        command.envs(base_command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output);

        self.indexer = Some(Indexer {
            process: command.spawn().unwrap(),
            log,
            replace,
        });
        self.record_change();
    }

    /// Waits until `condition` is true or the indexer has exited.
    async fn wait(&mut self, description: &str, condition: impl Fn(&Fixture) -> bool) {
        let fixture = &self.fixture;
        let indexer = self.indexer.as_mut().unwrap();
        wait_until(description, || indexer.has_ended() || condition(fixture)).await;
    }

    /// Adds a marker file with a unique name, and returns its ID.
    fn add_marker(&mut self) -> String {
        let id = format!("mark {}.jpg", self.last_content);
        self.write(&id);
        id
    }

    /// Lets `omma index` process all changes so far, and checks the result.
    pub(super) async fn index(&mut self, replace: bool) {
        let watch = self.watch && !replace;
        if self.indexer.is_none() {
            self.start(watch, replace);
        }
        // Once the second marker is stored, the pass that stored the first one must have finished.
        for _ in 0..if watch { 2 } else { 0 } {
            let id = self.add_marker();
            let live = COLLECTIONS[self.live];
            let description = format!("storing {id} in {live}");
            self.wait(&description, |fixture| {
                fixture.server.state.lock().store.ids(live).contains(&id)
            })
            .await;
        }
        if !watch {
            self.wait("the end of the run", |_| false).await;
        }
        self.check(true);
    }

    /// Stops a running watcher.
    pub(super) async fn stop(&mut self) {
        if self.indexer.is_some() {
            self.index(false).await;
        }
        self.end("-INT").await;
    }

    /// Kills or interrupts a run in the middle of an upload.
    pub(super) async fn interrupt(&mut self) {
        self.fixture.server.state.lock().faults.stall_after = Some(self.random.random_range(0..3));
        for _ in 0..3 {
            self.add_marker();
        }
        if self.indexer.is_none() {
            self.start(self.watch, false);
        }
        self.wait("a stall", |fixture| fixture.server.state.lock().has_stalled)
            .await;
        let signal = if self.random.random_bool(0.5) { "-KILL" } else { "-INT" };
        self.end(signal).await;
        let mut state = self.fixture.server.state.lock();
        state.faults.stall_after = None;
        state.has_stalled = false;
    }

    async fn end(&mut self, signal_name: &str) {
        let Some(indexer) = &mut self.indexer else { return };
        if !indexer.has_ended() {
            println!("kill {signal_name}");
            signal(&indexer.process, signal_name);
        }
        self.wait("the end of the run", |_| false).await;
        self.check(false);
    }

    /// Checks the invariants. `is_complete` means that the run was not interrupted.
    fn check(&mut self, is_complete: bool) {
        let images = COLLECTIONS.map(|name| self.images(name));
        let indexer = self.indexer.as_mut().unwrap();
        let has_ended = indexer.has_ended();
        let output = text(&std::fs::read(&indexer.log).unwrap());
        let run = Run {
            folder: self.current,
            prune: self.prune,
            replace: indexer.replace,
            output: &output,
        };

        assert!(!output.contains("panicked"));
        for (number, (history, current_images)) in self.histories.iter_mut().zip(images).enumerate() {
            assert!(
                self.touched.contains(&number) || history.images == current_images,
                "a collection without the alias has changed"
            );
            history.check_losses(&run, current_images);
        }

        if is_complete && !output.contains("Nothing was sent") {
            self.histories[self.live].check_work(&run, &self.folders[self.current]);
            let labeled = self.label(COLLECTIONS[self.live]);
            self.histories[self.live].finish(self.current, &self.folders[self.current], labeled);
        }
        self.touched.retain(|number| *number == self.live && !has_ended);
        self.indexer.take_if(|_| has_ended);
    }

    fn images(&self, collection: &str) -> Images {
        let digests: Vec<_> = (0..=self.last_content)
            .map(|content| blake3::hash(&file_bytes(content)))
            .collect();
        let state = self.fixture.server.state.lock();
        let image = |id: String| {
            let image = state.store.image(collection, &id, false).unwrap().unwrap();
            let content = digests
                .iter()
                .position(|digest| image.content_digest == digest.as_bytes())
                .unwrap();
            let label =
                (0..=self.last_content).find(|label| image.attributes.get("label") == Some(&integer(*label as i64)));
            (id, Image { content, label })
        };
        state.store.ids(collection).into_iter().map(image).collect()
    }

    /// Labels each image with its content ID, as another client would, and returns the labeled images.
    fn label(&self, collection: &str) -> Images {
        let mut images = self.histories[self.live].images.clone();
        let store = &mut self.fixture.server.state.lock().store;
        for (id, image) in &mut images {
            image.label = Some(image.content);
            let attributes = [("label".to_owned(), integer(image.content as i64))].into();
            // A watcher may have just deleted the image.
            if store.image(collection, id, false).unwrap().is_some() {
                store
                    .upsert(
                        collection,
                        NewImage {
                            attributes,
                            ..image_from_content(id, file_bytes(image.content))
                        },
                        "",
                    )
                    .unwrap();
            }
        }
        images
    }
}
