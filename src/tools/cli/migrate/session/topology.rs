//! Removes the addresses of other servers from replies. A client that finds a replica of Redis reads from it directly,
//! and would get stale data after the switch.

/// The reply to INFO or ROLE without these addresses. `None` if it stays as it is.
pub(super) fn without_addresses(frame: &[u8]) -> Option<Vec<u8>> {
    let mut lines = frame.split_inclusive(|byte| *byte == b'\n');
    let head = lines.next()?;
    match head[0] {
        kind @ (b'$' | b'=') => {
            // `connected_slaves` stays, because Redisson waits for so many replicas before it grants a lock.
            let text = Vec::from_iter(lines.filter(|line| !has_address(line))).concat();
            let length = text.len().checked_sub("\r\n".len())?;
            Some([format!("{}{length}\r\n", char::from(kind)).as_bytes(), &text].concat())
        }
        // The role and the offset of a primary precede its list of replicas.
        b'*' if head == b"*3\r\n" => Some([head, lines.next()?, lines.next()?, lines.next()?, b"*0\r\n"].concat()),
        _ => None,
    }
}

fn has_address(line: &[u8]) -> bool {
    let is_replica = line.strip_prefix(b"slave").is_some_and(|rest| rest.first().is_some_and(u8::is_ascii_digit));
    is_replica || line.starts_with(b"master_host:") || line.starts_with(b"master_port:")
}
