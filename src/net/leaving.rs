//! What an I/O thread gives up when a connection leaves for another leader. `cluster/planned_change/` brings it there.

use super::link::Link;
use super::stream::Reader;
use crate::session::Resumption;
use borsh::{BorshDeserialize, BorshSerialize};
use std::sync::Arc;

/// What a connection takes from one leader to the next.
#[derive(Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Departure {
    /// `None` if no request of the connection has run.
    pub(crate) resumption: Option<Resumption>,
    /// The bytes of requests that have not run.
    pub(crate) input: Vec<u8>,
}

/// A connection that its I/O thread has given up.
pub(crate) struct LeavingConnection {
    pub(crate) link: Arc<Link>,
    pub(crate) reader: Reader,
    pub(crate) departure: Departure,
    /// The query buffer limit of the client.
    pub(crate) input_bytes_max: usize,
}
