//! The Redis protocol: what a request and a reply are, and how RESP encodes them. Nothing here uses a socket.

pub(crate) mod reply;
pub(crate) mod request;
pub(crate) mod resp;
