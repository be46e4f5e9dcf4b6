//! XREAD and XREADGROUP. `database/command/stream/read.rs` reads the streams; this file blocks the client if they have
//! nothing.

use super::blocking::{owned_keys, timeout_ms};
use super::{Context, Flow, ServerCommand, ServerContext, ServerResult};
use crate::database::command::spec::{Begin, Find};
use crate::database::command::stream::read::{self, Read};
use crate::database::command::stream::spec;
use crate::database::command::{Access, CommandResult, Flags, KeySpec, Spec};
use crate::execution::engine::Engine;
use crate::execution::engine::quota::Request;
use crate::execution::engine::waiters::{ANY_STATE, Attempt, Wait};
use crate::protocol::reply::{Reply, Sink};
use crate::protocol::request::Argv;

pub(crate) const COMMANDS: &[ServerCommand] = &[XREAD, XREADGROUP];

const FLAGS: Flags = Flags::BLOCKING.union(Flags::MOVABLEKEYS);

/// The first half of the words after STREAMS, which is at `from` or later.
const fn keys(from: i32) -> [KeySpec; 1] {
    let find = Find::Range { last: -1, step: 1, limit: 2 };
    [KeySpec { access: Access::RO.union(Access::ACCESS), begin: Begin::Keyword("STREAMS", from), find }]
}

const XREAD: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &keys(1),
        summary: "Returns the entries after an id from each stream, or waits for one.",
        syntax: "[COUNT count] [BLOCK milliseconds] streams=<STREAMS <key [key ...] id [id ...]>>",
        history: &[("7.4.0", "Accepts the id `+`, for the last entry.")],
        ..spec("xread", -4, FLAGS.union(Flags::READONLY))
    },
    |cx, out| read_or_wait(cx, false, out),
);

const XREADGROUP: ServerCommand = ServerCommand::engine(
    Spec {
        keys: &keys(4),
        summary: "Delivers new or pending entries to a consumer of a group, or waits for a new one.",
        syntax: "GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] \
                 streams=<STREAMS <key [key ...] id [id ...]>>",
        cost: Some(|_| read::COST),
        ..spec("xreadgroup", -7, FLAGS.union(Flags::WRITE))
    },
    |cx, out| read_or_wait(cx, true, out),
);

fn read_or_wait(cx: &mut ServerContext<'_>, has_group: bool, out: &mut dyn Sink) -> ServerResult {
    let (argv, db, context) = (cx.args, cx.client.db, cx.context);
    let mut read = Read::parse(argv, has_group, |timeout| timeout_ms(timeout).map(drop))?;
    read.creates_idle_consumer = has_group;
    if has_group && cx.engine.dataset.recorder.is_recording() {
        let effect_bytes = read.effect_bytes(&cx.engine.dataset.db_handle(db));
        cx.engine.check_new_data(effect_bytes)?;
        // A poll does not fail only because its consumer does not fit. A later one creates it.
        let with_consumer = effect_bytes.saturating_add(read.consumer_effect_bytes());
        read.creates_idle_consumer = cx.engine.check_new_data(with_consumer).is_ok();
    }
    let mut data = cx.engine.data_context(db, argv, true);
    if read.serve(&mut data, out)? {
        return Ok(Flow::Next);
    }
    let Some(timeout) = read.timeout.filter(|_| context == Context::Direct) else {
        out.nil_array();
        return Ok(Flow::Next);
    };
    let ids = read.fixed_ids(&data.keys);
    let request: Vec<_> = argv[..argv.len() - ids.len()].iter().copied().chain(ids.iter().map(Vec::as_slice)).collect();
    // A consumer also learns that its stream is gone.
    let (attempt, wanted_type): (Attempt, _) = if has_group {
        (|cx, key, out| Read::parse(cx.args, true, |_| Ok(()))?.serve_waiting(cx, key, out), ANY_STATE)
    } else {
        (|cx, key, out| Read::parse(cx.args, false, |_| Ok(()))?.serve_waiting(cx, key, out), "stream")
    };
    let (keys, ttl_ms) = (owned_keys(read.keys), timeout_ms(timeout)?);
    let wait = Wait { keys, attempt: Some(attempt), wanted_type, ttl_ms, on_timeout: Reply::NilArray };
    ServerContext { engine: cx.engine, client: cx.client, args: &request, context }.wait(wait);
    Ok(Flow::Blocked)
}

impl Engine {
    /// If the blocked request is XREADGROUP, checks that the journal can take what it would deliver from `key` now.
    pub(in crate::execution::engine) fn check_deliveries(
        &mut self,
        db: usize,
        argv: Argv<'_>,
        key: &[u8],
    ) -> CommandResult {
        let Some(row) = self.lookup(argv).ok().filter(|row| row.spec.name == XREADGROUP.spec.name) else {
            return Ok(());
        };
        if !self.dataset.recorder.is_recording() {
            return Ok(());
        }
        let bytes = Read::parse(argv, true, |_| Ok(()))?.waiting_effect_bytes(&self.dataset.db_handle(db), key);
        if bytes == 0 { Ok(()) } else { self.check_served_write(Request::of_client(db, row, argv), bytes) }
    }
}
