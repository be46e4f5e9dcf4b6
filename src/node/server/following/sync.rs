//! The replication protocol of Redis, as a replica speaks it on one connection.
//!
//! PSYNC names the position in State. The source continues from there if its backlog still has it. Otherwise it begins
//! a *full sync*: it sends an RDB image of all data, and then the stream from the position of that image.
//!
//! Both become batches of about 64 KB that never split a transaction. `REPLCONF ACK` names only committed entries.

use super::clock::SourceClock;
use super::connection::{Connection, IDLE_WAIT, Route};
use super::target::{Acknowledgement, Interruption, Target};
use crate::base::time::Millis;
use crate::database::exchange::{SourceBatch, SourceImageError, StreamDecoder, Unsupported, read_source_image};
use crate::database::keyspace::{Source, SourceProgress, StreamPosition};
use std::convert::Infallible;
use std::io::{self, BufRead, Read};
use std::sync::Arc;
use std::time::Duration;

/// The link repeats its acknowledgement after this time, so that the source keeps the connection.
const ACK_INTERVAL_MS: i64 = 1000;
/// While a batch is not committed, the link asks the engine after this time. A client of the source may wait for it.
const COMMIT_WAIT: Duration = Duration::from_millis(1);
/// The newest version of Valkey whose images this server reads. Valkey chooses the format by it.
const VALKEY_VERSION: &[u8] = b"9.2.0";
/// More than the reply to CLUSTER INFO has.
const CLUSTER_INFO_BYTES_MAX: usize = 64 << 10;

/// Follows the source on one connection, until something interrupts that.
pub(super) fn follow(target: &Target) -> Result<Infallible, Interruption> {
    let plan = target.with_engine(|engine| {
        let (source, config) = (engine.source_of(&target.link)?.clone(), engine.config());
        let (login, tls, link) = (config.source_login(), config.tls.clone(), target.link.clone());
        Some((Route { host: source.host.clone(), port: source.port, login, tls, link }, source, config.main_port()))
    });
    let (route, source, own_port) = plan.ok_or(Interruption::Ended)?;
    let mut connection = Connection::open(&route)?;
    let clock = SourceClock::start(&mut connection, route, Arc::clone(&target.shared.clock))?;
    let mut session = SourceSync { target, connection, clock, last_ack: None };
    session.check_shards()?;
    session.introduce(own_port)?;
    let position = session.synchronize(&source)?;
    session.store(&SourceBatch::of(SourceProgress::At(position.clone())))?;
    tracing::info!("Following the source {source} from offset {}", position.offset);
    session.read_stream(position)
}

struct SourceSync<'a> {
    target: &'a Target,
    connection: Connection,
    clock: SourceClock,
    /// The last acknowledgement, and its time.
    last_ack: Option<(Acknowledgement, Millis)>,
}

impl SourceSync<'_> {
    /// Refuses one shard of several: after the takeover, the locks of the others would be free. A source that refuses
    /// CLUSTER INFO counts as a single server.
    fn check_shards(&mut self) -> Result<(), Interruption> {
        self.connection.send(&[b"CLUSTER", b"INFO"])?;
        let header = self.connection.line()?;
        let Some(length) = header.strip_prefix('$') else { return Ok(()) };
        let Some(length) = length.parse::<usize>().ok().filter(|length| *length <= CLUSTER_INFO_BYTES_MAX) else {
            return Err(Interruption::Failed(format!("the reply to CLUSTER INFO is invalid: {header}")));
        };
        let mut info = vec![0; length + "\r\n".len()];
        self.connection.read_exact(&mut info)?;
        let info = String::from_utf8_lossy(&info);
        let shards = info.lines().find_map(|line| line.strip_prefix("cluster_size:")?.parse::<u32>().ok());
        match shards {
            Some(shards @ 2..) => Err(Interruption::Unusable(format!(
                "the source is one of {shards} shards of a cluster, so it lacks the locks of the others. Move all \
                 slots to one master first"
            ))),
            _ => Ok(()),
        }
    }

    /// Describes this server. A source that lacks an option refuses it, which does no harm.
    fn introduce(&mut self, own_port: u16) -> io::Result<()> {
        self.connection.ask(&[b"REPLCONF", b"listening-port", own_port.to_string().as_bytes()])?;
        self.connection.ask(&[b"REPLCONF", b"capa", b"eof", b"capa", b"psync2"])?;
        self.connection.send(&[b"REPLCONF", b"version", VALKEY_VERSION])?;
        self.connection.line().map(drop)
    }

    /// Returns the position at which the stream begins. State then has all data up to there.
    fn synchronize(&mut self, source: &Source) -> Result<StreamPosition, Interruption> {
        let reply = match source.position() {
            Some(known) => {
                self.connection.ask(&[b"PSYNC", known.id.as_bytes(), (known.offset + 1).to_string().as_bytes()])?
            }
            None => self.connection.ask(&[b"PSYNC", b"?", b"-1"])?,
        };
        let invalid = || Interruption::Failed(format!("the reply to PSYNC is invalid: {reply}"));
        match (&reply.split(' ').collect::<Vec<_>>()[..], source.position()) {
            (["+CONTINUE"], Some(known)) => Ok(known.clone()),
            // The id changes when a replica of Redis becomes the master.
            (["+CONTINUE", id], Some(known)) => Ok(StreamPosition { id: (*id).to_owned(), ..known.clone() }),
            (["+FULLRESYNC", id, offset], _) => {
                let offset = offset.parse::<i64>().ok().and_then(|it| u64::try_from(it).ok()).ok_or_else(invalid)?;
                tracing::info!("Beginning a full sync from the source {source}");
                if source.position().is_some() {
                    self.target.store(&SourceBatch::of(SourceProgress::Outdated), || ())?;
                }
                self.read_image()?;
                Ok(StreamPosition { id: (*id).to_owned(), offset, db: None })
            }
            _ => Err(invalid()),
        }
    }

    /// An image from the disk of the source begins with its length. A diskless one stands between two equal marks.
    fn read_image(&mut self) -> Result<(), Interruption> {
        let unsupported = self.unsupported();
        let header = self.connection.line()?;
        let mark = header.strip_prefix("$EOF:");
        let length =
            if mark.is_some() { Some(u64::MAX) } else { header.strip_prefix('$').and_then(|it| it.parse().ok()) };
        let length = length.ok_or_else(|| Interruption::Failed(format!("the source sends no image: {header}")))?;
        // Not earlier: if the source fails while it prepares the image, the old data may be the only copy.
        self.target.store(&SourceBatch::reset(), || ())?;
        let mut image = (&mut self.connection).take(length);
        let store = |batch| self.target.store(&batch, || ()).is_ok();
        read_source_image(&mut image, self.clock.offset_ms(), unsupported, store).map_err(|error| match error {
            SourceImageError::Interrupted(why) => Interruption::Failed(format!("the full sync failed: {why}")),
            SourceImageError::Unusable(why) => Interruption::Unusable(why),
        })?;
        let mut end = vec![0; mark.map_or(0, str::len)];
        image.read_exact(&mut end)?;
        if mark.map_or(image.limit() == 0, |mark| mark.as_bytes() == end) {
            Ok(())
        } else {
            Err(Interruption::Unusable("the image of the source has unknown data at its end".to_owned()))
        }
    }

    fn read_stream(&mut self, position: StreamPosition) -> Result<Infallible, Interruption> {
        let mut stored_offset = position.offset;
        let mut decoder = StreamDecoder::new(position, self.unsupported());
        loop {
            let is_committed = self.acknowledge()? == Some(stored_offset);
            let input = self.connection.input_within(if is_committed { IDLE_WAIT } else { COMMIT_WAIT })?;
            let (decoded, bytes) = (decoder.decode(input, self.clock.offset_ms()), input.len());
            self.connection.consume(bytes);
            if let Some(batch) = decoder.take_batch() {
                self.store(&batch)?;
                if let SourceProgress::At(position) = batch.progress {
                    stored_offset = position.offset;
                }
            }
            decoded.map_err(Interruption::Unusable)?;
        }
    }

    fn unsupported(&self) -> Unsupported {
        self.target.with_engine(|engine| engine.unsupported_data())
    }

    fn store(&mut self, batch: &SourceBatch) -> Result<(), Interruption> {
        // The batch is stored even if the connection fails meanwhile. The next read notices the failure.
        self.target.store(batch, || drop(self.acknowledge()))
    }

    /// Sends the committed offset if it is new, or if the last acknowledgement is old. Returns that offset.
    fn acknowledge(&mut self) -> Result<Option<u64>, Interruption> {
        let Some(ack) = self.target.acknowledgement()? else { return Ok(None) };
        let now = self.target.shared.clock.now();
        if self.last_ack.is_none_or(|(last, at)| last != ack || now.since(at).abs() >= ACK_INTERVAL_MS) {
            self.last_ack = Some((ack, now));
            let offset = ack.offset.to_string();
            let mut request: Vec<&[u8]> = vec![b"REPLCONF", b"ACK", offset.as_bytes()];
            if ack.is_on_disk {
                // WAITAOF counts a replica by this offset. Redis before 7.2 ignores it.
                request.extend([b"FACK", offset.as_bytes()]);
            }
            self.connection.send(&request)?;
        }
        Ok(Some(ack.offset))
    }
}
