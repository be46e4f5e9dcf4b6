//! Hides secrets in the requests that the slow log and MONITOR show.

use crate::config::Config;
use crate::database::command::migrate_options;
use crate::execution::engine::RegisteredCommand;
use crate::protocol::request::Argv;
use smallvec::SmallVec;

const REDACTED: &[u8] = b"(redacted)";

/// The arguments, with secrets replaced by `(redacted)` as in Redis 7.0.15: all arguments of AUTH, user and password of
/// HELLO, values of secret settings, rules of ACL SETUSER, and the credentials of MIGRATE.
pub(super) fn redacted<'a>(row: &RegisteredCommand, argv: Argv<'a>) -> SmallVec<&'a [u8], 8> {
    let mut redacted: SmallVec<&[u8], 8> = argv.into();
    match row.full_name {
        "auth" => redacted[1..].fill(REDACTED),
        "acl|setuser" => redacted[2..].fill(REDACTED),
        "hello" => {
            if let Some(at) = argv.iter().position(|arg| arg.eq_ignore_ascii_case(b"AUTH")) {
                let end = argv.len().min(at + 3);
                redacted[at + 1..end].fill(REDACTED);
            }
        }
        "migrate" => migrate_options(argv).0.into_iter().for_each(|at| redacted[at] = REDACTED),
        "config|set" => {
            for at in (2..argv.len()).step_by(2) {
                if Config::is_sensitive(argv[at])
                    && let Some(value) = redacted.get_mut(at + 1)
                {
                    *value = REDACTED;
                }
            }
        }
        _ => {}
    }
    redacted
}
