//! The statistics of functions in FUNCTION STATS and INFO.

use crate::base::time::Clock;
use crate::protocol::reply::Sink;
use std::sync::Arc;

/// The running function.
#[derive(Debug)]
pub(crate) struct RunningFunction {
    pub(crate) name: Vec<u8>,
    pub(crate) command: Vec<Vec<u8>>,
    pub(crate) started_us: i64,
    pub(crate) clock: Arc<Clock>,
    pub(crate) counts: FunctionCounts,
}

/// The numbers of libraries and functions, and their memory usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct FunctionCounts {
    pub(crate) libraries: usize,
    pub(crate) functions: usize,
    /// Bytes of their code and descriptions, as INFO counts them.
    pub(crate) bytes: usize,
    /// Memory usage of their Lua VM.
    pub(crate) vm_bytes: usize,
}

/// Writes the reply of FUNCTION STATS.
pub(crate) fn write_stats(running: Option<&RunningFunction>, counts: FunctionCounts, out: &mut dyn Sink) {
    out.map(2);
    out.bulk(b"running_script");
    match running {
        None => out.nil(),
        Some(running) => {
            out.map(3);
            out.bulk(b"name");
            out.bulk(&running.name);
            out.bulk(b"command");
            out.array(running.command.len());
            running.command.iter().for_each(|word| out.bulk(word));
            out.bulk(b"duration_ms");
            out.int((running.clock.now_us() - running.started_us) / 1000);
        }
    }
    out.bulk(b"engines");
    out.map(1);
    out.bulk(b"LUA");
    out.map(2);
    out.bulk(b"libraries_count");
    out.int(counts.libraries as i64);
    out.bulk(b"functions_count");
    out.int(counts.functions as i64);
}
