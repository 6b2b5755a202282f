//! Links `src/entropy.c` into the program.

fn main() {
    println!("cargo::rerun-if-changed=src/entropy.c");
    // Without the modifier, the linker would drop the function: the standard library has only a weak reference to it.
    cc::Build::new()
        .file("src/entropy.c")
        .link_lib_modifier("+whole-archive")
        .compile("entropy");
}
