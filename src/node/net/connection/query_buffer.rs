//! The input of a connection that has not run yet: frees it, reports its size, and limits it.

use super::{Connection, READ_BUFFER_BYTES};
use crate::base::limits::{LOGIN_INPUT_BYTES_MAX, LOGIN_REDUCED_INPUT_BYTES_MAX, LOGIN_TOTAL_INPUT_BYTES_MAX};
use crate::node::net::link::MAX_IDLE_BUFFER_BYTES;
use std::sync::atomic::Ordering;

impl Connection {
    pub(super) fn consume(&mut self, count: usize) {
        self.consumed += count;
        debug_assert!(self.consumed <= self.input.len(), "requests take no more bytes than were read");
        if self.consumed == self.input.len() {
            self.input.clear();
            self.input.shrink_to(MAX_IDLE_BUFFER_BYTES);
            self.consumed = 0;
        } else if self.consumed > self.input.len() / 2 {
            self.input.drain(..self.consumed);
            self.input.shrink_to(self.input.len() + 2 * READ_BUFFER_BYTES);
            self.consumed = 0;
        }
        self.publish_query_buffer_size();
    }

    pub(super) fn publish_query_buffer_size(&mut self) {
        self.session().set_query_buffer_bytes(self.input.len() - self.consumed + self.reader.buffered_bytes());
        self.set_unauthenticated_bytes(if self.must_log_in() { self.input.capacity() } else { 0 });
    }

    pub(super) fn set_unauthenticated_bytes(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.unauthenticated_bytes, bytes);
        if bytes != before {
            self.shared.unauthenticated_input_bytes.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    pub(super) fn query_buffer_limit(&self) -> usize {
        if !self.must_log_in() {
            self.shared.query_buffer_limit()
        } else if self.shared.unauthenticated_input_bytes.load(Ordering::Relaxed) > LOGIN_TOTAL_INPUT_BYTES_MAX {
            LOGIN_REDUCED_INPUT_BYTES_MAX
        } else {
            LOGIN_INPUT_BYTES_MAX
        }
    }
}
