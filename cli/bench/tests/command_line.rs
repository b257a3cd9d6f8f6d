//! Tests that run the `omma-bench` binary.

use std::process::Command;

#[test]
fn generated_vectors_are_deterministic_and_can_be_read_back() {
    let folder = tempfile::tempdir().unwrap();
    let write = |args: &[&str], name: &str| {
        let files = ["a", "b"].map(|suffix| {
            folder
                .path()
                .join(format!("{name}-{suffix}.fvecs"))
                .display()
                .to_string()
        });
        let status = Command::new(env!("CARGO_BIN_EXE_omma-bench"))
            .arg("write")
            .args(args)
            .args(&files)
            .status()
            .unwrap();
        assert!(status.success());
        files
    };

    let generator_args = ["--count", "30", "--dimension", "8", "--queries", "5"];
    let [stored, queries] = write(&generator_args, "one");
    let read = |file: &str| std::fs::read(file).unwrap();
    assert_eq!((read(&stored).len(), read(&queries).len()), (30 * 9 * 4, 5 * 9 * 4));

    let second_run = write(&generator_args, "two");
    assert!(read(&second_run[0]) == read(&stored) && read(&second_run[1]) == read(&queries));
    let truncated = write(
        &["--vectors", &stored, "--query-vectors", &queries, "--count", "20"],
        "three",
    );
    assert_eq!(read(&truncated[0]).len(), 20 * 9 * 4);
}
