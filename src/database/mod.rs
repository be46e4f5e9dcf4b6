//! The data set: the keys, the commands that read and change them, and the import and export of Redis files. Nothing
//! here knows a client or a connection.

pub mod command;
pub mod exchange;
pub mod keyspace;
pub(crate) mod quota;
pub mod replica;
