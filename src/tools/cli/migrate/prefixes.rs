//! Finds the prefixes from which scripts build keys that no request names.
//!
//! A job queue such as BullMQ names its lists in KEYS, but gets `bull:mail:` as an argument, and appends the id of each
//! job. If only the names in use moved, the lists would move without their jobs.

use crate::base::limits::STATS_NAME_BYTES_MAX;
use crate::protocol::request::Argv;

/// A packed argument has its prefix within so many bytes. The rest may be a large payload.
const SEARCHED_BYTES_MAX: usize = 256;

/// Each start of `key` that ends with a separator, shortest first.
pub(super) fn prefixes_of(key: &[u8]) -> impl Iterator<Item = &[u8]> {
    let ends = (0..key.len().min(STATS_NAME_BYTES_MAX)).filter(|at| b":/|#._-".contains(&key[*at]));
    ends.map(|at| &key[..=at])
}

/// The prefixes among the KEYS and ARGV of a script: each text that ends with a colon, and the longest prefix of the
/// first key if an argument has it in another form.
pub(super) fn received_by<'a>(keys: Argv<'a>, args: Argv<'a>) -> impl Iterator<Item = &'a [u8]> {
    let is_text = |word: &[u8]| str::from_utf8(word).is_ok_and(|text| !text.contains(char::is_control));
    let is_plain = move |word: &&[u8]| word.ends_with(b":") && word.len() <= STATS_NAME_BYTES_MAX && is_text(word);
    let plain = keys.iter().chain(args).copied().filter(is_plain);

    let of_first_key = keys.first().and_then(|key| prefixes_of(key).last());
    plain.chain(of_first_key.filter(|prefix| args.iter().any(|arg| contains_alone(arg, prefix))))
}

/// Whether `arg` has the prefix as a text of its own, as in MessagePack or JSON, with or without its last separator.
fn contains_alone(arg: &[u8], prefix: &[u8]) -> bool {
    let (stem, separator) = prefix.split_at(prefix.len() - 1);
    let is_edge = |byte: Option<&u8>| byte.is_none_or(|byte| *byte == b'"' || !byte.is_ascii_graphic());
    (0..arg.len().min(SEARCHED_BYTES_MAX)).filter(|at| is_edge(arg[..*at].last())).any(|at| {
        arg[at..].strip_prefix(stem).is_some_and(|rest| is_edge(rest.strip_prefix(separator).unwrap_or(rest).first()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queues_receive_a_prefix_and_locks_do_not() {
        const OWNER: &[u8] = b"0b7c0c4e-9c5a-4f6e-8a3d-0f1e2d3c4b5a:1";
        let cases: [(&str, &[u8], Option<&str>); 9] = [
            ("bull:mail:wait", b"bull:mail:", Some("bull:mail:")),
            ("asynq:{mail}:pending", b"asynq:{mail}:t:", Some("asynq:{mail}:t:")),
            ("bull:mail:wait", b"\x99\xaabull:mail:\xa0\xa6letter", Some("bull:mail:")),
            ("jobs/mail/wait", br#"{"prefix":"jobs/mail/"}"#, Some("jobs/mail/")),
            ("queue:mail:wait", b"queue:mail", Some("queue:mail:")),
            ("orders:7", OWNER, None),
            ("orders:7", b"orders:7", None),
            ("lock:7", b"unlock", None),
            ("permits", b"\xff\x00random:", None),
        ];
        for (key, arg, expected) in cases {
            let (keys, args) = ([key.as_bytes()], [arg]);
            assert_eq!(received_by(&keys, &args).last(), expected.map(str::as_bytes), "{key}");
        }
    }
}
