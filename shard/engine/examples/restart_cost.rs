//! Measures the phases of a replica's restart.
//!
//! Usage: `restart_cost STATE_FOLDER GROUP [--rebuild]`, where the folder is `state` in the data folder of a stopped
//! node.
//!
//! Prints the time to read the checkpoints, and the time until the state is searchable. With `--rebuild`, it deletes
//! the checkpoints of all groups, and measures rebuilding the indexes from the records instead.

use std::path::Path;
use std::time::{Duration, Instant};

use omma_engine::images::{ImageState, IndexingConfig, offline};
use omma_raft::store::Store;

const CACHE_BYTES: usize = 512 << 20;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [folder, group, flags @ ..] = arguments.as_slice() else {
        return Err("usage: restart_cost STATE_FOLDER GROUP [--rebuild]".into());
    };
    let group = group.parse()?;

    let started_at = Instant::now();
    let store = Store::open(Path::new(folder), CACHE_BYTES)?;
    println!("opening the store: {:.2?}", started_at.elapsed());

    if flags.iter().any(|flag| flag == "--rebuild") {
        std::fs::remove_dir_all(Path::new(folder).join("checkpoints"))?;
    } else {
        let started_at = Instant::now();
        let (images, _in_memory) = offline::read_checkpoints(&store, group)?;
        if images == 0 {
            return Err("the group has no usable checkpoint of this version".into());
        }
        println!(
            "reading the checkpoints of {images} images from sled into memory: {:.2?}",
            started_at.elapsed()
        );
    }

    let started_at = Instant::now();
    let state = ImageState::open(store, group, &IndexingConfig::default())?;
    println!(
        "opening the state until it can be searched: {:.2?}",
        started_at.elapsed()
    );
    while state.stats().unindexed_count > 0 {
        std::thread::sleep(Duration::from_millis(20));
    }
    println!(
        "until all of its {} images are indexed: {:.2?}",
        state.stats().image_count,
        started_at.elapsed()
    );
    Ok(())
}
