//! Passes Cargo's profile to the crate as `OMMA_PROFILE`, so that only development builds offer the simulated GPU.
//! `cfg!(debug_assertions)` would not work for this, because this crate's debug assertions are off in all profiles.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!(
        "cargo::rustc-env=OMMA_PROFILE={}",
        std::env::var("PROFILE").unwrap_or_default()
    );
}
