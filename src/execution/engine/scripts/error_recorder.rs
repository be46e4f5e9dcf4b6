//! A sink that forwards a script's reply and records the errors in it, for the statistics.

use crate::base::limits::EVENTS_PER_COMMAND_MAX;
use crate::execution::engine::local::stats::ERROR_CODE_MAX;
use crate::protocol::reply::Sink;

/// Forwards a reply to another sink, and records its errors.
pub(crate) struct ErrorRecorder<'a> {
    sink: &'a mut dyn Sink,
    /// The beginnings of the errors, which contain their codes.
    pub(crate) errors: Vec<Vec<u8>>,
}

impl<'a> ErrorRecorder<'a> {
    pub(crate) fn new(sink: &'a mut dyn Sink) -> Self {
        Self { sink, errors: Vec::new() }
    }
}

impl Sink for ErrorRecorder<'_> {
    fn error(&mut self, text: &[u8]) {
        if self.errors.len() < EVENTS_PER_COMMAND_MAX {
            self.errors.push(text[..text.len().min(ERROR_CODE_MAX)].to_vec());
        }
        self.sink.error(text);
    }

    fn nil(&mut self) {
        self.sink.nil();
    }
    fn nil_array(&mut self) {
        self.sink.nil_array();
    }
    fn int(&mut self, value: i64) {
        self.sink.int(value);
    }
    fn bulk(&mut self, bytes: &[u8]) {
        self.sink.bulk(bytes);
    }
    fn status_bytes(&mut self, text: &[u8]) {
        self.sink.status_bytes(text);
    }
    fn double(&mut self, value: f64) {
        self.sink.double(value);
    }
    fn boolean(&mut self, value: bool) {
        self.sink.boolean(value);
    }
    fn big_number(&mut self, digits: &[u8]) {
        self.sink.big_number(digits);
    }
    fn verbatim(&mut self, format: &[u8], bytes: &[u8]) {
        self.sink.verbatim(format, bytes);
    }
    fn array(&mut self, len: usize) {
        self.sink.array(len);
    }
    fn map(&mut self, pairs: usize) {
        self.sink.map(pairs);
    }
    fn set(&mut self, len: usize) {
        self.sink.set(len);
    }
    fn push(&mut self, len: usize) {
        self.sink.push(len);
    }
    fn attributes(&mut self, pairs: usize) -> bool {
        self.sink.attributes(pairs)
    }
    fn overflows(&mut self) -> bool {
        self.sink.overflows()
    }
    fn resp3(&self) -> bool {
        self.sink.resp3()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::resp::Encoder;

    #[test]
    fn many_long_errors_take_little_memory() {
        let mut reply = Vec::new();
        let mut encoder = Encoder::new(&mut reply, false);
        let mut recorder = ErrorRecorder::new(&mut encoder);
        (0..5000).for_each(|_| recorder.error(&[b'x'; 1000]));
        assert!(recorder.errors.concat().len() < 100_000);
        assert_eq!(reply.len(), 5000 * 1003);
    }
}
