//! `models/fixtures/make.py` makes the graphs.

use std::os::unix::fs::symlink;

use super::*;

const EXTERNAL: &[u8] = include_bytes!("../../../models/fixtures/external.onnx");
const EVERYWHERE: &[u8] = include_bytes!("../../../models/fixtures/everywhere.onnx");
/// Tensors of [`EVERYWHERE`], as `make.py` prints it.
const TENSORS: usize = 43;
/// The file that [`EXTERNAL`] names.
const WEIGHTS: &str = "weights.bin";

/// A folder with the folder `m`, which has `graph`; and the graph's path.
fn folder(graph: &[u8]) -> (tempfile::TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("m/model.onnx");
    fs::create_dir(folder.path().join("m")).unwrap();
    fs::write(&path, graph).unwrap();
    (folder, path)
}

/// [`EXTERNAL`] with another name of the same length.
fn naming(name: &str) -> Vec<u8> {
    let mut graph = EXTERNAL.to_vec();
    let at = memchr::memmem::find(EXTERNAL, WEIGHTS.as_bytes()).unwrap();
    graph[at..at + WEIGHTS.len()].copy_from_slice(name.as_bytes());
    graph
}

#[test]
fn the_file_of_every_tensor_counts() {
    let (_folder, graph) = folder(EVERYWHERE);
    let write = |i: usize, content: &str| fs::write(graph.with_file_name(format!("w{i}")), content).unwrap();
    (0..TENSORS).for_each(|i| write(i, "old"));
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
        "the same bytes, divided otherwise"
    );
}

#[test]
fn weights_with_the_usual_names_keep_their_digest() {
    for name in ["m.onnx_data", "./m.onnx.data"] {
        // A model with a graph with an initializer, which is external and has an entry with the name.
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
fn names_that_leave_the_folder_or_are_no_files_are_refused() {
    for (name, problem) in [
        ("../outs.bin", "within the graph's folder"),
        ("s/../../o.b", "within the graph's folder"),
        ("/etc/passwd", "within the graph's folder"),
        ("missing.bin", "there is no file"),
        ("endless.bin", "there is no file"),
        ("././././s/.", "there is no file"),
    ] {
        let (folder, graph) = folder(&naming(name));
        fs::create_dir(graph.with_file_name("s")).unwrap();
        symlink("/dev/zero", graph.with_file_name("endless.bin")).unwrap();
        ["outs.bin", "o.b"]
            .iter()
            .for_each(|name| fs::write(folder.path().join(name), "").unwrap());
        let error = digest(&graph).unwrap_err();
        assert!(
            error.message.contains(problem) && error.message.contains(name),
            "{error}"
        );
    }
}

#[test]
fn a_link_in_a_subfolder_counts_by_its_target() {
    let (folder, graph) = folder(&naming("sub/weights"));
    let blob = folder.path().join("blob");
    fs::create_dir(graph.with_file_name("sub")).unwrap();
    symlink(&blob, graph.with_file_name("sub/weights")).unwrap();
    let with = |content: &str| fs::write(&blob, content).map(|()| digest(&graph).unwrap()).unwrap();
    assert_ne!(with("old"), with("new"));
}
