//! Tells the crate whether this is a development build. `debug_assertions` cannot, because those are off in all
//! profiles.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!(
        "cargo::rustc-env=OMMA_PROFILE={}",
        std::env::var("PROFILE").unwrap_or_default()
    );
}
