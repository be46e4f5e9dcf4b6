//! COMMAND GETKEYS and GETKEYSANDFLAGS.

use super::info;
use crate::database::command::{Access, CommandError, Flags, keys_with_access};
use crate::execution::engine::{Flow, ServerContext, ServerResult};
use crate::protocol::reply::Sink;

impl ServerContext<'_> {
    pub(super) fn reply_keys(&mut self, with_flags: bool, out: &mut dyn Sink) -> ServerResult {
        let argv = &self.args[2..];
        let invalid = CommandError::Text("ERR Invalid command specified");
        let row = self.engine.commands().resolve(argv).ok_or(invalid)?;
        if !row.spec.keys.iter().any(|keys| !keys.access.contains(Access::NOT_KEY)) {
            return Err(CommandError::Text("ERR The command has no key arguments"));
        }
        if !row.spec.accepts(argv.len()) {
            return Err(CommandError::Text("ERR Invalid number of arguments specified for command"));
        }
        let keys = keys_with_access(row.spec, argv);
        if keys.is_empty() && !row.is(Flags::NO_MANDATORY_KEYS) {
            return Err(CommandError::Text("ERR Invalid arguments specified for command"));
        }
        out.array(keys.len());
        for (at, access) in keys {
            if with_flags {
                out.array(2);
                out.bulk(argv[at]);
                info::reply_access(access - Access::VARIABLE_FLAGS - Access::INCOMPLETE, out);
            } else {
                out.bulk(argv[at]);
            }
        }
        Ok(Flow::Next)
    }
}
