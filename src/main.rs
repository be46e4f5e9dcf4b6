//! The `holdfast` binary. `tools/dispatch.rs` reads its command line.

fn main() -> std::process::ExitCode {
    holdfast::main()
}
