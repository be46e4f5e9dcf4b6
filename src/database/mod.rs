//! The data set: the keys, the commands that read and change them, and the import and export of Redis files. Nothing
//! here knows a client or a connection.

pub(crate) mod command;
pub(crate) mod exchange;
pub(crate) mod keyspace;
pub(crate) mod quota;
pub(crate) mod replica;
