//! How a command is declared: one `const` next to its function.
//!
//! COMMAND, COMMAND DOCS, ACL categories, key positions, the arity check, the restrictions of MULTI and scripts, and
//! the journal all use this declaration. There is no macro and no registry: the `COMMANDS` slice at the top of each
//! file is the list.

mod keys;

pub(crate) use keys::{key_positions, keys_with_access, migrate_options};

use bitflags::bitflags;

bitflags! {
    /// The command flags of Redis 7.0; COMMAND INFO prints their names.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(crate) struct Flags: u32 {
        /// May change the data set.
        const WRITE = 1;
        /// Never changes the data set.
        const READONLY = 1 << 1;
        /// Refused when memory is full.
        const DENYOOM = 1 << 2;
        /// An administration command.
        const ADMIN = 1 << 3;
        /// Publishes or subscribes.
        const PUBSUB = 1 << 4;
        /// Not callable from a script.
        const NOSCRIPT = 1 << 5;
        /// May block its client.
        const BLOCKING = 1 << 6;
        /// Allowed while the data set is loaded.
        const LOADING = 1 << 7;
        /// Allowed on a replica with stale data.
        const STALE = 1 << 8;
        /// Not shown by MONITOR.
        const SKIP_MONITOR = 1 << 9;
        /// Not put into the slow log.
        const SKIP_SLOWLOG = 1 << 10;
        /// Constant or logarithmic time.
        const FAST = 1 << 11;
        /// Allowed before AUTH.
        const NO_AUTH = 1 << 12;
        /// Replicated although not a write (PUBLISH, EVAL).
        const MAY_REPLICATE = 1 << 13;
        /// Has keys only with some arguments.
        const NO_MANDATORY_KEYS = 1 << 14;
        /// Key positions do not follow from first key, last key and step.
        const MOVABLEKEYS = 1 << 15;
        /// Allowed while a slow script blocks the engine.
        const ALLOW_BUSY = 1 << 16;
        /// Not allowed while loading asynchronously.
        const NO_ASYNC_LOADING = 1 << 17;
        /// Not queueable in a transaction.
        const NO_MULTI = 1 << 18;
        /// Requires `enable-debug-command` or similar settings (DEBUG, MODULE).
        const PROTECTED = 1 << 19;
        /// May touch keys that it does not name.
        const TOUCHES_ARBITRARY_KEYS = 1 << 20;
        /// Internal: `syscmd` in COMMAND DOCS.
        const INTERNAL = 1 << 21;
        /// Runs the requests that MULTI has queued.
        const RUNS_QUEUE = 1 << 22;
        /// Ends a transaction, so it is never queued.
        const ENDS_TRANSACTION = 1 << 23;
        /// Refused inside a transaction when it is sent, not by EXEC.
        const NOT_QUEUED = 1 << 24;
        /// Allowed on a RESP2 connection that is subscribed.
        const ALLOW_SUBSCRIBED = 1 << 25;
        /// Fails if the journal can write nothing more.
        const CHECKS_JOURNAL = 1 << 26;
    }
}

bitflags! {
    /// ACL categories, beyond what flags and group imply.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(crate) struct Categories: u32 {
        /// @keyspace
        const KEYSPACE = 1;
        /// @read
        const READ = 1 << 1;
        /// @write
        const WRITE = 1 << 2;
        /// @set
        const SET = 1 << 3;
        /// @sortedset
        const SORTED_SET = 1 << 4;
        /// @list
        const LIST = 1 << 5;
        /// @hash
        const HASH = 1 << 6;
        /// @string
        const STRING = 1 << 7;
        /// @pubsub
        const PUBSUB = 1 << 8;
        /// @admin
        const ADMIN = 1 << 9;
        /// @fast
        const FAST = 1 << 10;
        /// @slow
        const SLOW = 1 << 11;
        /// @blocking
        const BLOCKING = 1 << 12;
        /// @dangerous
        const DANGEROUS = 1 << 13;
        /// @connection
        const CONNECTION = 1 << 14;
        /// @transaction
        const TRANSACTION = 1 << 15;
        /// @scripting
        const SCRIPTING = 1 << 16;
        /// @bitmap
        const BITMAP = 1 << 17;
        /// @hyperloglog
        const HYPERLOGLOG = 1 << 18;
        /// @geo
        const GEO = 1 << 19;
        /// @stream
        const STREAM = 1 << 20;
    }
}

impl Categories {
    /// All of them with their names, in the order in which Redis 7.0 lists them.
    pub(crate) const NAMES: &'static [(Self, &'static str)] = &[
        (Self::KEYSPACE, "keyspace"),
        (Self::READ, "read"),
        (Self::WRITE, "write"),
        (Self::SET, "set"),
        (Self::SORTED_SET, "sortedset"),
        (Self::LIST, "list"),
        (Self::HASH, "hash"),
        (Self::STRING, "string"),
        (Self::BITMAP, "bitmap"),
        (Self::HYPERLOGLOG, "hyperloglog"),
        (Self::GEO, "geo"),
        (Self::STREAM, "stream"),
        (Self::PUBSUB, "pubsub"),
        (Self::ADMIN, "admin"),
        (Self::FAST, "fast"),
        (Self::SLOW, "slow"),
        (Self::BLOCKING, "blocking"),
        (Self::DANGEROUS, "dangerous"),
        (Self::CONNECTION, "connection"),
        (Self::TRANSACTION, "transaction"),
        (Self::SCRIPTING, "scripting"),
    ];

    /// The category with this name, ignoring case.
    pub(crate) fn parse_name(name: &[u8]) -> Option<Self> {
        Self::NAMES.iter().find(|(_, known)| name.eq_ignore_ascii_case(known.as_bytes())).map(|(one, _)| *one)
    }
}

/// The group a command is documented in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names explain them")]
pub(crate) enum Group {
    Generic,
    String,
    Hash,
    List,
    Set,
    SortedSet,
    PubSub,
    Transactions,
    Connection,
    Server,
    Scripting,
    Cluster,
    Bitmap,
    HyperLogLog,
    Geo,
    Stream,
}

impl Group {
    /// As COMMAND DOCS names it.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Generic => "generic",
            Self::String => "string",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "sorted-set",
            Self::Bitmap => "bitmap",
            Self::HyperLogLog => "hyperloglog",
            Self::Geo => "geo",
            Self::PubSub => "pubsub",
            Self::Transactions => "transactions",
            Self::Connection => "connection",
            Self::Server => "server",
            Self::Scripting => "scripting",
            Self::Cluster => "cluster",
            Self::Stream => "stream",
        }
    }

    const fn categories(self) -> Categories {
        match self {
            Self::Generic => Categories::KEYSPACE,
            Self::String => Categories::STRING,
            Self::Hash => Categories::HASH,
            Self::List => Categories::LIST,
            Self::Set => Categories::SET,
            Self::SortedSet => Categories::SORTED_SET,
            Self::Bitmap => Categories::BITMAP,
            Self::HyperLogLog => Categories::HYPERLOGLOG,
            Self::Geo => Categories::GEO,
            Self::Stream => Categories::STREAM,
            Self::Transactions => Categories::TRANSACTION,
            Self::Connection => Categories::CONNECTION,
            Self::Scripting => Categories::SCRIPTING,
            // The flag `PUBSUB` implies the category.
            Self::PubSub | Self::Server | Self::Cluster => Categories::empty(),
        }
    }
}

bitflags! {
    /// What a command does with the keys of one key specification (Redis 7.0 key spec flags).
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub(crate) struct Access: u16 {
        /// Reads only.
        const RO = 1;
        /// Reads and writes.
        const RW = 1 << 1;
        /// Overwrites without reading.
        const OW = 1 << 2;
        /// Removes.
        const RM = 1 << 3;
        /// Returns or copies the value.
        const ACCESS = 1 << 4;
        /// Changes data in the value.
        const UPDATE = 1 << 5;
        /// Adds data to the value.
        const INSERT = 1 << 6;
        /// Deletes data of the value.
        const DELETE = 1 << 7;
        /// Is not a key (a channel).
        const NOT_KEY = 1 << 8;
        /// May miss some keys.
        const INCOMPLETE = 1 << 9;
        /// The flags depend on the arguments.
        const VARIABLE_FLAGS = 1 << 10;
    }
}

/// How the first key is found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Begin {
    /// At this argument (the command's name is 0).
    Index(i32),
    /// After this keyword, searched from this argument on (negative: backwards from the end).
    Keyword(&'static str, i32),
    /// The declaration cannot express the positions.
    Unknown,
    /// Not in the arguments: the data determine the keys (SORT with BY or GET).
    Data,
}

/// How the other keys are found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Find {
    /// Every `step`-th argument up to `last`, relative to the first key; -1 is the last argument. `limit` divides the
    /// remaining arguments.
    Range {
        /// Last key, relative to the first; negative counts from the end.
        last: i32,
        /// Distance between keys.
        step: i32,
        /// With `last` -1: 2 stops at half of the remaining arguments, and so on. 0 and 1: no limit.
        limit: i32,
    },
    /// The argument `at` is the number of keys; they start at `first`. Both are relative to the beginning.
    Count {
        /// The position of the number.
        at: i32,
        /// The position of the first key.
        first: i32,
        /// Distance between keys.
        step: i32,
    },
    /// The declaration cannot express the positions.
    Unknown,
}

/// Which arguments are keys, and how the command uses them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeySpec {
    /// How the command uses them.
    pub(crate) access: Access,
    /// Where the keys begin.
    pub(crate) begin: Begin,
    /// Where the keys end.
    pub(crate) find: Find,
}

impl KeySpec {
    /// One key at argument `index`.
    pub(crate) const fn one(index: i32, access: Access) -> Self {
        Self { access, begin: Begin::Index(index), find: Find::Range { last: 0, step: 1, limit: 0 } }
    }

    /// Keys from argument `index` to `last` (negative: counted from the end), each `step`-th.
    pub(crate) const fn range(index: i32, last: i32, step: i32, access: Access) -> Self {
        Self { access, begin: Begin::Index(index), find: Find::Range { last, step, limit: 0 } }
    }

    /// All arguments after the keyword `word`, which is searched as in [`Begin::Keyword`].
    pub(crate) const fn after(word: &'static str, from: i32, access: Access) -> Self {
        let find = Find::Range { last: -1, step: 1, limit: 0 };
        Self { access, begin: Begin::Keyword(word, from), find }
    }

    /// The number of keys at argument `index`, followed by the keys.
    pub(crate) const fn counted(index: i32, access: Access) -> Self {
        Self { access, begin: Begin::Index(index), find: Find::Count { at: 0, first: 1, step: 1 } }
    }
}

/// The declaration of a command, without its function.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Spec {
    /// The name in lower case; for a subcommand only its own word (`get` of CONFIG GET).
    pub(crate) name: &'static str,
    /// The number of arguments including the name (for subcommands both words); negative: the minimum.
    pub(crate) arity: i32,
    /// Command flags.
    pub(crate) flags: Flags,
    /// Options with which the command only replaces existing values, so that it adds no data (`XX` of SET).
    pub(crate) replaces_with: &'static [&'static str],
    /// Finds the [cost](super::cost) of a request, if that does not follow from the flags.
    pub(crate) cost: Option<super::cost::CostFunction>,
    /// The request is short, but its effect can contain much stored data, such as the value of its key.
    pub(crate) logs_data: bool,
    /// The arguments stay in memory after the reply, although the command does not have [`Flags::DENYOOM`].
    pub(crate) keeps_arguments: bool,
    /// Key positions.
    pub(crate) keys: &'static [KeySpec],
    /// Documentation group.
    pub(crate) group: Group,
    /// ACL categories that do not follow from flags and group.
    pub(crate) categories: Categories,
    /// The Redis version that introduced the command.
    pub(crate) since: &'static str,
    /// A description in one line.
    pub(crate) summary: &'static str,
    /// Arguments in the notation of the Redis manual: `key [NX | XX] [EX seconds] value [value ...]`. A word in
    /// capitals is a literal token; COMMAND DOCS derives its argument tree from this. [`super::syntax`] has the rest.
    pub(crate) syntax: &'static str,
    /// Changes in later versions, each with the version. A word in backquotes is an argument, given by its token or its
    /// name, that this version added.
    pub(crate) history: &'static [(&'static str, &'static str)],
    /// The version that deprecated the command, and its replacement.
    pub(crate) replaced_by: Option<(&'static str, &'static str)>,
    /// Hints for clients and proxies (Redis 7.0 command tips).
    pub(crate) tips: &'static [&'static str],
}

impl Spec {
    /// A declaration with default values, to be completed with struct update syntax.
    pub(crate) const fn new(name: &'static str, arity: i32, group: Group, flags: Flags) -> Self {
        Self {
            name,
            arity,
            flags,
            replaces_with: &[],
            cost: None,
            logs_data: false,
            keeps_arguments: false,
            keys: &[],
            group,
            categories: Categories::empty(),
            since: "1.0.0",
            summary: "",
            syntax: "",
            history: &[],
            replaced_by: None,
            tips: &[],
        }
    }

    /// Whether `argc` arguments, including the name, match the arity.
    pub(crate) const fn accepts(&self, argc: usize) -> bool {
        matches_arity(self.arity, argc)
    }

    /// Whether the request may add data, judged by its flags and options. Other writes only delete, move, or change
    /// deadlines. This is the cost of a command that declares none.
    pub(crate) fn may_grow(&self, argv: &[&[u8]]) -> bool {
        const WITH_OPERAND: &[&str] = &["EX", "PX", "EXAT", "PXAT", "IFEQ", "IFNE", "IFDEQ", "IFDNE"];
        let mut words = argv.iter().skip(self.arity.unsigned_abs() as usize);
        while let Some(option) = words.next().filter(|_| !self.replaces_with.is_empty()) {
            if super::args::has_option(&[option], self.replaces_with) {
                return false;
            }
            if super::args::has_option(&[option], WITH_OPERAND) {
                words.next();
            }
        }
        self.flags.contains(Flags::DENYOOM)
    }

    /// All ACL categories, the implied ones included: Redis 7.0 derives @write, @read, @admin and @dangerous, @pubsub,
    /// @fast or @slow, @blocking from the flags and the data type's from the group. A generic command that names its
    /// types (SORT), or that is about the connection (WAIT), is not in @keyspace.
    pub(crate) fn all_categories(&self) -> Categories {
        let others = Categories::SET | Categories::SORTED_SET | Categories::LIST | Categories::CONNECTION;
        let mut all = self.categories;
        if self.group != Group::Generic || !all.intersects(others) {
            all |= self.group.categories();
        }
        let implied = [
            (Flags::WRITE, Categories::WRITE),
            (Flags::PUBSUB, Categories::PUBSUB),
            (Flags::FAST, Categories::FAST),
            (Flags::BLOCKING, Categories::BLOCKING),
            (Flags::ADMIN, Categories::ADMIN.union(Categories::DANGEROUS)),
        ];
        for (flag, categories) in implied {
            if self.flags.contains(flag) {
                all |= categories;
            }
        }
        if self.flags.contains(Flags::READONLY) && self.group != Group::Scripting {
            all |= Categories::READ;
        }
        if !all.contains(Categories::FAST) {
            all |= Categories::SLOW;
        }
        all
    }
}

/// A declared command with its function and its subcommands.
pub(crate) struct Command<F: 'static> {
    /// The declaration.
    pub(crate) spec: Spec,
    /// The function.
    pub(crate) run: F,
    /// Subcommands, selected by the second word. The function of the container handles unknown ones.
    pub(crate) subcommands: &'static [Command<F>],
}

impl<F> Command<F> {
    /// A command without subcommands.
    pub(crate) const fn new(spec: Spec, run: F) -> Self {
        Self { spec, run, subcommands: &[] }
    }
}

/// See [`Spec::accepts`].
pub(crate) const fn matches_arity(arity: i32, argc: usize) -> bool {
    if arity >= 0 { argc == arity as usize } else { argc >= arity.unsigned_abs() as usize }
}

#[cfg(test)]
mod tests;
