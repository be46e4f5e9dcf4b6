//! Collects the messages of the running command. They are sent when it ends, because each must wait for the journal
//! entry that it depends on.

use crate::base::limits::{COMMAND_MESSAGE_BYTES_MAX, EXCESS_MESSAGE_BYTES_MAX};
use crate::config::OutputLimits;
use crate::execution::session::{Session, SessionFlags};
use crate::protocol::reply::Sink;
use crate::protocol::request::ClientId;
use crate::protocol::resp::Encoder;
use ahash::AHashMap;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Text that may be pending before [`PendingMessages::drop_excess`] does anything.
const SMALL_BYTES: usize = 32 << 20;

/// Messages of the running command that are not in an outbox yet. Several receivers can share one text.
#[derive(Default)]
pub(crate) struct PendingMessages {
    pub(super) bytes: Vec<u8>,
    pub(super) to: Vec<PendingMessage>,
    /// What [`PendingMessages::drop_excess`] kept last time.
    pub(super) kept_bytes: usize,
    /// The memory that the messages need when each receiver has its own copy.
    pub(super) output_bytes: usize,
    /// The bytes for each receiver after [`COMMAND_MESSAGE_BYTES_MAX`] was reached.
    pub(super) excess_bytes: BTreeMap<ClientId, usize>,
    /// Receivers that have exceeded [`EXCESS_MESSAGE_BYTES_MAX`]. The engine must close their connections.
    pub(super) overrun: Vec<Arc<Session>>,
}

/// One receiver of a message.
pub(super) struct PendingMessage {
    pub(super) to: Arc<Session>,
    /// Where the text is in [`PendingMessages::bytes`].
    pub(super) text: Range<usize>,
    /// Only for the client whose request runs: it gets the message after the reply, not before.
    pub(super) after_reply: bool,
    pub(super) departure: Departure,
}

/// When a message may be sent. It never overtakes earlier output of its connection.
#[derive(Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Departure {
    /// When the changes of its command are committed.
    #[default]
    AfterCommit,
    /// Only for a message that makes its receiver try again, and tells it nothing.
    AtOnce,
}

/// A message in RESP2 and RESP3. Each version is encoded when the first receiver needs it.
#[derive(Default)]
pub(crate) struct EncodedMessage([Option<Range<usize>>; 2], Departure);

impl EncodedMessage {
    pub(super) fn new(departure: Departure) -> Self {
        Self(Default::default(), departure)
    }
}

impl PendingMessages {
    /// Adds a message to a subscriber; false if its connection is about to be closed.
    pub(crate) fn send(&mut self, to: &Arc<Session>, texts: &mut EncodedMessage, words: &[&[u8]]) -> bool {
        let is_open = !to.has(SessionFlags::KILLED);
        if is_open {
            self.post(to, texts, false, |out| {
                out.push(words.len());
                words.iter().for_each(|word| out.bulk(word));
            });
        }
        is_open
    }

    /// Adds a message in the receiver's protocol, encoded by `encode` if `texts` does not have it yet. With
    /// `after_reply`, the client whose request runs gets the message after the reply.
    pub(crate) fn post(
        &mut self,
        to: &Arc<Session>,
        texts: &mut EncodedMessage,
        after_reply: bool,
        encode: impl FnOnce(&mut dyn Sink),
    ) {
        let resp3 = to.has(SessionFlags::RESP3);
        let text = texts.0[usize::from(resp3)].get_or_insert_with(|| self.write(resp3, encode)).clone();
        self.add_receiver(to, text, after_reply, texts.1);
    }

    fn add_receiver(&mut self, to: &Arc<Session>, text: Range<usize>, after_reply: bool, departure: Departure) {
        let bytes = size_of::<PendingMessage>() + text.len();
        let mut has_little = || {
            let total = self.excess_bytes.entry(to.id).or_default();
            *total += bytes;
            *total <= EXCESS_MESSAGE_BYTES_MAX
        };
        if self.output_bytes < COMMAND_MESSAGE_BYTES_MAX || has_little() {
            self.output_bytes += bytes;
            if !to.has(SessionFlags::HAD_MESSAGES) {
                to.set_flags(SessionFlags::HAD_MESSAGES);
            }
            self.to.push(PendingMessage { to: Arc::clone(to), text, after_reply, departure });
        } else {
            close_receiver(to, &mut self.overrun);
        }
    }

    /// Removes the messages to a client. O(1) if it has got none since the last call.
    pub(crate) fn drop_receiver(&mut self, session: &Session) {
        if session.has(SessionFlags::HAD_MESSAGES) {
            session.clear_flags(SessionFlags::HAD_MESSAGES);
            self.to.retain(|message| message.to.id != session.id);
        }
    }

    /// Encodes a message. [`PendingMessages::address`] adds its receivers.
    pub(crate) fn write(&mut self, resp3: bool, encode: impl FnOnce(&mut dyn Sink)) -> Range<usize> {
        let start = self.bytes.len();
        encode(&mut Encoder::new(&mut self.bytes, resp3));
        start..self.bytes.len()
    }

    /// A message that [`PendingMessages::write`] has encoded.
    pub(crate) fn text(&self, text: Range<usize>) -> &[u8] {
        &self.bytes[text]
    }

    /// The number of receivers, and the bytes of all texts.
    #[cfg(test)]
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.to.len(), self.bytes.len())
    }

    pub(crate) fn address(&mut self, session: &Arc<Session>, text: Range<usize>) {
        debug_assert!(text.end <= self.bytes.len(), "the text belongs to the running command");
        self.add_receiver(session, text, false, Departure::AfterCommit);
    }

    /// Frees the memory of messages that no client can get, because earlier ones exceed the output limit of their
    /// receiver. Otherwise a script that publishes in a loop could fill the memory. Texts without a receiver are
    /// dropped. Amortized O(1) for each message.
    #[inline]
    pub(crate) fn drop_excess(&mut self, limits: &OutputLimits) {
        if self.bytes.len() >= self.kept_bytes * 2 + SMALL_BYTES {
            self.keep_deliverable(limits);
        }
    }

    #[cold]
    fn keep_deliverable(&mut self, limits: &OutputLimits) {
        let mut sizes: AHashMap<_, u64> = AHashMap::new();
        let mut moved: AHashMap<usize, Range<usize>> = AHashMap::new();
        let all = std::mem::take(&mut self.bytes);
        self.to.retain_mut(|PendingMessage { to, text, .. }| {
            let (limit, size) = (to.message_limit(limits).hard_bytes, sizes.entry(to.id).or_default());
            if *size >= limit {
                self.output_bytes -= size_of::<PendingMessage>() + text.len();
                // So no further message is encoded for it.
                close_receiver(to, &mut self.overrun);
                return false;
            }
            *size += text.len() as u64;
            *text = moved
                .entry(text.start)
                .or_insert_with(|| {
                    let start = self.bytes.len();
                    self.bytes.extend_from_slice(&all[text.clone()]);
                    start..self.bytes.len()
                })
                .clone();
            true
        });
        self.kept_bytes = self.bytes.len();
    }
}

/// Marks a receiver that has missed a message, and adds it to [`PendingMessages::overrun`].
fn close_receiver(session: &Arc<Session>, overrun: &mut Vec<Arc<Session>>) {
    if !session.has(SessionFlags::KILLED) {
        session.interrupt();
        overrun.push(Arc::clone(session));
    }
}

#[cfg(test)]
mod tests {
    use crate::execution::session::SessionFlags;
    use crate::testing::transcript::Stage;
    use std::sync::Arc;

    #[test]
    fn messages_beyond_the_output_limit_take_no_memory() {
        let mut stage = Stage::new();
        stage.play("S: SUBSCRIBE c\nS= [\"subscribe\", \"c\", :1]");
        let patterns = (1..=100).map(|stars| format!(" {}", "*".repeat(stars))).collect::<String>();
        stage.play(&format!("P: PSUBSCRIBE{patterns}"));
        let message = vec![b'x'; 1 << 20];
        let mut most = 0;
        for nth in 0..10 {
            let receivers = stage.engine.local.clients.publish(b"c", &message);
            assert!(nth == 0 || receivers == 1, "P gets no further message");
            most = most.max(stage.engine.local.clients.messages.bytes.len());
        }
        assert!(most < 200 << 20, "{most} bytes");
        stage.play("A: PING\nA= +PONG");
        assert_eq!(stage.engine.local.clients.closed().for_output, 1);
    }

    #[test]
    fn messages_to_the_running_client_are_limited() {
        let mut stage = Stage::with_options(&["--client-output-buffer-limit", "pubsub 1000 0 0"]);
        stage.play("A: HELLO 3\nA~ {.*\nA: SUBSCRIBE c");
        stage.engine.local.clients.running.client = 1;
        for _ in 0..100 {
            stage.engine.local.clients.publish(b"c", &[b'x'; 100]);
            stage.engine.finish_changes();
        }
        assert!(stage.engine.local.clients.running.before_reply.len() < 1200);
        assert_eq!(stage.engine.local.clients.closed().for_output, 1);
    }

    #[test]
    fn copies_for_many_receivers_are_limited() {
        let mut stage = Stage::new();
        (0..200).for_each(|nth| stage.play(&format!("S{nth}: SUBSCRIBE c")));
        stage.play("O: SUBSCRIBE other");
        for _ in 0..4 {
            stage.engine.local.clients.publish(b"c", &vec![b'x'; 1 << 20]);
        }
        assert_eq!(stage.engine.local.clients.messages.to.len(), 512);
        stage.engine.local.clients.publish(b"other", b"short");
        stage.engine.finish_command();
        assert_eq!((stage.engine.local.clients.closed().for_output, stage.engine.take_ready().len()), (200, 201));
    }

    /// Both have no limit by default in Redis. `MONITOR` in a terminal that was stopped has filled many a memory.
    #[test]
    fn monitors_and_caching_clients_that_do_not_read_are_closed() {
        for (request, bytes) in [("MONITOR", 32 << 20), ("CLIENT TRACKING ON BCAST", 512 << 20)] {
            let mut stage = Stage::new();
            stage.play(&format!("T: HELLO 3\nT~ {{.*\nT: {request}\nT= +OK"));
            let session = Arc::clone(&stage.engine.open_sessions()[0]);
            // The operating system provides the memory only when it is used.
            let mut unread = vec![0; bytes + 4096];
            unread.truncate(bytes - 1);
            session.outbox.lock().push_all(&mut unread, None);
            assert!(!session.has(SessionFlags::KILLED));
            stage.play("A: SET k v\nA= +OK");
            assert!(session.has(SessionFlags::KILLED), "{request}");
        }
    }
}
