//! Adds the check of the processor, if the build needs more than the first processors of its architecture had.

use std::env;

fn main() {
    const CHECK: &str = "src/process/processor.c";
    println!("cargo::rerun-if-changed={CHECK}");
    let features = env::var("CARGO_CFG_TARGET_FEATURE").unwrap_or_default();
    if features
        .split(',')
        .any(|name| ["sse4.2", "crc"].contains(&name))
    {
        // Nothing calls the check, so the linker would drop it.
        cc::Build::new()
            .file(CHECK)
            .link_lib_modifier("+whole-archive")
            .compile("processor");
    }
}
