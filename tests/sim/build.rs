//! Compiles `c/chance.c`, which makes the operating system's randomness and clock deterministic.
fn main() {
    println!("cargo:rerun-if-changed=c/chance.c");
    cc::Build::new().file("c/chance.c").warnings(true).link_lib_modifier("+whole-archive").compile("chance");
}
