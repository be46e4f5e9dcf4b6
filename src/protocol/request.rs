//! A request: its arguments, before the command is looked up.

use borsh::{BorshDeserialize, BorshSerialize};

/// Identifies a connection; unique while the server runs.
pub(crate) type ClientId = u64;

/// Arguments of a request, the command's name first. Borrowed from a socket buffer, a transaction's queue or the Lua
/// stack.
pub(crate) type Argv<'a> = &'a [&'a [u8]];

/// A request with its own copy of the arguments: queued by MULTI, or delayed by CLIENT PAUSE.
#[derive(Debug, Clone, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub(crate) struct Owned {
    argv: Vec<Box<[u8]>>,
}

impl Owned {
    /// Copies the arguments.
    pub(crate) fn new(argv: Argv<'_>) -> Self {
        Self { argv: argv.iter().map(|arg| Box::from(*arg)).collect() }
    }

    /// The arguments, borrowed again.
    pub(crate) fn argv(&self) -> smallvec::SmallVec<&[u8], 8> {
        self.argv.iter().map(|arg| &**arg).collect()
    }

    /// The size in bytes, for `multi-mem` of CLIENT LIST.
    pub(crate) fn memory_usage(&self) -> usize {
        self.argv.iter().map(|arg| arg.len() + size_of::<Box<[u8]>>()).sum()
    }
}
