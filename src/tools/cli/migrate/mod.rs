//! `holdfast migrate`: moves an application from a single Redis, the *source*, to holdfast while it runs.
//!
//! All clients pass through one `proxy`. For the switch it holds their requests, copies the keys with ordinary
//! commands, writes a marker to holdfast, and continues each connection there through an embedded agent. The server
//! takes no part in this protocol. **Each reply of Redis precedes the copy, and each request to holdfast follows the
//! marker**, so no moment has two servers. A proxy that starts cancels a running attempt and reads the marker before it
//! relays, so no crash leads a client back to Redis.
//!
//! - **The proxy:** `process` has its options, ports and signals, and `steering` decides which server the clients use.
//!   `failover` follows the primary of Redis.
//! - **Relaying:** each client has a `relay`, which follows its `session` and notes its `traffic`, with `samples` of
//!   the requests. The `gate` tells all relays how far the switch has come. `servers` opens each `wire`.
//! - **The command:** `switch` and the proxy meet in the `record`, a hash on holdfast that also has the marker.
//! - **An attempt to switch:** `attempt` runs the `check`, and then the `pause`. `watch` looks for clients that bypass
//!   the proxy. `leases` adds the pause to each TTL, which it cannot do for `deadlines` in values. `scan` finds the
//!   `selection` of keys and keeps a `tally`, and `copy` moves them. `error` has each reason for a refusal.

mod attempt;
mod check;
mod copy;
mod deadlines;
mod error;
mod failover;
mod gate;
mod leases;
mod pause;
mod process;
mod proxy;
mod record;
mod relay;
mod samples;
mod scan;
mod selection;
mod servers;
mod session;
mod steering;
mod switch;
mod tally;
mod traffic;
mod watch;
mod wire;

use super::arguments::Servers;
use super::outcome::Outcome;
use clap::Args;
use tokio::task::LocalSet;

pub(super) const HELP: &str = "\
Start one proxy, deploy the application with its address, and then switch. --url names holdfast, with the login of an
administrator.

Exit codes:
  0   success
  1   the switch was refused or cancelled, and the clients continue on Redis
  64  invalid arguments
  69  holdfast or the proxy is not reachable, or the proxy cannot listen
  77  wrong password, or permission denied

Example:
  holdfast migrate proxy --listen 0.0.0.0:6379 --from rediss://old-redis --url rediss://a,b,c
  holdfast migrate switch --url rediss://a,b,c --dry-run
  holdfast migrate switch --url rediss://a,b,c";

#[derive(Debug, Args)]
pub(super) struct MigrateArguments {
    #[command(subcommand)]
    action: Action,
    #[command(flatten)]
    servers: Servers,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Relay clients to Redis until the switch, and to holdfast after it
    Proxy(Box<process::ProxyArguments>),
    /// Pause the clients of the proxy, copy the keys, and continue their connections on holdfast
    Switch(switch::SwitchArguments),
    /// Remove the registration of a proxy that has crashed. Make sure first that its process has ended
    Forget {
        /// The name of the proxy, as `holdfast migrate switch` shows it
        name: String,
    },
}

pub(super) async fn run(MigrateArguments { action, servers }: MigrateArguments) -> Result<Outcome, Outcome> {
    match action {
        Action::Proxy(arguments) => LocalSet::new().run_until(process::run(*arguments, servers)).await,
        Action::Switch(arguments) => switch::run(arguments, &servers).await,
        Action::Forget { name } => switch::forget(&name, &servers).await,
    }
}
