//! Reads the commands of an append-only file: arrays of strings, and comment lines that begin with `#`.

use std::io::{self, BufRead, Read};

/// The next element of a file.
#[derive(Debug, PartialEq)]
pub(super) enum Next {
    /// A complete command: name and arguments.
    Command(Vec<Vec<u8>>),
    /// The file ends where a command ends.
    End,
    /// The file ends within a command.
    Truncated,
    /// The data are not a command.
    Invalid,
}

/// Why a command could not be read.
enum Stop {
    Truncated,
    Invalid,
    Io(io::Error),
}

impl From<io::Error> for Stop {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Reads the next command.
pub(super) fn next_command(source: &mut impl BufRead) -> io::Result<Next> {
    loop {
        match source.fill_buf()?.first() {
            None => return Ok(Next::End),
            Some(b'#') => drop(source.skip_until(b'\n')?),
            Some(_) => break,
        }
    }
    match read_command(source) {
        Ok(words) => Ok(Next::Command(words)),
        Err(Stop::Truncated) => Ok(Next::Truncated),
        Err(Stop::Invalid) => Ok(Next::Invalid),
        Err(Stop::Io(error)) => Err(error),
    }
}

fn read_command(source: &mut impl BufRead) -> Result<Vec<Vec<u8>>, Stop> {
    let count = read_number(source, b'*')?;
    if count == 0 {
        return Err(Stop::Invalid);
    }
    let mut words = Vec::new();
    for _ in 0..count {
        let length = read_number(source, b'$')?;
        let mut word = Vec::new();
        // The buffer grows with the bytes that exist, not with the announced length.
        source.take(length).read_to_end(&mut word)?;
        let mut end = Vec::new();
        source.take(2).read_to_end(&mut end)?;
        if end.len() < 2 {
            return Err(Stop::Truncated);
        }
        if end != b"\r\n" {
            return Err(Stop::Invalid);
        }
        words.push(word);
    }
    Ok(words)
}

/// Reads a line that consists of `mark` and a number.
fn read_number(source: &mut impl BufRead, mark: u8) -> Result<u64, Stop> {
    /// Longer than any valid line.
    const MAX_LINE_LEN: u64 = 24;
    let mut line = Vec::new();
    source.take(MAX_LINE_LEN).read_until(b'\n', &mut line)?;
    if line.last() != Some(&b'\n') {
        // The line is too long, or the file ends here.
        return Err(if line.len() as u64 == MAX_LINE_LEN { Stop::Invalid } else { Stop::Truncated });
    }
    let digits = line.strip_prefix(&[mark]).and_then(|rest| rest.strip_suffix(b"\r\n"));
    let number = digits.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
    number.ok_or(Stop::Invalid)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(mut bytes: &[u8]) -> Vec<Next> {
        let mut found = Vec::new();
        loop {
            found.push(next_command(&mut bytes).expect("memory can be read"));
            if !matches!(found.last(), Some(Next::Command(_))) {
                return found;
            }
        }
    }

    #[test]
    fn commands_and_comments_are_read() {
        let file = b"#TS:1700000000\r\n*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n*1\r\n$8\r\nFLUSHALL\r\n";
        let command = |words: &[&[u8]]| Next::Command(words.iter().map(|word| word.to_vec()).collect());
        assert_eq!(all(file), [command(&[b"DEL", b"k"]), command(&[b"FLUSHALL"]), Next::End]);
        for cut in 17..36 {
            assert_eq!(all(&file[..cut]), [Next::Truncated], "cut at {cut}");
        }
    }

    #[test]
    fn invalid_data_differs_from_a_truncated_end() {
        for invalid in [&b"PING\r\n"[..], b"*x\r\n", b"*0\r\n", b"*1\r\n*1\r\n", b"*1\r\n$1\r\nxyz", &[b'*'; 30]] {
            assert_eq!(all(invalid), [Next::Invalid], "{invalid:?}");
        }
        assert_eq!(all(b"*1\r\n$18446744073709551615\r\nx"), [Next::Truncated]);
    }
}
