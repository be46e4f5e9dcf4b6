//! [`Local`]: the parts of the engine that belong to this process. The journal does not contain them.

pub(super) mod config_check;
mod disk;
pub(super) mod environment;
mod inspection;
pub(super) mod settings;
pub(super) mod shared_atomics;
pub(super) mod stats;

use super::agent::Links;
use super::busy::handler::BusyHandler;
use super::clients::Clients;
use super::commands::Commands;
use super::commands::observer::{Family, Observers};
use super::commands::shutdown::ScheduledShutdown;
use super::following::Following;
use super::leadership::cluster_settings::NodeSettings;
use super::leadership::planned_failover::Handovers;
use super::local::environment::Environment;
use super::local::settings::Settings;
use super::local::shared_atomics::SharedAtomics;
use super::local::stats::Stats;
use super::lock::{DeadWaiterSearch, Sweep};
use super::persistence::Persistence;
use super::quota::Quota;
use super::quota::defragmentation::Defragmentation;
use super::request::pause::Pause;
use super::request::permissions::Permissions;
use super::scripts::Scripts;
use super::timers::state::Timer;
use super::view::View;
use super::waiters::Waiters;
use crate::base::time::{Clock, Millis};
use crate::config::Config;
use crate::database::dataset::Dataset;
use crate::database::keyspace::State;
use crate::execution::planned_failover::drain::Drains;
use crate::execution::session::Registry;
use crate::execution::status::DiskWatch;
use crate::lock;
use crate::lock::libraries::sleepers::Sleepers;
use rand::RngExt;
use rand::rngs::SmallRng;
use std::collections::BTreeSet;
use std::sync::Arc;

/// This run of the server. The ids have 40 random hexadecimal digits, as in Redis.
pub(crate) struct Identity {
    /// Changes with each start of the server.
    pub(crate) run_id: String,
    /// Changes also when the journal has lost entries: equal replication offsets then belong to different entries.
    pub(crate) replid: String,
    pub(crate) started: Millis,
}

impl Identity {
    fn random(random: &mut SmallRng, started: Millis) -> Self {
        Self { run_id: random_hex_id(random), replid: random_hex_id(random), started }
    }
}

/// 40 random hexadecimal digits.
pub(crate) fn random_hex_id(random: &mut SmallRng) -> String {
    (0..20).map(|_| format!("{:02x}", random.random::<u8>())).collect()
}

/// What DEBUG can change for tests.
pub(crate) struct DebugSwitches {
    /// DEBUG SET-ACTIVE-EXPIRE.
    pub(crate) active_expire: bool,
    /// DEBUG PAUSE-CRON.
    pub(crate) tick_paused: bool,
    /// DEBUG SET-DISABLE-DENY-SCRIPTS: scripts can call commands with the flag `noscript`.
    pub(crate) scripts_call_all: bool,
}

/// The state of this process. Each part keeps its own invariants.
pub(super) struct Local {
    pub(super) config: Settings,
    pub(super) commands: &'static Commands,
    pub(super) env: Arc<dyn Environment>,
    pub(super) random: SmallRng,
    pub(super) identity: Identity,

    pub(super) clients: Clients,
    pub(super) links: Links,
    pub(super) waiters: Waiters,
    pub(super) dead_waiters: DeadWaiterSearch,
    pub(super) sleepers: Sleepers,
    pub(super) view: View,
    pub(super) sweep: Sweep,
    /// The number of the newest [identity of a hold](crate::lock::leases::identity). It outlasts State, so that none is
    /// used twice.
    pub(super) last_hold_identity: u64,
    pub(super) scripts: Scripts,
    pub(super) persistence: Persistence,
    pub(super) quota: Quota,
    pub(super) defragmentation: Defragmentation,
    pub(super) permissions: Permissions,
    pub(super) pause: Pause,
    pub(super) following: Following,
    /// Whether this server has a source or needs replicas, so that a request tests only one flag for both.
    pub(super) restricts_writes: bool,
    /// The state of those server commands that the engine notifies of events.
    pub(super) observers: Observers,
    pub(super) stats: Stats,
    pub(super) timer: Timer,
    pub(super) debug: DebugSwitches,

    pub(super) node_settings: NodeSettings,
    pub(super) handovers: Handovers,
    pub(super) drains: Drains,
    /// A signal or SHUTDOWN has requested a shutdown.
    pub(super) scheduled_shutdown: Option<ScheduledShutdown>,
    /// `None` unless this is a single server with a journal.
    pub(super) disk: Option<DiskWatch>,

    /// Other threads use these two without the engine's lock.
    pub(super) busy_handler: Arc<BusyHandler>,
    pub(super) atomics: Arc<SharedAtomics>,
}

impl Local {
    pub(super) fn new(
        config: Config,
        clock: &Clock,
        sessions: Arc<Registry>,
        env: Arc<dyn Environment>,
        families: &[Family],
    ) -> Result<Self, String> {
        let commands = Commands::renamed(Family::commands(families), config.renames())?;
        let permissions = Permissions::from_config(commands, &config)?;
        let (mut random, atomics) = (rand::make_rng::<SmallRng>(), Arc::<SharedAtomics>::default());
        let mut local = Self {
            commands,
            identity: Identity::random(&mut random, clock.now()),
            links: Links::new(random.random()),
            random,
            clients: Clients::new(sessions, Arc::clone(&atomics)),
            waiters: Waiters::default(),
            dead_waiters: DeadWaiterSearch::default(),
            sleepers: Sleepers::default(),
            view: View::default(),
            sweep: Sweep::default(),
            last_hold_identity: 0,
            persistence: Persistence::new(clock),
            pause: Pause::default(),
            following: Following::default(),
            restricts_writes: false,
            observers: Observers::new(families),
            stats: Stats::new(commands.count()),
            scripts: Scripts::new(&config),
            quota: Quota::default(),
            defragmentation: Defragmentation::default(),
            timer: Timer::default(),
            debug: DebugSwitches { active_expire: true, tick_paused: false, scripts_call_all: false },
            node_settings: NodeSettings::new(config.clone(), Arc::clone(&permissions.users)),
            handovers: Handovers::default(),
            drains: Drains::default(),
            scheduled_shutdown: None,
            disk: None,
            busy_handler: Arc::new(BusyHandler::new(commands, Arc::clone(&env), &atomics, &permissions.users, &config)),
            env,
            permissions,
            atomics,
            config: Settings::new(config),
        };
        local.set_users(Arc::clone(&local.permissions.users));
        Ok(local)
    }

    /// Must be called when the settings or the source have changed.
    pub(super) fn update_write_restrictions(&mut self, dataset: &mut Dataset) {
        dataset.recorder.settings.has_source = dataset.state.has_source();
        self.restricts_writes = dataset.state.has_source() || self.config.requires_replicas();
    }

    /// Whether the recorder must report changed keys.
    #[inline]
    pub(super) fn has_listeners(&self) -> bool {
        self.clients.listen_to_keys() || self.waiters.listen_to_keys()
    }

    /// The keys that clients watch or wait for, with their databases. For Redisson's clients, only keys in `state`.
    pub(super) fn listened_keys(&self, state: &State) -> Vec<(usize, Box<[u8]>)> {
        let mut keys: Vec<_> = self.clients.watched_keys().cloned().chain(self.waiters.keys()).collect();
        let dbs: Vec<_> = (0..state.databases()).filter(|db| !state.db(*db).is_empty()).collect();
        let names = self.clients.pubsub().lock_channels().flat_map(lock::keys_of_channel);
        let places = names.flat_map(|key| dbs.iter().map(move |db| (*db, key)));
        let locks: BTreeSet<_> = places.filter(|(db, key)| state.value(*db, key).is_some()).collect();
        keys.extend(locks.into_iter().map(|(db, key)| (db, key.into())));
        keys
    }
}
