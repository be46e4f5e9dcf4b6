//! From the bytes of a connection or a file to the lines of MONITOR. The input may pause after any byte.

use super::line::{Line, split_time};
use crate::base::limits::AUDIT_LINE_BYTES_MAX;
use crate::base::time::Millis;

#[derive(Default)]
pub(crate) struct CaptureReader {
    /// The line that has begun, up to one byte more than the limit.
    line: Vec<u8>,
    pub(super) commands: u64,
    /// The lines that are too long, incomplete, or no output of MONITOR.
    pub(super) skipped: u64,
    /// The times of the first line and of the last one, even if they were skipped.
    pub(super) period: Option<(Millis, Millis)>,
}

impl CaptureReader {
    /// Passes on each line that `bytes` complete, and `None` for one that is skipped.
    pub(crate) fn read(&mut self, mut bytes: &[u8], mut take: impl FnMut(Option<&Line<'_>>)) {
        loop {
            let end = memchr::memchr(b'\n', bytes);
            let room = AUDIT_LINE_BYTES_MAX + 1 - self.line.len();
            self.line.extend_from_slice(&bytes[..end.unwrap_or(bytes.len()).min(room)]);
            let Some(end) = end else { return };

            self.end_line(&mut take);
            self.line.clear();
            bytes = &bytes[end + 1..];
        }
    }

    /// Skips a line in which the audit was stopped. Even if it can be parsed, it may lack arguments, such as its TTL.
    /// Returns whether there was one.
    pub(super) fn skip_rest(&mut self) -> bool {
        let is_cut_off = !std::mem::take(&mut self.line).trim_ascii().is_empty();
        self.skipped += u64::from(is_cut_off);
        is_cut_off
    }

    fn end_line(&mut self, take: &mut impl FnMut(Option<&Line<'_>>)) {
        let is_whole = self.line.len() <= AUDIT_LINE_BYTES_MAX;
        let end = self.line.trim_ascii_end().len();
        let text = &mut self.line[..end];
        if matches!(&*text, b"" | b"OK" | b"+OK") {
            return;
        }
        if let Some((time, _)) = split_time(text) {
            self.period.get_or_insert((time, time)).1 = time;
        }
        let line = if is_whole { Line::parse(text) } else { None };
        self.commands += u64::from(line.is_some());
        self.skipped += u64::from(line.is_none());
        take(line.as_ref());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::resp::quote;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::{Index, select};

    type Command = (i64, u32, &'static str, Vec<Vec<u8>>);

    fn commands() -> impl Strategy<Value = Vec<Command>> {
        let clients = select(&["10.0.0.1:5", "[::1]:6379", "lua", "unix:/run/a b].sock"][..]);
        let byte = prop_oneof![any::<u8>(), select(&b"\"\\x0 \n"[..])];
        vec((0..1_i64 << 42, any::<u32>(), clients, vec(vec(byte, 0..12), 1..5)), 1..5)
    }

    fn capture(commands: &[Command], start: &str, end: &str) -> String {
        let mut text = String::new();
        for (ms, db, client, words) in commands {
            text += &format!("{start}{}.{:03}999 [{db} {client}]", ms / 1000, ms % 1000);
            for word in words {
                text.push(' ');
                quote(word, &mut text);
            }
            text += end;
        }
        text
    }

    /// Returns the number of skipped lines.
    fn assert_reads(bytes: &[u8], chunk_bytes: usize, expected: &[Command]) -> u64 {
        let (mut reader, mut expected) = (CaptureReader::default(), expected.iter());
        for chunk in bytes.chunks(chunk_bytes) {
            reader.read(chunk, |line| {
                let Some(line) = line else { return };
                let (ms, db, client, words) = expected.next().expect("no further line");
                assert_eq!((line.time.0, line.db, line.client), (*ms, *db, client.as_bytes()));
                assert_eq!(line.words.iter().map(|word| word.to_vec()).collect::<Vec<_>>(), *words);
            });
            assert!(reader.line.capacity() <= 2 * AUDIT_LINE_BYTES_MAX);
        }
        reader.skip_rest();
        assert_eq!(expected.next(), None);
        reader.skipped
    }

    proptest! {
        #[test]
        fn each_form_of_a_line_gives_the_same_commands(
            commands in commands(),
            head in select(&["", "OK\n", "OK\r\n"][..]),
            (start, end) in select(&[("", "\n"), ("", "\r\n"), ("+", "\r\n")][..]),
            chunk_bytes in 1..100_usize,
        ) {
            let text = head.to_owned() + &capture(&commands, start, end);
            prop_assert_eq!(assert_reads(text.as_bytes(), chunk_bytes, &commands), 0);
        }

        #[test]
        fn cut_off_line_is_skipped(commands in commands(), cut: Index) {
            let text = capture(&commands, "", "\n");
            let text = &text[..2 + cut.index(text.len() - 2)];
            let skipped = assert_reads(text.as_bytes(), 7, &commands[..text.matches('\n').count()]);
            prop_assert_eq!(skipped, u64::from(!text.ends_with('\n')));
        }

        #[test]
        fn damaged_byte_costs_at_most_two_lines(commands in commands(), at: Index, byte: u8) {
            let (mut bytes, mut reader) = (capture(&commands, "", "\n").into_bytes(), CaptureReader::default());
            *at.get_mut(&mut bytes[2..]) = byte;
            reader.read(&bytes, |_| {});
            prop_assert!(reader.commands as usize + 2 >= commands.len());
        }
    }

    #[test]
    fn long_line_is_skipped_without_being_kept() {
        let commands = [4 * AUDIT_LINE_BYTES_MAX, 1].map(|bytes| (1, 0, "lua", vec![vec![b'a'; bytes]]));
        assert_eq!(assert_reads(capture(&commands, "", "\n").as_bytes(), 4096, &commands[1..]), 1);
    }
}
