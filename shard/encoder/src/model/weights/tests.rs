//! `models/fixtures/make.py` makes the graphs.

use std::os::unix::fs::symlink;

use super::*;

const EXTERNAL: &[u8] = include_bytes!("../../../models/fixtures/external.onnx");
const EVERYWHERE: &[u8] = include_bytes!("../../../models/fixtures/everywhere.onnx");
/// The number of tensors in [`EVERYWHERE`], which `make.py` prints.
const TENSORS: usize = 43;
/// The file that [`EXTERNAL`] refers to.
const WEIGHTS: &str = "weights.bin";

/// Writes `graph` to `m/model.onnx` in a temporary folder. Returns the folder and the graph's path.
fn folder(graph: &[u8]) -> (tempfile::TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("m/model.onnx");
    fs::create_dir(folder.path().join("m")).unwrap();
    fs::write(&path, graph).unwrap();
    (folder, path)
}

/// Returns [`EXTERNAL`] with its weights file replaced by `name`, which must have the same length.
fn graph_referring_to(name: &str) -> Vec<u8> {
    let mut graph = EXTERNAL.to_vec();
    let index = memchr::memmem::find(EXTERNAL, WEIGHTS.as_bytes()).unwrap();
    graph[index..index + WEIGHTS.len()].copy_from_slice(name.as_bytes());
    graph
}

#[test]
fn the_digest_covers_the_file_of_every_tensor() {
    let (_folder, graph) = folder(EVERYWHERE);
    let write = |i: usize, content: &str| fs::write(graph.with_file_name(format!("w{i}")), content).unwrap();
    for i in 0..TENSORS {
        write(i, "old");
    }
    let mut digests = vec![digest(&graph).unwrap()];
    for i in 0..TENSORS {
        write(i, "new");
        let changed = digest(&graph).unwrap();
        assert!(!digests.contains(&changed), "w{i} is not covered");
        digests.push(changed);
    }
    write(0, "ne");
    write(1, "wnew");
    assert!(
        !digests.contains(&digest(&graph).unwrap()),
        "moving a file boundary must change the digest"
    );
}

#[test]
fn weights_with_the_usual_names_keep_their_digest() {
    for name in ["m.onnx_data", "./m.onnx.data"] {
        // Encode a minimal model whose only initializer is stored in the external file `name`.
        let nest = |tag: u8, inner: Vec<u8>| [vec![tag << 3 | 2, inner.len() as u8], inner].concat();
        let entry = [nest(1, b"location".into()), nest(2, name.into())].concat();
        let bytes = nest(7, nest(5, [nest(13, entry), vec![14 << 3, 1]].concat()));
        let (_folder, other) = folder(b"");
        let graph = other.with_file_name("m.onnx");
        fs::write(&graph, &bytes).unwrap();
        assert!(digest(&graph).is_err(), "{name} is missing");
        fs::write(graph.with_file_name(name), "named").unwrap();
        fs::write(graph.with_file_name("m.onnx_data_1"), "unused").unwrap();
        assert_eq!(
            digest(&graph).unwrap(),
            blake3::hash(&[&bytes[..], b"named", b"unused"].concat())
        );
    }
}

#[test]
fn weights_must_be_regular_files_inside_the_folder() {
    for (name, expected) in [
        ("../outs.bin", "within the graph's folder"),
        ("s/../../o.b", "within the graph's folder"),
        ("/etc/passwd", "within the graph's folder"),
        ("missing.bin", "there is no file"),
        ("endless.bin", "there is no file"),
        ("././././s/.", "there is no file"),
    ] {
        let (folder, graph) = folder(&graph_referring_to(name));
        fs::create_dir(graph.with_file_name("s")).unwrap();
        symlink("/dev/zero", graph.with_file_name("endless.bin")).unwrap();
        for name in &["outs.bin", "o.b"] {
            fs::write(folder.path().join(name), "").unwrap();
        }
        let error = digest(&graph).unwrap_err();
        assert!(
            error.message.contains(expected) && error.message.contains(name),
            "{error}"
        );
    }
}

#[test]
fn the_digest_covers_the_target_of_a_symlink() {
    let (folder, graph) = folder(&graph_referring_to("sub/weights"));
    let blob = folder.path().join("blob");
    fs::create_dir(graph.with_file_name("sub")).unwrap();
    symlink(&blob, graph.with_file_name("sub/weights")).unwrap();
    let digest_with = |content: &str| fs::write(&blob, content).map(|()| digest(&graph).unwrap()).unwrap();
    assert_ne!(digest_with("old"), digest_with("new"));
}
