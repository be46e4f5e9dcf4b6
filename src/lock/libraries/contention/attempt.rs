//! The requests of Redisson that matter for turns: an [`Attempt`], and whatever else its thread asks about that lock.

use super::{Digest, digest_of_lock};
use crate::base::limits::NAME_BYTES_MAX;
use crate::data_types::value::Value;
use crate::lock::format::readers::admits_readers;
use crate::lock::format::redisson::{Kind, Request, UUID_BYTES};
use crate::lock::libraries::channels::Awaited;
use crate::protocol::request::{Argv, ClientId};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A request with which Redisson takes a plain, fenced, read or write lock. The renewal of a single lock can look the
/// same, but it finds [`Holder::Caller`] and so never waits.
#[derive(Clone, Copy)]
pub(crate) struct Attempt<'a> {
    pub(crate) db: usize,
    pub(crate) key: &'a [u8],
    pub(crate) client: ClientId,
    request: Request<'a>,
}

/// Who holds a lock, as an attempt sees it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holder {
    Nobody,
    /// The owner of the attempt, perhaps beside other readers.
    Caller,
    /// Other readers, which a reader can join.
    Readers,
    Other,
}

/// One thread of one process, in its dealings with one lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct LockThread(Digest);

impl<'a> Attempt<'a> {
    /// `argv` is a request that runs a script.
    pub(crate) fn of(client: ClientId, db: usize, argv: Argv<'a>) -> Option<Self> {
        let request = Request::of_command(argv)?;
        let has_turns = matches!(request.kind, Kind::Plain | Kind::Read | Kind::Write);
        (has_turns && request.key.len() <= NAME_BYTES_MAX).then_some(Self { db, key: request.key, client, request })
    }

    /// `value` is that of the lock.
    pub(crate) fn holder(&self, value: Option<&Value>) -> Holder {
        match value {
            None => Holder::Nobody,
            Some(Value::Hash(hash)) if hash.contains(self.request.owner) => Holder::Caller,
            Some(value) if admits_readers(value) => Holder::Readers,
            Some(_) => Holder::Other,
        }
    }

    pub(in crate::lock) fn thread(&self) -> LockThread {
        LockThread::of_request(self.db, self.request)
    }

    pub(super) fn is_reader(&self) -> bool {
        self.request.kind == Kind::Read
    }

    pub(super) fn channel(&self) -> Vec<u8> {
        let awaited = if self.request.kind == Kind::Plain { Awaited::Lock } else { Awaited::ReadWriteLock };
        awaited.redisson_channel(self.key)
    }

    pub(super) fn caller(&self) -> Digest {
        xxh3_64(self.request.owner)
    }

    pub(super) fn process(&self) -> Digest {
        xxh3_64(&self.request.owner[..UUID_BYTES])
    }
}

impl LockThread {
    /// The lock and the thread that a script or a command for hashes names.
    pub(crate) fn of(db: usize, argv: Argv<'_>) -> Option<Self> {
        Request::of_query(argv).or_else(|| Request::of_command(argv)).map(|request| Self::of_request(db, request))
    }

    fn of_request(db: usize, request: Request<'_>) -> Self {
        Self(xxh3_64_with_seed(request.thread(), digest_of_lock(db, request.key)))
    }
}
