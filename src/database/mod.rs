//! The data set: the keys, the commands that read and change them, and the import and export of Redis files. Nothing
//! here knows a client or a connection.
//!
//! - `quota`: which writes may run when memory or disk space is short. It measures nothing.
//! - `effect`: each change that the journal can store, with its words. `effect/apply/` lies above `command`.
//! - `keyspace`: the databases. It knows no commands, and every change goes through a database handle.
//! - `command`: the data commands, and how commands are declared.
//! - `dataset`: the data set of this server, its clock and its role.
//! - `exchange`: reads and writes the files of redis-server. It never changes a file that it reads.

pub(crate) mod command;
pub(crate) mod dataset;
pub(crate) mod effect;
pub(crate) mod exchange;
pub(crate) mod keyspace;
pub(crate) mod quota;
