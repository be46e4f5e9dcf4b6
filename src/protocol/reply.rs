//! [`Sink`]: a command writes its reply as values, independent of the protocol.
//!
//! A command writes "nil", "integer 3" or "an array of two follows" and never handles bytes of the protocol. So the
//! same command serves RESP2, RESP3, the Lua stack and the tests. This module depends on no protocol, apart from
//! [`Sink::resp3`], and on no client. It also has [`quoting`] for errors that repeat bytes of the request, because
//! modules without commands return such errors too.
//!
//! `Sink` is a trait object, because the encoder in `protocol/resp/` and the Lua stack in `script/` depend on this
//! module, so an `enum` could not name them.

/// The parts of a reply. An aggregate starts with its length. Then exactly this number of items must follow; for a map,
/// this number of keys, each with its value.
pub(crate) trait Sink {
    /// No value: RESP2 `$-1`, RESP3 `_`, Lua `false`.
    fn nil(&mut self);
    /// No array: RESP2 `*-1`, RESP3 `_`, Lua `false`. The reply of EXEC after a broken WATCH, and of a blocking pop
    /// after its timeout.
    fn nil_array(&mut self);
    /// An integer.
    fn int(&mut self, value: i64);
    /// A binary-safe string.
    fn bulk(&mut self, bytes: &[u8]);
    /// A one-line status such as `OK`.
    fn status(&mut self, text: &str) {
        self.status_bytes(text.as_bytes());
    }
    /// A status of any bytes, because a script may return bytes that are not UTF-8. CR and LF become spaces in RESP.
    fn status_bytes(&mut self, text: &[u8]);
    /// An error: its code, a space and its text, without the leading `-`. CR and LF become spaces in RESP.
    fn error(&mut self, text: &[u8]);
    /// A floating point number: RESP3 `,`, RESP2 a bulk string; both in the shortest form of `%.17g` as Redis 7.0
    /// prints it.
    fn double(&mut self, value: f64);
    /// Like [`Sink::double`], for a number that Redis prints in another form: RESP has `text` for it.
    fn decimal(&mut self, value: f64, text: &str) {
        if self.resp3() { self.double(value) } else { self.bulk(text.as_bytes()) }
    }
    /// A boolean: RESP3 `#`, RESP2 `:1` or `:0`.
    fn boolean(&mut self, value: bool);
    /// An integer too large for 64 bits, in decimal: RESP3 `(`, RESP2 a bulk string.
    fn big_number(&mut self, digits: &[u8]);
    /// A string with a three-letter format (`txt`, `mkd`): RESP3 `=`, RESP2 a bulk string.
    fn verbatim(&mut self, format: &[u8], bytes: &[u8]);
    /// `len` items follow.
    fn array(&mut self, len: usize);
    /// A request, as a client sends it: an array of strings.
    fn request(&mut self, argv: &[&[u8]]) {
        self.array(argv.len());
        argv.iter().for_each(|word| self.bulk(word));
    }
    /// `pairs` keys, each with its value, follow: RESP3 `%`, RESP2 an array of twice that length.
    fn map(&mut self, pairs: usize);
    /// `len` distinct items follow: RESP3 `~`, RESP2 an array.
    fn set(&mut self, len: usize);
    /// `len` items of an out-of-band message follow: RESP3 `>`, RESP2 an array.
    fn push(&mut self, len: usize);
    /// `pairs` attributes of the next reply follow, each with its value: RESP3 `|`. If this returns false, the receiver
    /// supports no attributes, and the caller must not write them.
    fn attributes(&mut self, pairs: usize) -> bool {
        let _ = pairs;
        false
    }
    /// Whether the reply exceeds the client's output limit. Commands call this if the request alone determines the
    /// length of the reply and if they change nothing. If it returns true they stop early: the client is closed and
    /// does not get the reply (Redis 7.0.15), or the script's call fails.
    fn overflows(&mut self) -> bool {
        false
    }
    /// Changes the protocol version of the following replies (HELLO, RESET).
    fn speak_resp3(&mut self, resp3: bool) {
        let _ = resp3;
    }
    /// Excludes everything written so far from [`Sink::drop_unkept`]. To be called after messages, which CLIENT REPLY
    /// does not suppress.
    fn keep(&mut self) {}
    /// Drops everything written since the last [`Sink::keep`], or since the beginning.
    fn drop_unkept(&mut self) {}
    /// Whether the receiver uses RESP3. Only for commands whose reply has another structure there (ZRANGE ..
    /// WITHSCORES).
    fn resp3(&self) -> bool;
}

/// The text up to the first NUL byte: the part that Redis uses of a C string.
pub(crate) fn before_nul(text: &[u8]) -> &[u8] {
    text.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// The text with every CR and LF as a space.
pub(crate) fn one_line(text: &[u8]) -> Vec<u8> {
    text.iter().map(|byte| if is_line_end(byte) { b' ' } else { *byte }).collect()
}

/// An error text that repeats bytes of the request, which may not be UTF-8: joins the parts, each cut by
/// [`before_nul`], on one line.
pub(crate) fn quoting(parts: &[&[u8]]) -> Vec<u8> {
    let text = parts.iter().copied().map(before_nul).collect::<Vec<_>>().concat();
    let end = text.iter().rposition(|byte| !is_line_end(byte)).map_or(0, |last| last + 1);
    one_line(&text[..end])
}

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

/// A reply as a tree, for tests and for code that inspects a reply before passing it on.
#[derive(Debug, Clone, PartialEq)]
#[allow(missing_docs, reason = "the variants are the methods of Sink")]
pub(crate) enum Reply {
    Nil,
    NilArray,
    Int(i64),
    Bulk(Vec<u8>),
    Status(String),
    Error(String),
    Double(f64),
    Boolean(bool),
    BigNumber(Vec<u8>),
    Verbatim(String, Vec<u8>),
    Array(Vec<Reply>),
    Map(Vec<(Reply, Reply)>),
    Set(Vec<Reply>),
    Push(Vec<Reply>),
}

impl Reply {
    /// Writes this reply to another sink.
    pub(crate) fn replay(&self, sink: &mut dyn Sink) {
        match self {
            Self::Nil => sink.nil(),
            Self::NilArray => sink.nil_array(),
            Self::Int(n) => sink.int(*n),
            Self::Bulk(b) => sink.bulk(b),
            Self::Status(s) => sink.status(s),
            Self::Error(e) => sink.error(e.as_bytes()),
            Self::Double(d) => sink.double(*d),
            Self::Boolean(b) => sink.boolean(*b),
            Self::BigNumber(d) => sink.big_number(d),
            Self::Verbatim(f, b) => sink.verbatim(f.as_bytes(), b),
            Self::Array(items) => {
                sink.array(items.len());
                items.iter().for_each(|item| item.replay(sink));
            }
            Self::Map(pairs) => {
                sink.map(pairs.len());
                for (key, value) in pairs {
                    key.replay(sink);
                    value.replay(sink);
                }
            }
            Self::Set(items) => {
                sink.set(items.len());
                items.iter().for_each(|item| item.replay(sink));
            }
            Self::Push(items) => {
                sink.push(items.len());
                items.iter().for_each(|item| item.replay(sink));
            }
        }
    }
}

/// A sink that builds [`Reply`] trees.
#[derive(Debug, Default)]
pub(crate) struct Tree {
    open: Vec<OpenAggregate>,
    done: Vec<Reply>,
    resp3: bool,
}

#[derive(Debug)]
struct OpenAggregate {
    kind: Kind,
    remaining: usize,
    items: Vec<Reply>,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    Array,
    Map,
    Set,
    Push,
}

impl Tree {
    /// An empty tree; [`Sink::resp3`] returns `resp3`.
    pub(crate) fn new(resp3: bool) -> Self {
        Self { resp3, ..Self::default() }
    }

    /// The replies written so far, in order. Invariant: all aggregates are complete.
    #[cfg(test)]
    pub(crate) fn take(&mut self) -> Vec<Reply> {
        assert!(self.open.is_empty(), "an aggregate lacks items");
        std::mem::take(&mut self.done)
    }

    /// Drops the complete replies, and keeps their buffer.
    pub(crate) fn clear(&mut self) {
        self.done.clear();
    }

    fn open(&mut self, kind: Kind, remaining: usize) {
        self.open.push(OpenAggregate { kind, remaining, items: Vec::new() });
        self.close_complete();
    }

    fn push_reply(&mut self, reply: Reply) {
        match self.open.last_mut() {
            None => self.done.push(reply),
            Some(open) => {
                open.items.push(reply);
                open.remaining -= 1;
                self.close_complete();
            }
        }
    }

    fn close_complete(&mut self) {
        if let Some(OpenAggregate { kind, items, .. }) = self.open.pop_if(|open| open.remaining == 0) {
            let reply = match kind {
                Kind::Array => Reply::Array(items),
                Kind::Set => Reply::Set(items),
                Kind::Push => Reply::Push(items),
                Kind::Map => {
                    let mut items = items.into_iter();
                    let mut pairs = Vec::new();
                    while let (Some(key), Some(value)) = (items.next(), items.next()) {
                        pairs.push((key, value));
                    }
                    Reply::Map(pairs)
                }
            };
            self.push_reply(reply);
        }
    }
}

impl Sink for Tree {
    fn nil(&mut self) {
        self.push_reply(Reply::Nil);
    }
    fn nil_array(&mut self) {
        self.push_reply(Reply::NilArray);
    }
    fn int(&mut self, value: i64) {
        self.push_reply(Reply::Int(value));
    }
    fn bulk(&mut self, bytes: &[u8]) {
        self.push_reply(Reply::Bulk(bytes.to_vec()));
    }
    fn status_bytes(&mut self, text: &[u8]) {
        self.push_reply(Reply::Status(String::from_utf8_lossy(text).into_owned()));
    }
    fn error(&mut self, text: &[u8]) {
        self.push_reply(Reply::Error(String::from_utf8_lossy(text).into_owned()));
    }
    fn double(&mut self, value: f64) {
        self.push_reply(Reply::Double(value));
    }
    fn boolean(&mut self, value: bool) {
        self.push_reply(Reply::Boolean(value));
    }
    fn big_number(&mut self, digits: &[u8]) {
        self.push_reply(Reply::BigNumber(digits.to_vec()));
    }
    fn verbatim(&mut self, format: &[u8], bytes: &[u8]) {
        self.push_reply(Reply::Verbatim(String::from_utf8_lossy(format).into_owned(), bytes.to_vec()));
    }
    fn array(&mut self, len: usize) {
        self.open(Kind::Array, len);
    }
    fn map(&mut self, pairs: usize) {
        self.open(Kind::Map, pairs * 2);
    }
    fn set(&mut self, len: usize) {
        self.open(Kind::Set, len);
    }
    fn push(&mut self, len: usize) {
        self.open(Kind::Push, len);
    }
    fn resp3(&self) -> bool {
        self.resp3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nested_aggregates_close_when_full() {
        let mut tree = Tree::new(false);
        tree.array(2);
        tree.map(1);
        tree.bulk(b"k");
        tree.set(0);
        tree.int(7);
        tree.nil();
        let replies = tree.take();
        assert_eq!(
            replies,
            vec![
                Reply::Array(vec![Reply::Map(vec![(Reply::Bulk(b"k".to_vec()), Reply::Set(vec![]))]), Reply::Int(7)]),
                Reply::Nil
            ]
        );
        let mut again = Tree::new(false);
        replies.iter().for_each(|reply| reply.replay(&mut again));
        assert_eq!(again.take(), replies);
    }
}
