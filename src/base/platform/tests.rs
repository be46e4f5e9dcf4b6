//! What both versions must do.

use super::{clock, files, process, sockets};
use crate::base::time::read_us;
use crate::testing::transcript::Scratch;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use std::fs::{self, File};
use std::io::Write;
use std::net::Shutdown;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

fn fires_within(alarm: &clock::Alarm, time: Duration) -> bool {
    let (mut poll, mut events) = (Poll::new().expect("a descriptor"), Events::with_capacity(1));
    poll.registry().register(&mut SourceFd(&alarm.as_raw_fd()), Token(0), Interest::READABLE).expect("a descriptor");
    poll.poll(&mut events, Some(time)).expect("no signal");
    !events.is_empty()
}

#[test]
fn alarm_fires_once_and_not_before_its_newest_time() {
    let alarm = clock::Alarm::new().expect("a descriptor");
    for _ in 0..2 {
        alarm.set(HOUR).expect("a valid time");
        assert!(!fires_within(&alarm, Duration::from_millis(10)));
        let start_us = read_us(clock::WITHOUT_SUSPENSION);
        alarm.set(Duration::from_millis(20)).expect("a valid time");
        assert!(fires_within(&alarm, Duration::from_secs(60)));
        assert!(read_us(clock::WITHOUT_SUSPENSION) - start_us >= 20_000);
        alarm.clear();
        assert!(!fires_within(&alarm, Duration::from_millis(30)));
    }
}

#[test]
fn machine_and_process_are_known() {
    assert!(clock::boot_id().is_some());
    assert!(!process::host_name().is_empty() && process::kernel_name().contains('.'));
    assert!(process::resident_bytes() > 1 << 20);
    assert!(process::program_path().is_file());
}

#[test]
fn list_of_processes_has_this_one() {
    use nix::unistd::{getpgrp, getpid, getppid};
    let own = process::list_processes().into_iter().find(|it| it.id == getpid()).expect("it runs");
    assert_eq!((own.parent, own.group, own.is_zombie), (getppid(), getpgrp(), false));
    assert!(!own.name.is_empty() && !own.start.is_empty(), "{own:?}");
}

#[test]
fn changes_of_space_and_cache_keep_the_data() {
    const LEN: usize = 700_001;
    let dir = Scratch::new();
    fs::create_dir_all(dir.path()).expect("a directory");
    let path = dir.path().join("file");
    let mut expected: Vec<u8> = (0..300_000).map(|at| (at % 251) as u8).collect();
    let mut file = File::create(&path).expect("a file");
    file.write_all(&expected).expect("space");
    files::allocate(&file, 0, 10).and_then(|()| files::allocate(&file, 0, 400_000)).expect("space");
    files::extend(&file, 400_000, LEN as u64 - 400_000).expect("space");
    files::match_cache_and_disk(&path).expect("a sound disk");
    expected.resize(LEN, 0);
    assert!(fs::read(&path).expect("a file") == expected);
    let used_bytes = || file.metadata().expect("a file").blocks() as usize * 512;
    assert!(used_bytes() >= LEN);

    files::punch_hole(&file, 5, LEN as u64).expect("a hole");
    expected[5..].fill(0);
    assert!(fs::read(&path).expect("a file") == expected);
}

#[test]
fn closed_peer_is_seen_before_its_input_is_read() {
    let (socket, mut peer) = UnixStream::pair().expect("descriptors");
    peer.write_all(b"PING\r\n").expect("a socket");
    assert!(!sockets::has_peer_closed(&socket));
    peer.shutdown(Shutdown::Write).expect("a socket");
    assert!(sockets::has_peer_closed(&socket));
}
