//! `omma-shard-broken`: a shard node with the fault that `OMMA_BROKEN` selects. It is used to verify that tests detect
//! faults.

#![forbid(unsafe_code)]

/// The entry point of the regular shard node.
#[path = "../main.rs"]
mod node;

fn main() -> ! {
    let fault = std::env::var("OMMA_BROKEN").unwrap_or_default();
    eprintln!("omma-shard-broken: this node runs with a deliberate fault: {fault:?}");
    node::main()
}
