//! Converts the commands that Redis and Valkey log and replicate to journal effects. Unix times become server time, and
//! commands of later versions become those that holdfast has.
//!
//! These servers pass on only commands that have changed something. So the conditions of SET and its relatives were
//! true.

use super::Unsupported;
use super::field_deadlines::commands_for_payload;
use super::libraries::push_function;
use crate::base::number::parse_int;
use crate::base::time::{Deadline, Millis};
use crate::data_types::rdb::{self, Foreign, Format, Payload};
use crate::database::effect::apply::redis::remove_comparison;
use crate::storage::journal::Effects;

type Words = Vec<Vec<u8>>;

/// The clock to which the Unix times of commands refer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UnixClock {
    /// Its time minus server time.
    pub(crate) offset_ms: i64,
    /// Whether it is the wall clock of this machine, whose steps the deadlines then follow.
    pub(crate) is_own: bool,
}

impl UnixClock {
    pub(crate) fn own(offset_ms: i64) -> Self {
        Self { offset_ms, is_own: true }
    }

    pub(super) fn deadline(self, unix_ms: i64) -> Deadline {
        Deadline { at: Millis(unix_ms.saturating_sub(self.offset_ms)), wall: self.is_own }
    }
}

/// Adds the effects of a command in database `db`. The caller handles SELECT, MULTI and EXEC.
/// A command that this function does not know is added as it is.
///
/// # Errors
/// Names the command or the key that holdfast does not support.
pub(crate) fn push_command(
    effects: &mut Effects,
    db: usize,
    mut argv: Words,
    clock: UnixClock,
    unsupported: &mut Unsupported,
) -> Result<(), String> {
    let name = argv[0].to_ascii_uppercase();
    if let Some((key, type_name)) = foreign_key(&name, &argv) {
        unsupported.skip(Foreign::Key { name: key.to_vec(), type_name })?;
        // The key may have had another type before.
        if name.starts_with(b"RESTORE") || matches!(&*name, b"BITCONVERT" | b"BITROAROP" | b"SPEXPIREAT" | b"SADDEX") {
            effects.push(db, &[b"DEL", key]);
        }
        return Ok(());
    }
    if name.starts_with(b"RESTORE")
        && let Some(payload) = argv.get_mut(3)
    {
        let lowered = Payload::lower_version(std::mem::take(payload));
        *payload = lowered.map_err(|Format(version)| format!("version {version} of RDB is not supported"))?;
    }

    let mut push = |argv: Words| {
        effects.push(db, &as_effect(argv, clock).iter().map(Vec::as_slice).collect::<Vec<_>>());
    };
    match name.as_slice() {
        // They change no data, or only what Redis 8 notes about a key: for XADD .. IDMP, and for eviction.
        b"PING" | b"SCRIPT" | b"PUBLISH" | b"SPUBLISH" | b"XCFGSET" | b"XIDMPRECORD" | b"BLESS" => {}
        b"FUNCTION" => push_function(effects, &argv)?,
        b"MSETEX" => as_sets(&argv).ok_or("MSETEX with a wrong number of keys")?.for_each(push),
        // The payload has the deadlines of fields in the time of another clock.
        b"RESTORE" | b"RESTORE-ASKING" if !clock.is_own && argv.len() > 3 => {
            let deadlines = commands_for_payload(&argv[1], &argv[3]);
            argv[0] = b"RESTORE".to_vec();
            std::iter::once(argv).chain(deadlines).for_each(push);
        }
        _ => {
            match name.as_slice() {
                b"RESTORE-ASKING" => argv[0] = b"RESTORE".to_vec(),
                b"DELEX" | b"DELIFEQ" if argv.len() > 1 => argv = vec![b"DEL".to_vec(), argv.swap_remove(1)],
                b"CLUSTER" if argv.get(1).is_some_and(|word| is(word, "FLUSHSLOT")) => _ = argv.remove(0),
                b"SET" => remove_comparison(&mut argv),
                b"SADDEX" => argv = as_sadd(&argv).ok_or("SADDEX without its members")?,
                b"HSETEX" => argv = sort_hsetex(&argv).ok_or("HSETEX without its fields")?,
                _ => {}
            }
            push(argv);
        }
    }
    Ok(())
}

fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

/// The key that a command writes and the name of its type, if holdfast lacks that type. `name` is in upper case.
fn foreign_key<'a>(name: &[u8], argv: &'a [Vec<u8>]) -> Option<(&'a [u8], String)> {
    let type_name = match name {
        b"ARSET" | b"ARMSET" | b"ARINSERT" | b"ARRING" | b"ARSEEK" | b"ARDEL" | b"ARDELRANGE" => Foreign::ARRAY.into(),
        b"BITCONVERT" | b"BITROAROP" => Foreign::BITMAP.into(),
        b"SPEXPIREAT" | b"SPERSIST" => Foreign::EXPIRING_SET.into(),
        b"SADDEX" if as_sadd(argv).is_none() => Foreign::EXPIRING_SET.into(),
        b"PHSET" | b"PHMSET" | b"PHDEL" | b"PHPATHDEL" => Foreign::PATH_HASH.into(),
        b"VADD" | b"VREM" | b"VSETATTR" => "vectorset".into(),
        b"RESTORE" | b"RESTORE-ASKING" => rdb::foreign_type(argv.get(3)?)?,
        // By convention, only the commands of modules have a dot.
        _ => format!("of the module {}", name[..name.iter().position(|byte| *byte == b'.')?].escape_ascii()),
    };
    Some((argv.get(if name == b"BITROAROP" { 2 } else { 1 })?, type_name))
}

/// SADD for `SADDEX key [MNX|MXX] [KEEPTTL] MEMBERS count member ..`; `None` if the members get a deadline.
fn as_sadd(argv: &[Vec<u8>]) -> Option<Words> {
    let [_, key, rest @ ..] = argv else { return None };
    let (options, rest) = rest.split_at(rest.iter().position(|word| is(word, "MEMBERS"))?);
    let count = usize::try_from(parse_int(rest.get(1)?)?).ok()?;
    let (members, later_options) = rest[2..].split_at_checked(count)?;
    let has_deadline = options.iter().chain(later_options).any(|word| is(word, "PXAT"));
    (!has_deadline).then(|| [&[b"SADD".to_vec(), key.clone()], members].concat())
}

/// One SET for each key of `MSETEX count key value .. [NX|XX] [time]`.
fn as_sets(argv: &[Vec<u8>]) -> Option<impl Iterator<Item = Words>> {
    let count = usize::try_from(parse_int(argv.get(1)?)?).ok()?;
    let (pairs, options) = argv[2..].split_at_checked(count.checked_mul(2)?)?;
    let time = options.iter().filter(|word| !is(word, "NX") && !is(word, "XX")).take(2).cloned();
    let time: Words = time.collect();
    Some(pairs.chunks(2).map(move |pair| [&[b"SET".to_vec()], pair, &time].concat()))
}

/// `HSETEX key [time] FIELDS count field value ..`, from a command with conditions and with its parts in any order.
fn sort_hsetex(argv: &[Vec<u8>]) -> Option<Words> {
    let start = argv.iter().skip(2).position(|word| is(word, "FIELDS"))? + 2;
    let count = usize::try_from(parse_int(argv.get(start + 1)?)?).ok()?;
    let (fields, after) = argv[start..].split_at_checked(count.checked_add(1)?.checked_mul(2)?)?;
    let is_kept = |word: &&Vec<u8>| !["NX", "XX", "FNX", "FXX"].iter().any(|name| is(word, name));
    let options = argv[2..start].iter().chain(after).filter(is_kept);
    Some(argv[..2].iter().chain(options).chain(fields).cloned().collect())
}

/// Converts the Unix times of a command to server time. Relative times stay relative and count from the import, as in
/// Redis.
fn as_effect(mut argv: Words, clock: UnixClock) -> Words {
    const MS: i64 = 1;
    const S: i64 = 1000;
    let name = argv[0].to_ascii_uppercase();
    let position_after = |word: &str| {
        let found = argv.iter().skip(3).position(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
        found.map(|at| at + 4)
    };
    let (at, unit) = match name.as_slice() {
        b"PEXPIREAT" | b"HPEXPIREAT" => (2, MS),
        b"HSETEX" if is(&argv[2], "PXAT") => (3, MS),
        b"EXPIREAT" => {
            argv[0] = b"PEXPIREAT".to_vec();
            (2, S)
        }
        b"RESTORE" if position_after("ABSTTL").is_some() => (2, MS),
        b"SET" => match (position_after("PXAT"), position_after("EXAT")) {
            (Some(at), _) => (at, MS),
            (None, Some(at)) => {
                argv[at - 1] = b"PXAT".to_vec();
                (at, S)
            }
            (None, None) => return argv,
        },
        _ => return argv,
    };
    let Some(time) = argv.get(at).and_then(|word| parse_int(word)) else { return argv };
    if name == b"RESTORE" && time == 0 {
        return argv;
    }
    let deadline = clock.deadline(time.saturating_mul(unit));
    argv[at] = deadline.at.0.to_string().into_bytes();
    argv.extend(deadline.wall.then(|| b"WALL".to_vec()));
    argv
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> Result<String, String> {
        let (mut effects, words) = (Effects::default(), line.split(' ').map(|word| word.as_bytes().to_vec()).collect());
        push_command(&mut effects, 0, words, UnixClock::own(100), &mut Unsupported::default())?;
        let lines: Vec<_> = effects.iter().map(|effect| effect.argv.join(&b' ').escape_ascii().to_string()).collect();
        Ok(lines.join(", "))
    }

    #[test]
    fn commands_of_later_versions_become_earlier_ones() {
        let cases = [
            ("SET k v IFEQ PXAT PXAT 1000", "SET k v PXAT 900 WALL"),
            ("SET k IFEQ ifdne 0123 KEEPTTL", "SET k IFEQ KEEPTTL"),
            ("DELEX k", "DEL k"),
            ("cluster flushslot 7 SYNC", "flushslot 7 SYNC"),
            ("MSETEX 2 a 1 NX 2 NX EXAT 5", "SET a 1 PXAT 4900 WALL, SET NX 2 PXAT 4900 WALL"),
            ("MSETEX 1 a 1 KEEPTTL XX", "SET a 1 KEEPTTL"),
            ("RESTORE-ASKING k 1000 x ABSTTL", "RESTORE k 900 x ABSTTL WALL"),
            ("HPEXPIREAT h 1000 GT FIELDS 1 f", "HPEXPIREAT h 900 GT FIELDS 1 f WALL"),
            ("HSETEX FIELDS FNX FIELDS 1 PXAT 5 PXAT 1000", "HSETEX FIELDS PXAT 900 FIELDS 1 PXAT 5 WALL"),
            ("HSETEX h XX KEEPTTL FIELDS 1 NX v", "HSETEX h KEEPTTL FIELDS 1 NX v"),
            ("XCFGSET s IDMP-DURATION 10", ""),
            ("BLESS SET k NO-EVICT", ""),
            ("SADDEX s MNX MEMBERS 2 a PXAT KEEPTTL", "SADD s a PXAT"),
        ];
        for (from, to) in cases {
            assert_eq!(translated(from).as_deref(), Ok(to));
        }
        translated("MSETEX 2 a 1").expect_err("too few words");
    }

    #[test]
    fn deadlines_in_a_payload_of_another_clock_are_converted() {
        // A hash of Valkey in its format 80, whose only field expires at the Unix time 5000.
        let mut payload = b"\x16\x01\x01f\x01v\x88\x13\0\0\0\0\0\0\x50\0".to_vec();
        let checksum = crc::Crc::<u64>::new(&crc::CRC_64_REDIS).checksum(&payload);
        payload.extend(checksum.to_le_bytes());
        let argv = vec![b"RESTORE".to_vec(), b"h".to_vec(), b"0".to_vec(), payload];
        let (mut effects, clock) = (Effects::default(), UnixClock { offset_ms: 1000, is_own: false });
        assert_eq!(push_command(&mut effects, 0, argv, clock, &mut Unsupported::default()), Ok(()));
        let later: Vec<_> = effects.iter().skip(1).map(|effect| effect.argv.join(&b' ')).collect();
        assert_eq!(later, [b"HPEXPIREAT h 4000 FIELDS 1 f".to_vec()]);
    }

    #[test]
    fn commands_for_other_types_name_key_and_type() {
        for (line, name, deletes) in [
            ("ARSET k 0 v", "array", false),
            ("vadd k x", "vectorset", false),
            ("json.set k", "of the module JSON", false),
            ("PHSET k path f v", "pathhash", false),
            ("BITCONVERT k", "bitmap", true),
            ("BITROAROP OR k a b", "bitmap", true),
            ("SPEXPIREAT k 5 MEMBERS 1 a", "set with expiring members", true),
            ("SADDEX k PXAT 5 MEMBERS 1 a", "set with expiring members", true),
        ] {
            let error = translated(line).expect_err("unsupported");
            assert!(error.starts_with(&format!("key 'k' has the type {name}, which")), "{error}");

            let (mut effects, words) = (Effects::default(), line.split(' ').map(Vec::from).collect());
            push_command(&mut effects, 0, words, UnixClock::own(0), &mut Unsupported::new(true)).expect("skipped");
            let logged: Vec<_> = effects.iter().map(|effect| effect.argv.join(&b' ')).collect();
            assert_eq!(logged, Vec::from_iter(deletes.then(|| b"DEL k".to_vec())), "{line}");
        }
    }

    /// The previous release must be able to apply the effect.
    #[test]
    fn payload_of_a_later_version_is_logged_in_an_earlier_one() {
        let sealed = |version| rdb::seal_as(Format(version), b"\x00\x02me".to_vec());
        let restore = |version| vec![b"RESTORE".to_vec(), b"k".to_vec(), b"0".to_vec(), sealed(version)];
        let mut effects = Effects::default();
        push_command(&mut effects, 0, restore(17), UnixClock::own(0), &mut Unsupported::default()).expect("a string");
        assert_eq!(Vec::from_iter(effects.iter().map(|effect| effect.argv)), [restore(15)]);
    }

    #[test]
    fn unix_times_become_server_time() {
        let cases = [
            ("PEXPIREAT k 1000", "PEXPIREAT k 900 WALL"),
            ("expireat k 5 NX", "PEXPIREAT k 4900 NX WALL"),
            ("SET k v PXAT 1000", "SET k v PXAT 900 WALL"),
            ("set k v exat 5 KEEPTTL", "set k v PXAT 4900 KEEPTTL WALL"),
            ("RESTORE k 1000 x ABSTTL", "RESTORE k 900 x ABSTTL WALL"),
            ("RESTORE k 0 x absttl", "RESTORE k 0 x absttl"),
            ("RESTORE k 1000 x", "RESTORE k 1000 x"),
            ("SET PXAT PXAT", "SET PXAT PXAT"),
            ("SET k v PXAT", "SET k v PXAT"),
            ("EXPIRE k 5", "EXPIRE k 5"),
        ];
        for (from, to) in cases {
            let words = from.split(' ').map(|word| word.as_bytes().to_vec()).collect();
            assert_eq!(String::from_utf8_lossy(&as_effect(words, UnixClock::own(100)).join(&b' ')), to);
        }
    }
}
