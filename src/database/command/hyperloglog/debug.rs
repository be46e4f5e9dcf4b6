//! PFDEBUG and PFSELFTEST, which the test suite of Redis uses. The journal of Redis can contain PFDEBUG.

use super::sketch::{self, Corrupt, REGISTERS, Sketch};
use super::{WRITE, estimate, parse_mut, sparse};
use crate::base::limits::SPARSE_HYPERLOGLOG_BYTES_MAX;
use crate::database::command::args::is;
use crate::database::command::{
    Access, Command, CommandError, CommandResult, DataCommand, DataContext, Flags, Group, KeySpec, Spec,
};
use crate::protocol::reply::Sink;

const INTERNAL: Flags = Flags::ADMIN.union(Flags::INTERNAL);

pub(super) const PFDEBUG: DataCommand = Command::new(
    Spec {
        keys: &[KeySpec::one(2, Access::RW.union(Access::ACCESS))],
        since: "2.8.9",
        summary: "Shows the ENCODING of a HyperLogLog, its runs (DECODE) or its registers (GETREG), or makes it dense \
                  (TODENSE, and also GETREG).",
        syntax: "subcommand key",
        ..Spec::new("pfdebug", 3, Group::HyperLogLog, WRITE.union(INTERNAL))
    },
    pfdebug,
);

fn pfdebug(cx: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    let (subcommand, key) = (cx.args[1], cx.args[2]);
    let value = cx.keys.write_as(key)?.ok_or(CommandError::Text("ERR The specified key does not exist"))?;
    let mut sketch = parse_mut(value)?;
    let (old_len, was_dense) = (sketch.len(), sketch.is_dense());
    if is(subcommand, "encoding") {
        out.status(if was_dense { "dense" } else { "sparse" });
    } else if is(subcommand, "decode") {
        if was_dense {
            return Err(CommandError::Text("ERR HLL encoding is not sparse"));
        }
        out.bulk(describe_runs(sketch.encoded())?.as_bytes());
    } else if is(subcommand, "todense") {
        out.int(i64::from(sketch.make_dense()?));
    } else if is(subcommand, "getreg") {
        sketch.make_dense()?;
        let registers = sketch.registers()?;
        out.array(REGISTERS);
        registers.into_iter().for_each(|value| out.int(value.into()));
    } else {
        return Err(CommandError::quoting(&[b"ERR Unknown PFDEBUG subcommand '", subcommand, b"'"]));
    }
    if sketch.is_dense() != was_dense {
        let added = sketch.len().saturating_sub(old_len);
        cx.keys.recorder.count_unlogged(added);
        cx.keys.changed_by(key, None, 1);
    }
    Ok(())
}

fn describe_runs(encoded: &[u8]) -> Result<String, Corrupt> {
    let mut words = Vec::new();
    sparse::for_each_run(encoded, |_, run| {
        words.push(match (run.value, run.bytes) {
            (0, 1) => format!("z:{}", run.len),
            (0, _) => format!("Z:{}", run.len),
            (value, _) => format!("v:{value},{}", run.len),
        });
    })?;
    Ok(words.join(" "))
}

pub(super) const PFSELFTEST: DataCommand = Command::new(
    Spec {
        since: "2.8.9",
        summary: "Checks that both encodings of a HyperLogLog store the same registers, and that estimates are close.",
        ..Spec::new("pfselftest", 1, Group::HyperLogLog, INTERNAL)
    },
    pfselftest,
);

/// Takes a few milliseconds. Redis adds ten million elements, which would delay renewals.
fn pfselftest(_: &mut DataContext<'_>, out: &mut dyn Sink) -> CommandResult {
    /// Six standard errors.
    const TOLERANCE: f64 = 6.0 * 1.04 / REGISTERS.isqrt() as f64;
    let (mut bytes, mut expected) = (sketch::empty(), [0; REGISTERS]);
    let mut sketch = Sketch::parse(&mut bytes)?;
    for added in 1..=1u32 << 17 {
        let (index, value) = estimate::register_of(&added.to_le_bytes());
        sketch.raise((index, value), SPARSE_HYPERLOGLOG_BYTES_MAX)?;
        expected[index] = expected[index].max(value);
        if added.is_power_of_two() {
            let error = sketch.count()?.abs_diff(added.into()) as f64;
            if sketch.registers()? != expected || error > (TOLERANCE * f64::from(added)).ceil() {
                return Err(CommandError::Owned(format!("TESTFAILED Wrong registers or count after {added} elements")));
            }
        }
    }
    out.status("OK");
    Ok(())
}
