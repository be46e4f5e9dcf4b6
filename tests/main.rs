//! Integration tests over real sockets. Each test starts its own server on a free port.

mod adversary;
mod backup;
mod caching;
mod cases;
mod certificates;
mod cluster;
mod config_files;
mod data_limit;
mod directory;
mod discovery;
mod durability;
mod example_lock;
mod exchange;
mod export;
mod forwarding;
mod full_disk;
mod harness;
mod http;
mod lock_warnings;
mod locks;
mod log;
mod members;
mod memory;
mod migration;
mod node_failures;
mod planned_changes;
mod process;
mod recipes;
mod reference;
mod saving;
mod shell;
#[path = "../src/transcript/text.rs"]
mod text;
mod tls;
mod upgrade;
mod wire;
