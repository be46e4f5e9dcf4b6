//! [`SavedState`]: what restores a connection on another link.

use crate::agent_protocol::Buffer;
use crate::agent_protocol::control::{Control, Resume};
use crate::agent_protocol::frame::ReplyFlags;
use memchr::memmem;

#[derive(Default)]
pub(super) struct SavedState {
    /// The flags of the last reply.
    pub(super) flags: ReplyFlags,
    /// The client's own AUTH, HELLO or RESET. Only the agent keeps it, so that no password reaches the journal.
    login: Box<[u8]>,
    /// The requests that restore the database, name, subscriptions and session locks. The server writes them.
    state: Box<[u8]>,
    /// MULTI and the queued requests.
    transaction: Buffer,
}

impl SavedState {
    /// `request` has got a reply with these flags and this note.
    pub(super) fn update(&mut self, request: Box<[u8]>, flags: ReplyFlags, note: &[u8]) {
        self.flags = flags;
        if !flags.contains(ReplyFlags::IN_TRANSACTION) {
            self.transaction.clear();
        } else if flags.contains(ReplyFlags::QUEUED) {
            self.transaction.push(&request);
        }
        if flags.contains(ReplyFlags::LOGIN) {
            self.login = request;
        }
        if flags.contains(ReplyFlags::NEW_STATE) {
            self.state = note.into();
        }
    }

    /// Whether the client gets messages or holds a session lock. A name that contains one of these words only makes its
    /// client reach a new leader sooner.
    pub(super) fn needs_link(&self) -> bool {
        const WORDS: [&[u8]; 3] = [b"SUBSCRIBE", b"TRACKING", b"HOLD"];
        self.flags.contains(ReplyFlags::FIXED) || WORDS.iter().any(|word| memmem::find(&self.state, word).is_some())
    }

    /// Whether the client has a session lock, a cache or a subscription, of whose loss only a close can tell it.
    pub(super) fn relies_on_close(&self) -> bool {
        const WORDS: [&[u8]; 2] = [b"\nTRACKING\r", b"\nHOLD\r"];
        self.flags.contains(ReplyFlags::FIXED) || WORDS.iter().any(|word| memmem::find(&self.state, word).is_some())
    }

    /// Appends all that restores the connection. See [`Resume::waited_ms`].
    pub(super) fn write(&self, waited_ms: u32, out: &mut Buffer) {
        out.push(&self.login);
        out.push(&self.state);
        self.write_transaction(waited_ms, out);
    }

    /// Appends the open transaction, and `AGENT RESUME`, after which the server counts requests again.
    pub(super) fn write_transaction(&self, waited_ms: u32, out: &mut Buffer) {
        out.push(&self.transaction);
        Control::Resume(Resume { flags: self.flags, waited_ms }).write(out.end());
    }
}
