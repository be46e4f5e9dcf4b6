//! Removes the addresses of other servers from replies. A client that finds a replica of Redis reads from it directly,
//! and would get stale data after the switch.

use std::borrow::Cow;

/// The reply to INFO or ROLE without these addresses. `None` if it stays as it is.
pub(super) fn without_addresses(frame: &[u8]) -> Option<Vec<u8>> {
    let mut lines = frame.split_inclusive(|byte| *byte == b'\n');
    let head = lines.next()?;
    match head[0] {
        kind @ (b'$' | b'=') => {
            let text = Vec::from_iter(lines.map(without_address)).concat();
            let length = text.len().checked_sub("\r\n".len())?;
            Some([format!("{}{length}\r\n", char::from(kind)).as_bytes(), &text].concat())
        }
        // The role and the offset of a primary precede its list of replicas.
        b'*' if head == b"*3\r\n" => Some([head, lines.next()?, lines.next()?, lines.next()?, b"*0\r\n"].concat()),
        _ => None,
    }
}

/// What the client gets in place of a line of INFO.
///
/// `connected_slaves` stays, because Redisson waits for so many replicas before it grants a lock. So each replica keeps
/// its line, which Vert.x reads. That says it is offline, and has an address to which nobody can connect.
fn without_address(line: &[u8]) -> Cow<'_, [u8]> {
    let Some(name) = line.split_inclusive(|byte| *byte == b':').next() else { return Cow::Borrowed(line) };
    match name {
        b"master_host:" | b"master_port:" => Cow::Borrowed(&[]),
        [b's', b'l', b'a', b'v', b'e', b'0'..=b'9', ..] => {
            Cow::Owned([name, b"ip=0.0.0.0,port=0,state=offline,offset=0,lag=0\r\n"].concat())
        }
        _ => Cow::Borrowed(line),
    }
}
