//! Has no code, and uses no crate of Omma. As a dev-dependency of every crate, it enables the workspace's features of
//! their shared dependencies, so that `cargo test -p CRATE` does not compile those again.
