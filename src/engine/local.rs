//! The state of this process: clients, Lua VMs, settings and statistics. The journal does not contain it.

use super::backpressure::Backpressure;
use super::blocked_clients::{BlockedClient, BlockedClients, Served};
use super::busy_handler::BusyHandler;
use super::clock::NewestEntry;
use super::cluster_settings::NodeSettings;
use super::commands::Commands;
use super::directory::{DirectoryGuard, DirectoryLocks};
use super::durability::Compactions;
use super::environment::Environment;
use super::function_stats::FunctionCounts;
use super::handover::Handovers;
use super::log_start::LogStart;
use super::messages::{EncodedMessage, PendingMessages};
use super::observer::{Family, Observers};
use super::pause::Pause;
use super::quota::Quota;
use super::rights::Rights;
use super::saving::{RunningSnapshot, Saves};
use super::shared_atomics::SharedAtomics;
use super::stats::Stats;
use crate::config::{Config, OutputLimit, ShutdownOptions};
use crate::journal::{Callback, Position};
use crate::keyspace::State;
use crate::lock;
use crate::pubsub::{Delivery, Kind, PubSub};
use crate::request::ClientId;
use crate::script::{self, Functions, Vm};
use crate::session::{Registry, Session};
use crate::time::{Clock, Millis};
use crate::tracking::Tracking;
use crate::value::EncodingLimits;
use ahash::AHashMap;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Memory usage and content of the script cache and the function libraries.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ScriptMemory {
    pub(crate) vm_bytes: u64,
    pub(crate) cached_scripts: usize,
    pub(crate) cached_bytes: u64,
    pub(crate) functions: usize,
    pub(crate) functions_bytes: u64,
    pub(crate) functions_vm_bytes: u64,
    pub(crate) libraries: usize,
}

/// Random ids of 40 hexadecimal digits, as in Redis.
pub(crate) struct Identity {
    /// Changes with each start of the server.
    pub(crate) run_id: String,
    /// Changes also when the journal has lost entries: equal replication offsets then belong to different entries.
    pub(crate) replid: String,
}

impl Identity {
    fn random(random: &mut SmallRng) -> Self {
        Self { run_id: random_hex_id(random), replid: random_hex_id(random) }
    }
}

/// 40 random hexadecimal digits.
pub(crate) fn random_hex_id(random: &mut SmallRng) -> String {
    (0..20).map(|_| format!("{:02x}", random.random::<u8>())).collect()
}

/// Sessions that watch a key, by database and key. Thousands of clients may watch the same key, and disconnect at once.
pub(crate) type Watchers = AHashMap<(usize, Box<[u8]>), BTreeMap<ClientId, Arc<Session>>>;

/// The state of this process.
pub(crate) struct Local {
    pub(crate) config: Config,
    pub(crate) node_settings: NodeSettings,
    pub(crate) started: Millis,
    pub(crate) env: Arc<dyn Environment>,
    pub(crate) commands: &'static Commands,
    pub(crate) sessions: Arc<Registry>,
    pub(crate) random: SmallRng,
    pub(crate) pubsub: PubSub<Arc<Session>>,
    pub(crate) watchers: Watchers,
    pub(crate) tracking: Tracking,
    pub(crate) blocked_clients: BlockedClients,
    /// The state of those server commands that the engine notifies of events.
    pub(crate) observers: Observers,
    pub(crate) pause: Pause,
    pub(super) handovers: Handovers,
    /// The running snapshot.
    pub(crate) snapshot: Option<RunningSnapshot>,
    pub(crate) saves: Saves,
    pub(crate) compactions: Compactions,
    pub(super) newest_entry: NewestEntry,
    /// The log that CONFIG SET appendonly yes is starting.
    pub(crate) log_start: Option<LogStart>,
    /// Locked by the thread that opens a log.
    pub(super) log_opener: Arc<parking_lot::Mutex<()>>,
    /// Someone has deleted files of the log, and the server still tries to write a new log with all data.
    pub(crate) log_is_deleted: bool,
    /// When the engine last extended all leases, and by how many milliseconds.
    pub(super) lease_extension: Option<(Millis, i64)>,
    /// The locks on directories that the server uses.
    pub(crate) directory_locks: DirectoryLocks,
    /// Keeps the directories of the settings locked.
    pub(crate) directory_guard: DirectoryGuard,
    /// See [`Engine::set_on_progress`](super::Engine::set_on_progress).
    pub(crate) on_progress: Option<Callback>,
    /// The number of times that the journal was replaced.
    pub(crate) journals_changed: u64,
    /// See [`Engine::take_appended`](super::Engine::take_appended).
    pub(crate) appended: bool,
    /// No command has run since the newest entry was appended.
    pub(crate) has_just_appended: bool,
    pub(crate) backpressure: Backpressure,
    /// A signal has requested a shutdown.
    pub(crate) scheduled_shutdown: Option<ShutdownOptions>,
    pub(crate) rights: Rights,
    pub(crate) stats: Stats,
    pub(crate) identity: Identity,
    pub(crate) quota: Quota,
    /// The VM for scripts; `None` while a script runs.
    pub(crate) vm: Option<Box<Vm>>,
    /// The VM for functions; `None` without libraries, and while a function runs.
    pub(crate) functions: Option<Box<Functions>>,
    /// The numbers of libraries and functions after the last change of the libraries.
    pub(crate) function_counts: FunctionCounts,
    pub(crate) pending_messages: PendingMessages,
    /// A reused buffer for the channel names of keyspace events.
    pub(crate) event_channel: Vec<u8>,
    /// Messages to the running client that it gets before its reply.
    pub(crate) own_messages: Vec<u8>,
    /// Keys that the running client caches and has changed itself; `None` stands for all keys.
    pub(crate) own_invalidations: Vec<Option<Box<[u8]>>>,
    /// The ticket of the pending messages to clients in BCAST mode.
    pub(crate) broadcast_ticket: Position,
    /// How many times in a row the tracking table was larger than `tracking-table-max-keys`.
    pub(crate) evictions_in_a_row: usize,
    /// Messages to the running client that it gets after its reply, such as lines of MONITOR.
    pub(crate) own_messages_after_reply: Vec<u8>,
    /// The client whose request runs; 0 if none runs.
    pub(crate) running: ClientId,
    /// Set while the engine serves blocked clients.
    pub(crate) served: Option<Served>,
    /// The bytes of large replies to blocked clients since such replies last made the engine evict clients.
    pub(crate) unmeasured_reply_bytes: usize,
    /// Sessions that must be flushed once the engine is unlocked: they got a message or were woken.
    pub(crate) ready: Vec<Arc<Session>>,
    /// The earliest time that [`Local::request_timer`] got since the timer was last set.
    pub(crate) next_wakeup: Option<Millis>,
    /// DEBUG SET-ACTIVE-EXPIRE.
    pub(crate) active_expire: bool,
    /// The last attempt to delete all expired keys has run out of time.
    pub(crate) is_expiry_unfinished: bool,
    /// DEBUG PAUSE-CRON.
    pub(crate) tick_paused: bool,
    /// DEBUG SET-DISABLE-DENY-SCRIPTS: scripts can call commands with the flag `noscript`.
    pub(crate) scripts_call_all: bool,
    pub(crate) busy_handler: Arc<BusyHandler>,
    pub(crate) atomics: Arc<SharedAtomics>,
}

impl Local {
    pub(crate) fn new(
        config: Config,
        clock: &Clock,
        sessions: Arc<Registry>,
        env: Arc<dyn Environment>,
        families: &[Family],
    ) -> Result<Self, String> {
        let commands = Commands::renamed(Family::commands(families), config.renames())?;
        let rights = Rights::from_config(commands, &config)?;
        let (mut random, atomics) = (SmallRng::from_os_rng(), Arc::<SharedAtomics>::default());
        Ok(Self {
            saves: Saves::new(clock),
            compactions: Compactions::default(),
            newest_entry: NewestEntry::default(),
            log_start: None,
            log_opener: Arc::default(),
            log_is_deleted: false,
            lease_extension: None,
            directory_locks: DirectoryLocks::default(),
            directory_guard: DirectoryGuard::default(),
            on_progress: None,
            journals_changed: 0,
            appended: false,
            has_just_appended: false,
            backpressure: Backpressure::default(),
            started: clock.now(),
            env: Arc::clone(&env),
            commands,
            sessions,
            identity: Identity::random(&mut random),
            random,
            pubsub: PubSub::default(),
            watchers: Watchers::default(),
            tracking: Tracking::default(),
            own_invalidations: Vec::new(),
            broadcast_ticket: Position::default(),
            evictions_in_a_row: 0,
            blocked_clients: BlockedClients::default(),
            observers: Observers::new(families),
            pause: Pause::default(),
            handovers: Handovers::default(),
            snapshot: None,
            scheduled_shutdown: None,
            stats: Stats::new(commands.count()),
            vm: Some(Box::new(Vm::new(script_limits(&config)))),
            functions: None,
            function_counts: FunctionCounts::default(),
            quota: Quota::at_start(),
            pending_messages: PendingMessages::default(),
            event_channel: Vec::new(),
            own_messages: Vec::new(),
            own_messages_after_reply: Vec::new(),
            running: 0,
            served: None,
            unmeasured_reply_bytes: 0,
            ready: Vec::new(),
            next_wakeup: None,
            active_expire: true,
            is_expiry_unfinished: false,
            tick_paused: false,
            scripts_call_all: false,
            busy_handler: Arc::new(BusyHandler::new(commands, env, &atomics, &rights.users, &config)),
            node_settings: NodeSettings::new(config.clone(), Arc::clone(&rights.users)),
            rights,
            atomics,
            config,
        })
    }

    /// Memory usage of scripts and functions, for INFO and MEMORY.
    pub(crate) fn scripting(&self) -> ScriptMemory {
        let counts = self.function_counts();
        let functions = ScriptMemory {
            functions: counts.functions,
            functions_bytes: counts.bytes as u64,
            functions_vm_bytes: counts.vm_bytes as u64,
            libraries: counts.libraries,
            ..ScriptMemory::default()
        };
        // While a script runs, its VM cannot be measured.
        let Some(vm) = &self.vm else { return functions };
        let memory = vm.memory();
        ScriptMemory {
            vm_bytes: memory.vm_bytes as u64,
            cached_scripts: memory.cached_scripts,
            cached_bytes: memory.scripts_bytes as u64,
            ..functions
        }
    }

    /// Whether the recorder must report changed keys: for watched keys, client-side caching, blocked clients, or queues
    /// that they have left and that end when their lock is free.
    pub(crate) fn has_listeners(&self) -> bool {
        !self.watchers.is_empty()
            || self.blocked_clients.queue_count > 0
            || !self.blocked_clients.locks.is_empty()
            || !self.tracking.is_empty()
            || self.pubsub.has_lock_channels()
    }

    /// The keys that clients watch or wait for, with their databases. For Redisson's clients, only keys in `state`.
    pub(crate) fn listened_keys(&self, state: &State) -> Vec<(usize, Box<[u8]>)> {
        let queues = self.blocked_clients.by_key.iter().enumerate();
        let awaited = queues.flat_map(|(db, queues)| queues.keys().map(move |key| (db, key.clone())));
        let mut keys: Vec<_> =
            self.watchers.keys().cloned().chain(awaited).chain(self.blocked_clients.locks.locks()).collect();
        let dbs: Vec<_> = (0..state.databases()).filter(|db| !state.db(*db).is_empty()).collect();
        let names = self.pubsub.lock_channels().flat_map(lock::keys_of_channel);
        let places = names.flat_map(|key| dbs.iter().map(move |db| (*db, key)));
        let locks: BTreeSet<_> = places.filter(|(db, key)| state.value(*db, key).is_some()).collect();
        keys.extend(locks.into_iter().map(|(db, key)| (db, key.into())));
        keys
    }

    /// The output buffer limit of a session.
    pub(crate) fn buffer_limit(&self, session: &Session) -> OutputLimit {
        session.output_limit(&self.config.client_output_buffer_limit)
    }

    /// Sends a message to the subscribers of a channel and of matching patterns. Returns the number of messages.
    pub(crate) fn publish(&mut self, channel: &[u8], message: &[u8]) -> usize {
        let mut texts = EncodedMessage::default();
        let mut pattern_texts = EncodedMessage::default();
        let mut last_pattern: Option<&[u8]> = None;
        let mut count = 0;
        self.pending_messages.drop_excess(&self.config.client_output_buffer_limit);
        for Delivery { to, pattern } in self.pubsub.deliveries(channel) {
            let texts = match pattern {
                None => &mut texts,
                Some(_) => {
                    if pattern != last_pattern {
                        // All subscribers of the channel itself come first, so `texts` is not used again.
                        self.pending_messages.drop_excess(&self.config.client_output_buffer_limit);
                        pattern_texts = EncodedMessage::default();
                        last_pattern = pattern;
                    }
                    &mut pattern_texts
                }
            };
            let words: &[&[u8]] = match &pattern {
                None => &[b"message", channel, message],
                Some(pattern) => &[b"pmessage", pattern, channel, message],
            };
            count += usize::from(self.pending_messages.send(to, texts, words));
        }
        count
    }

    /// Sends a message only to the subscribers of this channel or shard channel. Returns their number.
    pub(crate) fn publish_without_patterns(&mut self, kind: Kind, channel: &[u8], message: &[u8]) -> usize {
        let mut texts = EncodedMessage::default();
        self.pending_messages.drop_excess(&self.config.client_output_buffer_limit);
        let words: &[&[u8]] = &[if kind == Kind::Shard { b"smessage" } else { b"message" }, channel, message];
        self.pubsub.receivers(kind, channel).filter(|to| self.pending_messages.send(to, &mut texts, words)).count()
    }

    /// Ends the wait of a client, without a reply; `None` if it does not wait.
    pub(super) fn remove_blocked_client(&mut self, id: ClientId, now: Millis) -> Option<BlockedClient> {
        let blocked = self.blocked_clients.remove(id, now)?;
        // The owner keeps its place in the queue of a lock, until a timer ends it.
        self.request_timers([self.blocked_clients.locks.next_timer()]);
        Some(blocked)
    }

    /// The buffer for messages to a client that gets a reply at the end of the command: because its request runs, or
    /// because it was blocked and is being served. `None` for all others: their messages go into their outbox.
    pub(crate) fn own_message_buffer(&mut self, id: ClientId, after_reply: bool) -> Option<&mut Vec<u8>> {
        if id == self.running {
            let after_reply = after_reply || self.served.is_some();
            return Some(if after_reply { &mut self.own_messages_after_reply } else { &mut self.own_messages });
        }
        let served = self.served.as_mut().filter(|served| served.id == id)?;
        Some(if after_reply { &mut served.after_reply } else { &mut served.before_reply })
    }

    /// The client that makes the present changes: the blocked client that is being served, or the one whose request
    /// runs.
    pub(crate) fn acting_client(&self) -> ClientId {
        self.served.as_ref().map(|served| served.id).filter(|id| *id != 0).unwrap_or(self.running)
    }

    /// Requests a call of [`Engine::run_timers`](super::Engine::run_timers) at `at` or earlier.
    pub(crate) fn request_timer(&mut self, at: Millis) {
        self.next_wakeup = Some(self.next_wakeup.map_or(at, |next_wakeup| next_wakeup.min(at)));
    }

    /// [`Local::request_timer`] for each of these times.
    pub(crate) fn request_timers<const N: usize>(&mut self, times: [Option<Millis>; N]) {
        times.into_iter().flatten().for_each(|at| self.request_timer(at));
    }
}

/// The limits of a script VM with these settings.
pub(crate) fn script_limits(config: &Config) -> script::Limits {
    script::Limits {
        memory_bytes: script_memory_limit(config),
        deprecated_api: config.lua_enable_deprecated_api,
        ..script::Limits::default()
    }
}

/// The memory limit of a script VM; `usize::MAX` for none.
pub(crate) fn script_memory_limit(config: &Config) -> usize {
    match config.lua_memory_limit_bytes {
        0 => usize::MAX,
        bytes => bytes as usize,
    }
}

/// The limits for compact encodings with these settings.
pub(crate) fn encoding_limits(config: &Config) -> EncodingLimits {
    EncodingLimits {
        hash_max_listpack_entries: config.hash_max_listpack_entries as usize,
        hash_max_listpack_value: config.hash_max_listpack_value as usize,
        set_max_intset_entries: config.set_max_intset_entries as usize,
        zset_max_listpack_entries: config.zset_max_listpack_entries as usize,
        zset_max_listpack_value: config.zset_max_listpack_value as usize,
        list_max_listpack_size: config.list_max_listpack_size as _,
    }
}
