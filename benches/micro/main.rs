//! Starts the benchmarks of `mod.rs`.

fn main() {
    holdfast::run_benchmarks();
}
