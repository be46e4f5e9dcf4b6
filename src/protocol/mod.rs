//! The Redis protocol: what a request and a reply are, and how RESP encodes them. Nothing here uses a socket.

pub mod reply;
pub mod request;
pub mod resp;
