//! The version of Redis that INFO reports to a client.
//!
//! Below 8.4, StackExchange.Redis releases and renews a lock with WATCH and MULTI. That fails in a crash of the leader,
//! and blocks its only connection for one commit each time. From 8.4 it sends DELEX and SET .. IFEQ, and nothing else
//! changes (2.10 to 3.1). It sends HELLO before its name and INFO after it, and uses the version that comes last.

use crate::REDIS_VERSION;
use crate::execution::engine::Engine;
use crate::execution::session::Client;

const VERSION_WITH_DELEX: &str = "8.4.0";

pub(super) fn version_for(engine: &Engine, client: &Client) -> &'static str {
    // Frameworks append their own names.
    let is_stack_exchange = client.session.info.lock().lib_name.starts_with(b"SE.Redis");
    let may_run = |name: &[u8]| engine.commands().find(name).is_some_and(|row| engine.is_allowed(client, row, &[name]));
    if is_stack_exchange && may_run(b"delex") && may_run(b"set") { VERSION_WITH_DELEX } else { REDIS_VERSION }
}

#[cfg(test)]
mod tests {
    use crate::testing::transcript::{Stage, split};

    fn version_after(options: &[&str], requests: &[&str]) -> String {
        let mut stage = Stage::with_options(options);
        for request in requests {
            stage.play(&format!("A: {request}\nA= +OK"));
        }
        stage.send("A", split("INFO server"));
        let reply = stage.next_reply("A").expect("a reply");
        reply.split_once("redis_version:").expect("a version").1[..5].to_owned()
    }

    #[test]
    fn only_stack_exchange_redis_gets_a_later_version() {
        for (name, version) in [("SE.Redis", "8.4.0"), ("SE.Redis-aspnet-DC", "8.4.0"), ("redis-py", "7.4.0")] {
            assert_eq!(version_after(&[], &[&format!("CLIENT SETINFO lib-name {name}")]), version, "{name}");
        }
    }

    #[test]
    fn scripts_see_the_version_of_info() {
        assert_eq!(version_after(&[], &[]), "7.4.0");
        Stage::new().play("A: EVAL 'return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}' 0\nA= [\"7.4.0\", :459776]");
    }

    #[test]
    fn later_version_needs_the_commands_that_it_announces() {
        let name = "CLIENT SETINFO lib-name SE.Redis";
        for (rules, version) in [("-@dangerous +info", "8.4.0"), ("-delex", "7.4.0"), ("-set", "7.4.0")] {
            let user = format!("ACL SETUSER app on >pw ~lock:* +@all {rules}");
            assert_eq!(version_after(&[], &[&user, "AUTH app pw", name]), version, "{rules}");
        }
        assert_eq!(version_after(&["--rename-command DELEX other"], &[name]), "7.4.0");
    }
}
