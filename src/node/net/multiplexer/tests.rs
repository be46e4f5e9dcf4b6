//! Channels between the two ends of a pair of sockets.

use super::channel::CREDIT_BYTES_MAX;
use super::*;
use io::ErrorKind::{BrokenPipe, ConnectionReset, InvalidData, WouldBlock};
use std::future::poll_fn;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::task::JoinHandle;

struct End {
    multiplexer: Multiplexer,
    accepted: UnboundedReceiver<Channel>,
    task: JoinHandle<io::Result<()>>,
}

fn start(socket: UnixStream) -> End {
    start_with(Peer::node(&socket).expect("a file"), socket)
}

fn start_with(peer: Peer, socket: UnixStream) -> End {
    let (sender, accepted) = unbounded_channel();
    let (multiplexer, task) = Multiplexer::new(peer, socket, move |channel| drop(sender.send(channel)));
    End { multiplexer, accepted, task: tokio::spawn(task) }
}

fn connect() -> (End, End) {
    let (near, far) = UnixStream::pair().expect("sockets");
    (start(near), start(far))
}

async fn open(near: &End, far: &mut End) -> (Channel, Channel) {
    (near.multiplexer.open().expect("connected"), far.accepted.recv().await.expect("a channel"))
}

async fn read(channel: &Channel, bytes_max: usize) -> Result<Vec<u8>, io::ErrorKind> {
    let mut buffer = vec![0; bytes_max];
    let count = poll_fn(|cx| channel.poll_read(cx, &mut buffer)).await.map_err(|error| error.kind())?;
    Ok(buffer[..count].to_vec())
}

async fn write(channel: &Channel, mut bytes: &[u8]) -> Result<(), io::ErrorKind> {
    while !bytes.is_empty() {
        poll_fn(|cx| channel.poll_write_ready(cx)).await;
        bytes = &bytes[channel.try_write(bytes).map_err(|error| error.kind())?..];
    }
    Ok(())
}

/// Returns when the other end has got all frames so far, and this end has got all frames that they cause.
async fn exchange(near: &End, far: &mut End) {
    let (asking, answering) = open(near, far).await;
    drop(answering);
    assert_eq!(read(&asking, 1).await, Ok(Vec::new()));
}

#[tokio::test]
async fn channels_carry_their_own_bytes_in_order() {
    let (near, mut far) = connect();
    let mut tasks = Vec::new();
    for nth in 1..=8_usize {
        let (sending, receiving) = open(&near, &mut far).await;
        let bytes: Vec<u8> = (0..50_000 * nth).map(|at| (at % 251 + nth) as u8).collect();
        let expected = bytes.clone();
        tokio::spawn(async move { write(&sending, &bytes).await });
        tasks.push(tokio::spawn(async move {
            let mut received = Vec::<u8>::new();
            while let part @ [_, ..] = &read(&receiving, 100 << nth).await.expect("open")[..] {
                received.extend(part);
            }
            assert!(received == expected, "channel {nth}");
        }));
    }
    for task in tasks {
        task.await.expect("the same bytes");
    }
}

#[tokio::test]
async fn slow_reader_stops_only_its_own_channel() {
    let (near, mut far) = connect();
    for (read_bytes, buffered_bytes_max) in [(100, 4096), (4096, 8192), (1 << 20, CREDIT_BYTES_MAX)] {
        let (sending, receiving) = open(&near, &mut far).await;
        write(&sending, b"a").await.expect("open");
        read(&receiving, read_bytes).await.expect("open");
        exchange(&near, &mut far).await;
        let refusal = std::iter::repeat_with(|| sending.try_write(&[0; 1000])).find_map(Result::err);
        assert_eq!(refusal.map(|error| error.kind()), Some(WouldBlock));
        exchange(&near, &mut far).await;
        assert!((buffered_bytes_max / 2..=buffered_bytes_max).contains(&receiving.buffered_bytes()));
    }
}

#[tokio::test]
async fn channel_that_has_ended_still_reads() {
    let (near, mut far) = connect();
    let (client, server) = open(&near, &mut far).await;
    client.reset_on_drop();
    write(&client, b"PING").await.expect("open");
    client.end();
    assert_eq!([read(&server, 9).await, read(&server, 9).await], [Ok(b"PING".to_vec()), Ok(Vec::new())]);
    write(&server, b"+PONG").await.expect("open");
    assert_eq!(read(&client, 9).await, Ok(b"+PONG".to_vec()));
    drop(client);
    exchange(&near, &mut far).await;
    assert_eq!((read(&server, 9).await, write(&server, b"late").await), (Ok(Vec::new()), Err(BrokenPipe)));
}

/// The leader releases the session locks of a client only after a normal close.
#[tokio::test]
async fn reset_and_failure_differ_from_a_normal_close() {
    let (near, mut far) = connect();
    let ((reset, was_reset), (kept, has_failed)) = (open(&near, &mut far).await, open(&near, &mut far).await);
    for channel in [&reset, &kept] {
        write(channel, b"last").await.expect("open");
    }
    reset.reset_on_drop();
    drop(reset);
    exchange(&near, &mut far).await;
    assert_eq!(write(&was_reset, b"late").await, Err(ConnectionReset));
    near.multiplexer.0.stop_writing();
    for channel in [was_reset, has_failed] {
        assert_eq!([read(&channel, 9).await, read(&channel, 9).await], [Ok(b"last".to_vec()), Err(ConnectionReset)]);
        assert_eq!(write(&channel, b"late").await, Err(ConnectionReset));
    }
    assert_eq!(read(&kept, 9).await, Err(ConnectionReset));
    assert!(near.multiplexer.open().is_none() && near.multiplexer.watch_output().has_output().is_none());
}

#[tokio::test]
async fn connection_closes_with_its_last_channel() {
    let (near, mut far) = connect();
    let (client, server) = open(&near, &mut far).await;
    let (output, task) = (near.multiplexer.watch_output(), near.task);
    drop(near.multiplexer);
    write(&client, b"last").await.expect("open");
    assert_eq!(output.has_output(), Some(true));
    assert_eq!(read(&server, 9).await, Ok(b"last".to_vec()));
    assert_eq!(output.has_output(), Some(false));
    drop(client);
    assert_eq!(read(&server, 9).await, Ok(Vec::new()));
    for task in [task, far.task] {
        task.await.expect("no panic").expect("a normal end");
    }
}

#[tokio::test]
async fn broken_protocol_ends_the_connection() {
    let encode = |frames: &[Frame<'_>]| {
        let mut bytes = Vec::new();
        frames.iter().for_each(|frame| frame.encode(1, &mut bytes));
        bytes
    };
    for bytes in [
        encode(&[Frame::Open, Frame::Open]),
        encode(&[Frame::Open, Frame::Data(&[0; 5000])]),
        encode(&[Frame::Open, Frame::Credit(u32::MAX)]),
        vec![9; 13],
    ] {
        let (mut near, far) = UnixStream::pair().expect("sockets");
        let far = start(far);
        near.write_all(&bytes).await.expect("open");
        assert_eq!(far.task.await.expect("no panic").map_err(|error| error.kind()), Err(InvalidData));
    }
}

const AGENT: Peer = Peer::Agent { is_tls: false };

#[tokio::test]
async fn lost_agent_does_not_look_like_a_client_that_has_left() {
    let (near, far) = UnixStream::pair().expect("sockets");
    let (near, mut far) = (start(near), start_with(AGENT, far));
    let (_client, server) = open(&near, &mut far).await;
    assert!(server.socket().is_none());
    near.multiplexer.0.stop_writing();
    for error in [read(&server, 9).await.map(drop), write(&server, b"late").await] {
        assert!(!crate::node::net::stream::has_left(&error.expect_err("lost").into()));
    }
}

#[tokio::test]
async fn short_reply_passes_long_ones_that_wait_for_space() {
    let (near, far) = UnixStream::pair().expect("sockets");
    let (near, mut far) = (start_with(Peer::Server, near), start_with(AGENT, far));
    let mut channels = Vec::new();
    for _ in 0..50 {
        channels.push(open(&near, &mut far).await);
    }
    let accepted = channels.iter().filter(|(_, server)| server.try_write(&[1; 5000]).is_ok()).count();
    assert!((1..20).contains(&accepted), "{accepted} long replies are queued");
    assert_eq!(channels[49].1.try_write(b"+OK").ok(), Some(3));
    write(&channels[48].1, b"next").await.expect("space becomes free");
    assert_eq!(read(&channels[48].0, 9).await, Ok(b"next".to_vec()));
}

#[tokio::test]
async fn uploads_take_turns_and_a_short_request_passes_them() {
    const UPLOADS: ChannelId = 40;
    let (near, mut far) = tokio::io::duplex(1000);
    let (agent, task) = Multiplexer::new(Peer::Server, near, drop);
    tokio::spawn(task);
    let mut grants = Vec::new();
    for id in 1..=UPLOADS {
        let mut upload = agent.open().expect("connected");
        tokio::spawn(async move { upload.write_all(&vec![0; CREDIT_BYTES_MAX]).await });
        Frame::Credit(CREDIT_BYTES_MAX as u32 - 4096).encode(id, &mut grants);
    }
    far.write_all(&grants).await.expect("open");

    let mut input = Vec::new();
    let mut next_data = async || loop {
        let Some((id, frame, length)) = Frame::decode(&input).expect("valid") else {
            far.read_buf(&mut input).await.expect("open");
            continue;
        };
        let is_data = matches!(frame, Frame::Data(_));
        input.drain(..length);
        if is_data {
            return (id, length);
        }
    };
    let mut quanta = [0; UPLOADS as usize];
    for _ in 0..3 * UPLOADS {
        quanta[next_data().await.0 as usize - 1] += 1;
    }
    assert!(quanta.iter().all(|count| (2..=4).contains(count)), "{quanta:?}");

    let short = agent.open().expect("connected");
    assert_eq!(short.try_write(b"PING").ok(), Some(4));
    let mut earlier_bytes = 0;
    while let (..=UPLOADS, length) = next_data().await {
        earlier_bytes += length;
    }
    assert!(earlier_bytes < AGENT_QUEUED_BYTES_MAX, "it has waited for {earlier_bytes} bytes");
}

#[tokio::test]
async fn agent_that_never_reads_cannot_fill_the_memory() {
    let (mut near, far) = tokio::io::duplex(1000);
    let (server, task) = Multiplexer::new(AGENT, far, |refused: Channel| drop(refused.try_write(b"-ERR")));
    tokio::spawn(task);
    let mut opens = Vec::new();
    (1..50_000).for_each(|id| Frame::Open.encode(id, &mut opens));
    let flood = tokio::spawn(async move { near.write_all(&opens).await });
    for _ in 0..10_000 {
        tokio::task::yield_now().await;
    }
    let state = server.0.state.lock();
    assert!(!flood.is_finished() && state.channels.is_empty());
    assert!((AGENT_QUEUED_BYTES_MAX..AGENT_QUEUED_BYTES_MAX + 4096).contains(&state.outbox.bytes.len()));
}

#[test]
fn frames_keep_their_bytes() {
    for (frame, expected) in [
        (Frame::Open, &b"\0\x07\0\0\0\0\0\0\0\0\0\0\0"[..]),
        (Frame::Data(b"ab"), b"\x01\x07\0\0\0\0\0\0\0\x02\0\0\0ab"),
        (Frame::Credit(256), b"\x02\x07\0\0\0\0\0\0\0\0\x01\0\0"),
        (Frame::End, b"\x03\x07\0\0\0\0\0\0\0\0\0\0\0"),
        (Frame::Close, b"\x04\x07\0\0\0\0\0\0\0\0\0\0\0"),
    ] {
        let mut bytes = Vec::new();
        frame.encode(7, &mut bytes);
        assert_eq!(bytes, expected);
        assert_eq!(Frame::decode(&bytes).expect("valid"), Some((7, frame, bytes.len())));
        assert!((0..bytes.len()).all(|length| Frame::decode(&bytes[..length]).is_ok_and(|frame| frame.is_none())));
    }
}
