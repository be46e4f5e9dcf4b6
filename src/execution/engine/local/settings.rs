//! [`Settings`]: the settings of a running engine. Its parts keep copies of some, so a change must reach them all.

use super::Local;
use crate::base::event::EventClasses;
use crate::base::time::Millis;
use crate::config::Config;
use crate::data_types::value::EncodingLimits;
use crate::data_types::value::stream::BlockLimits;
use crate::database::dataset::Dataset;
use crate::execution::engine::lock::SCAN_PAUSE_MS;
use crate::lock::LockNames;
use crate::lock::leases::watchdog::Rules;
use std::ops::Deref;

/// A [`Config`] that only [`Local::set_config`] can change.
pub(crate) struct Settings(Config);

impl Settings {
    pub(in crate::execution::engine) fn new(config: Config) -> Self {
        Self(config)
    }
}

impl Deref for Settings {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.0
    }
}

impl Local {
    pub(in crate::execution::engine) fn set_config(&mut self, config: Config, dataset: &mut Dataset) {
        self.config = Settings(config);
        self.copy_settings(dataset);
        // There may be work now, such as the sweep for the keys that match a new pattern of `lock-names`.
        self.timer.request(dataset.now);
    }

    /// Updates all copies of settings.
    pub(in crate::execution::engine) fn copy_settings(&mut self, dataset: &mut Dataset) {
        let config = &*self.config;
        dataset.recorder.settings.events = published_events(config);
        let names = LockNames::new(&config.lock_names).excluding(&config.lock_names_exclude);
        if *dataset.recorder.locks.names() != names {
            dataset.recorder.locks.known_mut().names = names;
            self.sweep.restart();
        }
        // `lock-log-slower-than` may be lower now.
        self.view.next_slow_scan = self.view.next_slow_scan.min(Millis(dataset.now.0 + SCAN_PAUSE_MS));
        dataset.recorder.observed_mut().settings_changed(&config.lock_names, config.lock_log_slower_than_ms);
        dataset.recorder.settings.shares_tokens = config.lock_shared_tokens;
        dataset.recorder.settings.ends_forgotten_holds = config.lock_end_forgotten;
        dataset.recorder.settings.max_holds = Rules::new(&config.lock_max_hold);
        dataset.recorder.settings.sparse_hyperloglog_bytes_max = config.hll_sparse_max_bytes;
        dataset.recorder.settings.stream_blocks = block_limits(config);
        dataset.set_session_timeout(config.lock_session_timeout_ms);
        dataset.set_watchdog(Rules::new(&config.lock_watchdog));
        dataset.limits = encoding_limits(config);
        self.scripts.apply_config(config);
        self.atomics.set(config);
        self.clients.set_output_limits(config.client_output_buffer_limit);
        if self.atomics.limits_clients() {
            self.clients.account();
        }
        self.observers.iter_mut().for_each(|observer| observer.config_changed(config));
        self.stats.tracks_latency = config.latency_tracking;
        self.update_write_restrictions(dataset);
    }
}

fn block_limits(config: &Config) -> BlockLimits {
    BlockLimits { entries: config.stream_node_max_entries, bytes: config.stream_node_max_bytes }
}

/// The event classes that the server publishes; empty if keyspace and keyevent channels are both off.
fn published_events(config: &Config) -> EventClasses {
    let classes = config.notify_keyspace_events;
    let channels = EventClasses::KEYSPACE | EventClasses::KEYEVENT;
    if classes.intersects(channels) { classes - channels } else { EventClasses::empty() }
}

/// The limits for compact encodings with these settings.
pub(in crate::execution::engine) fn encoding_limits(config: &Config) -> EncodingLimits {
    EncodingLimits {
        hash_max_listpack_entries: config.hash_max_listpack_entries as usize,
        hash_max_listpack_value: config.hash_max_listpack_value as usize,
        set_max_intset_entries: config.set_max_intset_entries as usize,
        zset_max_listpack_entries: config.zset_max_listpack_entries as usize,
        zset_max_listpack_value: config.zset_max_listpack_value as usize,
        list_max_listpack_size: config.list_max_listpack_size as _,
    }
}
