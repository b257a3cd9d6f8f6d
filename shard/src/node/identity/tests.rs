use omma_proto_internal::v1::Node;
use tempfile::TempDir;

use super::*;

const ID: NodeId = 4_410_938_571_203_377;
/// These two files must stay readable, so they are not derived from the code.
const FORMAT_7: &str = r#"{"format":7,"node_id":4410938571203377}"#;
const FORMAT_8: &str = r#"{"format":8,"node_id":4410938571203377,"checksum":1958101710}"#;

/// Creates the folder of a node that has stored something, with `contents` in `node.json`.
fn folder_with(contents: &[u8]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join(LOG_FOLDER)).unwrap();
    std::fs::write(dir.path().join(LOG_FOLDER).join("segment"), "").unwrap();
    std::fs::write(dir.path().join(IDENTITY_FILE), contents).unwrap();
    dir
}

/// Opens the folder as a node of the cluster with these `members`.
fn start(dir: &TempDir, members: &[NodeId]) -> Result<NodeId, NodeError> {
    let to_node = |&node_id| Node {
        node_id,
        ..Node::default()
    };
    let metadata = Metadata {
        cluster_id: "c".into(),
        nodes: members.iter().map(to_node).collect(),
        ..Metadata::default()
    };
    let identity = NodeIdentity::open(dir.path())?;
    check_log_exists(dir.path())?;
    identity.stored_id.confirm(dir.path(), &metadata, members.len() == 1)
}

fn read_file(dir: &TempDir) -> String {
    std::fs::read_to_string(dir.path().join(IDENTITY_FILE)).unwrap()
}

#[test]
fn a_data_folder_keeps_its_id_and_is_locked() {
    let dir = tempfile::tempdir().unwrap();
    let first = NodeIdentity::open(dir.path()).unwrap();
    let error = NodeIdentity::open(dir.path()).unwrap_err();
    assert!(error.to_string().contains("in use"), "{error}");

    let id = first.stored_id.intact().unwrap();
    drop(first);
    assert_eq!(start(&dir, &[]).unwrap(), id);
}

#[test]
fn format_7_is_migrated_even_after_an_interrupted_migration() {
    for members in [&[ID][..], &[1, ID]] {
        let dir = folder_with(FORMAT_7.as_bytes());
        std::fs::write(dir.path().join("node.new"), &FORMAT_8[..20]).unwrap();
        for _ in 0..2 {
            assert_eq!(start(&dir, members).unwrap(), ID);
            assert_eq!(read_file(&dir), FORMAT_8);
        }
    }
}

#[test]
fn no_flipped_bit_and_no_truncation_changes_the_id() {
    for intact in [FORMAT_7, FORMAT_8].map(str::as_bytes) {
        let flip = |bit: usize| {
            let mut bytes = intact.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            bytes
        };
        let truncations = (0..intact.len()).map(|length| intact[..length].to_vec());
        for bytes in (0..intact.len() * 8).map(flip).chain(truncations) {
            let metadata = Metadata {
                cluster_id: "c".into(),
                nodes: vec![Node {
                    node_id: ID,
                    ..Node::default()
                }],
                ..Metadata::default()
            };
            let text = String::from_utf8_lossy(&bytes);
            match parse(Path::new(IDENTITY_FILE), &bytes) {
                Ok(stored_id) => {
                    assert_eq!(stored_id.resolve(&metadata, true), Ok(ID), "{text}");
                    assert!(stored_id.resolve(&metadata, false).is_err(), "{text}");
                }
                // Without a checksum, a damaged format number looks like another format.
                Err(error) => {
                    assert_eq!(intact, FORMAT_7.as_bytes(), "{text}");
                    assert!(error.to_string().contains(IDENTITY_FILE), "{error}");
                }
            }
        }
    }
}

#[test]
fn a_lost_id_is_restored_by_the_only_node_and_reported_by_others() {
    let damaged_7 = FORMAT_7.replace("441", "541");
    let damaged_8 = FORMAT_8.replace("441", "541");
    for contents in [Some(damaged_7), Some(damaged_8), None] {
        let dir = folder_with(contents.as_deref().unwrap_or_default().as_bytes());
        if contents.is_none() {
            std::fs::remove_file(dir.path().join(IDENTITY_FILE)).unwrap();
        }

        let reason = start(&dir, &[1, ID]).unwrap_err().damage_reason().unwrap();
        assert!(reason.contains(IDENTITY_FILE), "{reason}");
        assert_eq!(start(&dir, &[ID]).unwrap(), ID);
        assert_eq!(read_file(&dir), FORMAT_8);
    }
}

#[test]
fn a_missing_log_is_damage() {
    let dir = folder_with(FORMAT_8.as_bytes());
    std::fs::remove_dir_all(dir.path().join(LOG_FOLDER)).unwrap();
    let reason = start(&dir, &[ID]).unwrap_err().damage_reason().unwrap();
    assert!(reason.contains("raft: the folder is missing"), "{reason}");
}

#[test]
fn data_of_another_format_is_rejected_and_not_modified() {
    let newer = FORMAT_VERSION + 1;
    for (format, checksum) in [(6, None), (newer, None), (newer, Some(checksum(newer, ID)))] {
        let file = IdentityFile {
            format,
            node_id: ID,
            checksum,
        };
        let contents = serde_json::to_string(&file).unwrap();
        let dir = folder_with(contents.as_bytes());
        let error = start(&dir, &[ID]).unwrap_err();
        assert!(error.damage_reason().is_none());
        assert!(error.to_string().contains(&format!("have format {format}")), "{error}");
        assert_eq!(read_file(&dir), contents);
    }
}
