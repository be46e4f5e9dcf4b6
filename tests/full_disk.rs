//! A server with a full disk: it releases locks, restarts, and recovers when there is space.

use crate::harness::{Connection, Scratch, Server, free_port, info, logged_command, send_signal, wait_for};
use nix::sys::signal::Signal;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

pub(crate) const FULL: &str = "-MISCONF Errors writing to the AOF file: No space left on device";
/// Releases a reentrant lock once, as Redisson does.
pub(crate) const UNLOCK: &str = "\
    if redis.call('hincrby', KEYS[1], ARGV[1], -1) > 0 then redis.call('pexpire', KEYS[1], 60000) \
    else redis.call('del', KEYS[1]) redis.call('publish', 'channel', 0) end \
    redis.call('set', KEYS[2], 1, 'px', 5000) return 1";

#[cfg(target_os = "linux")]
mod mounts {
    use nix::mount::{MntFlags, MsFlags, mount, umount2};
    use std::path::Path;

    pub(super) fn mount_tmpfs(path: &Path, options: &str) -> nix::Result<()> {
        mount(Some("tmpfs"), path, Some("tmpfs"), MsFlags::empty(), Some(options))
    }

    pub(super) fn remount(path: &Path, options: &str) -> nix::Result<()> {
        mount(None::<&str>, path, None::<&str>, MsFlags::MS_REMOUNT, Some(options))
    }

    pub(super) fn unmount(path: &Path) -> nix::Result<()> {
        umount2(path, MntFlags::MNT_DETACH)
    }
}

#[cfg(not(target_os = "linux"))]
mod mounts {
    use nix::errno::Errno;
    use std::path::Path;

    pub(super) use mount_tmpfs as remount;

    pub(super) fn mount_tmpfs(_: &Path, _: &str) -> nix::Result<()> {
        Err(Errno::ENOTSUP)
    }

    pub(super) fn unmount(_: &Path) -> nix::Result<()> {
        Err(Errno::ENOTSUP)
    }
}

/// A file system of 80 MB in memory. Dropping it unmounts it.
pub(crate) struct SmallDisk(pub(crate) Scratch);

impl SmallDisk {
    /// `None` if this user cannot mount file systems. The test is then skipped.
    pub(crate) fn new(name: &str) -> Option<Self> {
        let place = Scratch::new(name);
        match mounts::mount_tmpfs(place.path(), "size=80m") {
            Ok(()) => Some(Self(place)),
            Err(error) => {
                // Not with a macro, because the test harness shows its output only if the test fails.
                let _ =
                    writeln!(std::io::stderr(), "SKIPPED: a small disk can only be mounted by root on Linux: {error}");
                None
            }
        }
    }

    /// A file system of `megabytes` in a file, which the command `mkfs` makes. `None` if this machine cannot make one.
    /// The test is then skipped.
    pub(crate) fn in_file(mkfs: &str, megabytes: u32) -> Option<Self> {
        let place = Scratch::new(&format!("image-{megabytes}"));
        let script = format!("truncate -s {megabytes}M image && {mkfs} image && mount -o loop image .");
        let made = Command::new("sh").args(["-c", &script]).current_dir(place.path()).output().expect("a shell");
        if !made.status.success() {
            let _ = writeln!(std::io::stderr(), "SKIPPED: {mkfs}: {}", String::from_utf8_lossy(&made.stderr));
        }
        made.status.success().then_some(Self(place))
    }

    /// Changes the `options` of a file system in memory, such as its size. Fails if its files would no longer fit.
    pub(crate) fn remount(&self, options: &str) -> nix::Result<()> {
        mounts::remount(self.0.path(), options)
    }

    /// Runs a shell script in the top directory.
    fn run(&self, script: &str) {
        let output = Command::new("sh").args(["-c", script]).current_dir(self.0.path()).output().expect("a shell");
        assert!(output.status.success(), "{output:?}");
    }

    fn start(&self) -> Server {
        Server::start(&["--dir", self.0.text(), "--appendonly", "yes"])
    }

    /// Fills the disk with one file, as another program could. Returns its path.
    pub(crate) fn fill(&self) -> PathBuf {
        let path = self.0.path().join("filler");
        let mut file = std::fs::File::options().create(true).append(true).open(&path).expect("a file");
        while file.write_all(&[1; 4096]).is_ok() {}
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // After an error it stays mounted.
        let _ = mounts::unmount(self.0.path());
    }
}

/// Writes this number of keys, again and again, until the server refuses it.
fn write_until_full(client: &mut Connection, keys: usize) {
    let value = "x".repeat(100_000);
    for n in 0..1000 {
        match client.ask(&format!("SET filler{} {value}", n % keys)).as_str() {
            "+OK" => {}
            refusal => return assert_eq!(refusal, FULL),
        }
    }
    panic!("the disk never fills");
}

pub(crate) fn wait_until_lock_is_granted(client: &mut Connection) {
    wait_for("it does not recover", || client.ask("SET new token NX PX 60000") != FULL);
}

#[test]
fn full_disk_allows_releases_but_no_new_locks() {
    let Some(disk) = SmallDisk::new("full") else { return };
    let server = disk.start();
    let mut client = server.connect();
    for lock in ["a", "b", "c", "d"] {
        assert_eq!(client.ask(&format!("SET {lock} token NX PX 600000")), "+OK");
        assert_eq!(client.ask(&format!("HSET hash:{lock} me 1")), ":1");
    }
    let filler = disk.fill();
    grow_until_refused(&mut client, |n| format!("SET filler{} {}", n % 10, "x".repeat(100_000)));
    let release = |client: &mut Connection, lock: &str, renewed: &str| {
        assert_eq!(client.ask("SET new token NX PX 1000"), FULL);
        assert_eq!(client.ask(&format!("DELIFEQ {lock} token")), ":1");
        assert_eq!(client.ask(&format!("PEXPIRE {renewed} 700000")), ":1");
        assert_eq!(client.ask(&format!("EVAL \"{UNLOCK}\" 2 hash:{lock} latch:{lock} me")), ":1");
        assert_eq!(client.ask(&format!("EXISTS {lock} hash:{lock}")), ":0");
    };
    release(&mut client, "a", "d");
    // Kills the server, so that it cannot clean up.
    drop(server);
    let server = disk.start();
    let mut client = server.connect();
    assert_eq!(client.ask("EXISTS a hash:a b hash:b"), ":2");
    release(&mut client, "b", "d");
    std::fs::remove_file(filler).expect("it is there");
    wait_until_lock_is_granted(&mut client);
    drop(server);
    let server = disk.start();
    assert_eq!(server.connect().ask("EXISTS a b c d hash:a hash:b hash:c hash:d new"), ":5");
}

/// Starts a server with more data than its log can compact, in the key `filler`.
fn start_with_too_much_data(disk: &SmallDisk) -> (Server, Connection) {
    for _ in 0..20 {
        let (server, mut client) = start_with_lock(disk, 400);
        assert_eq!(client.ask("EVAL \"for n = 1, 5000 do redis.call('set', n, 1) end\" 0"), "nil");
        assert_eq!(client.ask("SETRANGE filler 60000000 x"), ":60000001");
        // Fails if the server has already reserved space for the new data.
        if disk.remount("size=96m").is_ok() {
            return (server, client);
        }
        drop(server);
        disk.run("rm -r appendonlydir");
    }
    panic!("the server always reserves space before the disk shrinks");
}

fn write_until_compaction_fails(client: &mut Connection) {
    write_until_full(client, 1000);
    let started = Instant::now();
    while !client.ask("INFO persistence").contains("aof_last_bgrewrite_status:err") {
        assert!(started.elapsed() < Duration::from_secs(60), "no compaction fails");
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
#[cfg_attr(feature = "portable", ignore = "needs the code for Linux")]
fn flushall_frees_a_disk_that_has_no_space_for_a_compaction() {
    let Some(disk) = SmallDisk::new("flushall") else { return };
    let (_server, mut client) = start_with_too_much_data(&disk);
    write_until_compaction_fails(&mut client);
    assert_eq!(client.ask("FLUSHALL"), "+OK");
    wait_until_lock_is_granted(&mut client);
}

#[test]
#[cfg_attr(feature = "portable", ignore = "needs the code for Linux")]
fn failed_compaction_is_repeated_soon_after_large_values_were_deleted() {
    let Some(disk) = SmallDisk::new("compaction-retry") else { return };
    let (_server, mut client) = start_with_too_much_data(&disk);
    write_until_compaction_fails(&mut client);
    let delete = "EVAL \"for _, key in ipairs(redis.call('keys', 'filler*')) do redis.call('del', key) end\" 0";
    assert_eq!(client.ask(delete), "nil");
    wait_until_lock_is_granted(&mut client);
}

#[test]
#[cfg_attr(feature = "portable", ignore = "needs the code for Linux")]
fn copy_of_a_log_with_holes_gets_its_reserve_again() {
    let dir = Scratch::new("holes");
    let start = || Server::start(&["--dir", dir.text(), "--appendonly", "yes"]);
    assert_eq!(start().connect().ask("SET lock token PX 600000"), "+OK");
    let script = "cp -a --sparse=always appendonlydir copy && rm -r appendonlydir && mv copy appendonlydir";
    assert!(Command::new("sh").args(["-c", script]).current_dir(dir.path()).status().expect("a shell").success());
    assert_eq!(start().connect().ask("GET lock"), "\"token\"");
    for file in std::fs::read_dir(dir.path().join("appendonlydir")).expect("a log") {
        let found = file.and_then(|file| file.metadata()).expect("a file");
        assert!(found.len() <= 4096 || found.blocks() * 512 >= found.len(), "{found:?}");
    }
}

#[test]
fn disk_without_free_inodes_refuses_large_values_and_allows_renewals() {
    let Some(disk) = SmallDisk::new("inodes") else { return };
    disk.remount("nr_inodes=32").expect("an empty disk");
    let (server, mut client) = start_with_lock(&disk, 400);
    assert_eq!(client.ask("SET lock token PX 600000"), "+OK");
    drop(server);
    // Earlier versions had no spare files.
    for name in ["holdfast.spare1", "holdfast.spare2"] {
        std::fs::remove_file(disk.0.path().join("appendonlydir").join(name)).expect("it is there");
    }
    assert_eq!(disk.start().connect().ask("PING"), "+PONG");
    assert!((0..32).any(|nth| std::fs::File::create(disk.0.path().join(nth.to_string())).is_err()));
    let server = disk.start();
    let mut client = server.connect();
    client.send_raw(&redis::cmd("SET").arg("large").arg("x".repeat(45_000_000)).get_packed_command());
    assert_eq!(client.reply_within(Duration::from_secs(20)).as_deref(), Some(FULL));
    assert_eq!(client.ask("SET lock token IFEQ token PX 60000"), "+OK");
    renew(&mut client, 70);
    let reserve = disk.0.path().join("appendonlydir/holdfast.reserve");
    // The file is missing during a compaction.
    wait_for("the reserve stays short", || reserve.metadata().is_ok_and(|file| file.len() >= 8 << 20));
}

/// XFS keeps a small directory in its inode, so a rename to a longer name can need a new block.
#[test]
fn full_xfs_is_compacted_before_the_reserve_runs_out() {
    // On a smaller disk, the first compaction would begin before the disk is full.
    let Some(disk) = SmallDisk::in_file("mkfs.xfs -q", 480) else { return };
    let server = disk.start();
    let mut client = server.connect();
    let key = "k".repeat(1000);
    let renew = format!("EVAL \"for n = 1, 200 do redis.call('pexpire', KEYS[1], 600000 + n) end\" 1 {key}");
    assert_eq!(client.ask(&format!("SET {key} token")), "+OK");
    let directory_blocks = disk.0.path().join("appendonlydir").metadata().expect("a log").blocks();
    assert!(directory_blocks > 0, "a program that keeps filling the disk would leave no block");
    // Fills the first segment, and begins the second one.
    (0..200).for_each(|_| assert_eq!(client.ask(&renew), "nil"));
    // Otherwise a compaction could free the first segment, and the filler would take its space.
    send_signal(server.pid(), Signal::SIGSTOP);
    // A server that starts on a full disk cannot create these files.
    disk.run("rm appendonlydir/holdfast.placeholder*");
    disk.fill();
    send_signal(server.pid(), Signal::SIGCONT);
    while client.ask("SET new token") != FULL && !client.ask("INFO persistence").contains("aof_rewrites:1") {
        assert_eq!(client.ask(&renew), "nil");
    }
    wait_until_lock_is_granted(&mut client);
}

#[test]
fn large_values_leave_space_for_renewals() {
    for bytes in [500_000, 6_000_000] {
        let Some(disk) = SmallDisk::new("large-values") else { return };
        let server = disk.start();
        let mut client = server.connect();
        assert_eq!(client.ask("SET lock token PX 600000"), "+OK");
        disk.fill();
        write_until_full(&mut client, 1);
        let replace = redis::cmd("SET").arg("filler0").arg("x".repeat(bytes)).arg("XX").get_packed_command();
        for _ in 0..18_000_000 / bytes {
            client.send_raw(&replace);
            client.reply_within(Duration::from_secs(20)).expect("the log takes the value or refuses it");
        }
        assert_eq!(client.ask("SET lock token IFEQ token PX 60000"), "+OK");
    }
}

#[test]
fn script_ends_before_its_changes_exceed_the_disk() {
    let Some(disk) = SmallDisk::new("large-script") else { return };
    let server = disk.start();
    let mut client = server.connect();
    let reply = client.ask("EVAL \"local v = ('x'):rep(1e5) for i = 1, 1000 do redis.call('set', 'k', v) end\" 0");
    assert!(reply.starts_with(FULL), "{reply}");
    wait_until_lock_is_granted(&mut client);
}

#[test]
fn full_btrfs_allows_renewals() {
    let Some(disk) = SmallDisk::in_file("mkfs.btrfs -q --mixed", 160) else { return };
    let server = disk.start();
    let mut client = server.connect();
    assert_eq!(client.ask("SET lock token NX PX 600000"), "+OK");
    disk.fill();
    for _ in 0..1000 {
        assert_eq!(client.ask("PEXPIRE lock 700000"), ":1");
    }
}

#[test]
fn copied_log_allows_renewals_on_a_full_btrfs() {
    let Some(disk) = SmallDisk::in_file("mkfs.btrfs -q", 300) else { return };
    assert_eq!(disk.start().connect().ask(&format!("SET {} token PX 600000", "k".repeat(1000))), "+OK");
    disk.run("mv appendonlydir old && cp -r --reflink=never old appendonlydir && rm -r old && sync -f .");
    disk.run("chown 1:2 appendonlydir/* && chmod 600 appendonlydir/*");
    let server = disk.start();
    let mut client = server.connect();
    assert_eq!(client.ask("DBSIZE"), ":1");
    disk.run("test $(stat -c %u:%g:%a appendonlydir/*.log) = 1:2:600");
    disk.fill();
    renew(&mut client, 10);
}

#[test]
fn truncation_of_the_reserve_frees_space_on_btrfs() {
    let Some(disk) = SmallDisk::in_file("mkfs.btrfs -q", 190) else { return };
    assert_eq!(disk.start().connect().ask("PING"), "+PONG");
    disk.fill();
    disk.run("truncate -s -2M appendonlydir/holdfast.reserve && sync -f . && fallocate -l 1500K file");
}

/// At its quota, btrfs refuses even writes into reserved space.
#[test]
fn full_quota_of_btrfs_allows_a_start_and_renewals() {
    for crashes in [false, true] {
        let Some(disk) = SmallDisk::in_file("mkfs.btrfs -q", 2000) else { return };
        disk.run("btrfs quota enable . && btrfs quota rescan -w . && btrfs qgroup limit 260M .");
        let server = disk.start();
        assert_eq!(server.connect().ask(&format!("SET {} token PX 600000", "k".repeat(1000))), "+OK");
        let server = (!crashes).then_some(server);
        if crashes {
            disk.run("echo unfinished | dd of=$(ls appendonlydir/*.log) bs=4096 seek=1 conv=notrunc,fsync");
        }
        // Unlike a filler, a lower limit leaves no byte.
        disk.run("fallocate -l 200M filler && sync -f . && btrfs qgroup limit $(($(du -sm . | cut -f1) - 2))M .");
        let server = server.unwrap_or_else(|| disk.start());
        renew(&mut server.connect(), 10);
    }
}

#[test]
fn btrfs_gets_no_more_data_than_it_can_compact() {
    let Some(disk) = SmallDisk::in_file("mkfs.btrfs -q", 250) else { return };
    let server = disk.start();
    let mut client = server.connect();
    assert_eq!(client.ask(&format!("SET {} token PX 600000", "k".repeat(1000))), "+OK");
    assert_eq!(client.ask("SETRANGE large 55000000 x"), FULL);
    grow_until_refused(&mut client, |n| format!("SET filler{n} {}", "x".repeat(100_000)));
    renew(&mut client, 60);
}

#[test]
fn prepared_segment_that_cannot_be_renamed_does_not_count_as_reserve() {
    let Some(disk) = SmallDisk::in_file("mkfs.ext4 -q", 140) else { return };
    let server = disk.start();
    let mut client = server.connect();
    assert_eq!(client.ask("SET lock a PX 900000"), "+OK");
    let (log, request) = (disk.0.path().join("appendonlydir"), format!("SET filler0 {}", "x".repeat(100_000)));
    // The log prepares the next segment after 16 MB.
    (0..200).for_each(|_| assert_eq!(client.ask(&request), "+OK"));
    assert!(log.join("holdfast.next.part").exists());
    assert!(Command::new("chattr").arg("+i").arg(log).status().expect("chattr").success());
    write_until_full(&mut client, 1);
    assert_eq!(client.ask("PEXPIRE lock 900000"), ":1");
}

/// Takes a lock with a long name, and renews it until the log has taken about `megabytes`.
pub(crate) fn renew(client: &mut Connection, megabytes: usize) {
    let key = "k".repeat(1000);
    let renew = format!("EVAL \"for n = 1, 100 do redis.call('pexpire', KEYS[1], 600000 + n) end\" 1 {key}");
    for nth in 0..10 * megabytes {
        assert_eq!(client.ask(&renew), "nil", "after {} MB", nth / 10);
        // Otherwise a busy machine could use up the space for renewals during one compaction.
        while nth % 40 == 0 && client.ask("INFO persistence").contains("aof_rewrite_in_progress:1") {
            std::thread::sleep(Duration::from_millis(5));
        }
    }
}

/// A server on a disk of `megabytes`, and a client that holds the lock of [`renew`].
pub(crate) fn start_with_lock(disk: &SmallDisk, megabytes: usize) -> (Server, Connection) {
    disk.remount(&format!("size={megabytes}m")).expect("an empty disk");
    let server = disk.start();
    let mut client = server.connect();
    assert_eq!(client.ask(&format!("SET {} token PX 600000", "k".repeat(1000))), "+OK");
    (server, client)
}

#[test]
fn first_compaction_begins_before_segments_take_its_space() {
    let Some(disk) = SmallDisk::new("first-compaction") else { return };
    let (_server, mut client) = start_with_lock(&disk, 106);
    let value = "x".repeat(100_000);
    (0..120).for_each(|n| assert_eq!(client.ask(&format!("SET filler{n} {value}")), "+OK"));
    renew(&mut client, 120);
}

#[test]
fn data_that_keep_growing_never_end_the_renewals() {
    let value = "x".repeat(100_000);
    let append = format!("EVAL \"return redis.call('rpush', KEYS[1], ARGV[1])\" 1 list {value}");
    for request in [format!("RPUSH list {value}"), append] {
        let Some(disk) = SmallDisk::new("growing-data") else { return };
        let (server, mut client) = start_with_lock(&disk, 140);
        assert_eq!(client.ask("RPUSH list first"), ":1");
        for _ in 0..8 {
            while !client.ask(&request).starts_with(FULL) {}
            renew(&mut client, 8);
        }
        let items: usize = client.ask("LLEN list")[1..].parse().expect("a number");
        assert!(items > 280, "{items}");
        assert!(client.ask("INFO persistence").contains("aof_last_write_status:err"));
        drop(server);
        let server = disk.start();
        let mut client = server.connect();
        renew(&mut client, 70);
        assert_eq!(client.ask("DEL list"), ":1");
        wait_until_lock_is_granted(&mut client);
    }
}

#[test]
fn deletion_frees_a_disk_after_renewals_have_used_up_the_reserve() {
    for deletion in ["DEL filler", "FLUSHALL"] {
        let Some(disk) = SmallDisk::new("used-up") else { return };
        let (_server, mut client) = start_with_too_much_data(&disk);
        let key = "k".repeat(1000);
        disk.fill();
        let renew = format!("EVAL \"for n = 1, 100 do redis.call('pexpire', KEYS[1], 600000 + n) end\" 1 {key}");
        while client.ask(&renew) == "nil" {}
        assert!(!client.ask(deletion).starts_with('-'));
        std::fs::remove_file(disk.0.path().join("filler")).expect("it is there");
        wait_until_lock_is_granted(&mut client);
    }
}

#[test]
fn compaction_on_a_frozen_disk_delays_no_reader() {
    let Some(disk) = SmallDisk::in_file("mkfs.ext4 -q", 150) else { return };
    let server = disk.start();
    let mut client = server.connect();
    assert_eq!(client.ask("SET lock token PX 600000"), "+OK");
    let freeze = |option| Command::new("fsfreeze").arg(option).arg(disk.0.path()).status().expect("fsfreeze");
    assert!(freeze("--freeze").success());
    client.send_raw(b"BGREWRITEAOF\r\nGET lock\r\n");
    let replies = [(); 2].map(|()| client.reply_within(Duration::from_secs(10)));
    assert!(freeze("--unfreeze").success());
    assert_eq!(replies[1].as_deref(), Some("\"token\""));
}

/// Sends the `n`th request until the server still refuses it after a compaction.
pub(crate) fn grow_until_refused(client: &mut Connection, request: impl Fn(usize) -> String) {
    for n in 0..3000 {
        if client.ask(&request(n)).starts_with(FULL) {
            // The first compaction may have begun before the last write.
            for _ in 0..2 {
                client.ask("BGREWRITEAOF");
                while client.ask("INFO persistence").contains("aof_rewrite_in_progress:1") {
                    std::thread::sleep(Duration::from_millis(5));
                }
            }
            if client.ask(&request(n)).starts_with(FULL) {
                return assert!(client.ask("INFO persistence").contains("aof_last_bgrewrite_status:ok"));
            }
        }
    }
    panic!("the data have no limit");
}

#[test]
fn renewals_outlast_the_only_segment_after_another_program_has_filled_the_disk() {
    let Some(disk) = SmallDisk::new("only-segment") else { return };
    let (_server, mut client) = start_with_lock(&disk, 80);
    disk.fill();
    let renew = format!("EVAL \"for n = 1, 100 do redis.call('pexpire', KEYS[1], 600000) end\" 1 {}", "k".repeat(1000));
    for nth in 0..800 {
        // At this rate, the short segment can be full before the compaction has ended.
        wait_for(&format!("no renewal after {} MB", nth / 10), || client.ask(&renew) == "nil");
    }
}

#[test]
fn renewals_continue_if_another_program_fills_the_disk_after_the_data_have_grown() {
    let Some(disk) = SmallDisk::new("grown") else { return };
    let (_server, mut client) = start_with_lock(&disk, 1000);
    let value = "x".repeat(100_000);
    (0..250).for_each(|n| assert_eq!(client.ask(&format!("SET filler{n} {value}")), "+OK"));
    disk.fill();
    renew(&mut client, 100);
}

/// ext4 gives freed blocks to root until root has its 5% again.
#[test]
#[cfg_attr(feature = "portable", ignore = "needs the code for Linux")]
fn renewals_of_another_user_continue_after_root_has_filled_an_ext4() {
    let Some(disk) = SmallDisk::in_file("mkfs.ext4 -q -m 30", 700) else { return };
    let start = || {
        let (port, mut command) = (free_port(), logged_command("setpriv"));
        // The capability lets this user reach the binary and the directory. It gives no permission to reserved blocks.
        command.args(["--reuid=65534", "--regid=65534", "--clear-groups"]);
        command.args([
            "--inh-caps=+dac_read_search",
            "--ambient-caps=+dac_read_search",
            env!("CARGO_BIN_EXE_holdfast"),
        ]);
        command.args(["--port", &port.to_string(), "--dir", disk.0.text(), "--appendonly", "yes"]);
        Server::spawn(port, &mut command)
    };
    disk.run("chmod 777 .");
    assert_eq!(start().connect().ask("PING"), "+PONG");
    // As after a start by root.
    disk.run("chown 0:0 appendonlydir/holdfast.reserve* && chmod 644 appendonlydir/holdfast.reserve*");
    assert_eq!(start().connect().ask(&format!("SET {} token PX 600000", "k".repeat(1000))), "+OK");
    disk.run("! fallocate -l 700M filler");
    disk.fill();
    for _ in 0..2 {
        renew(&mut start().connect(), 70);
    }
    assert_eq!(start().connect().ask(&format!("DELIFEQ {} token", "k".repeat(1000))), ":1");
}

#[test]
fn reuse_of_files_changes_no_backup_with_hard_links() {
    let Some(disk) = SmallDisk::new("hard-links") else { return };
    let (_server, mut client) = start_with_lock(&disk, 300);
    disk.run("ln appendonlydir/*.log backup && head -c 1000 backup > head");
    disk.fill();
    renew(&mut client, 34);
    disk.run("timeout 20 sh -c 'until [ $(stat -c %h backup) = 1 ]; do sleep 0.01; done'");
    disk.run("cmp -n 1000 backup head");
}

#[test]
fn restart_keeps_the_size_of_data_with_short_entries() {
    let Some(disk) = SmallDisk::new("short-restart") else { return };
    let (server, mut client) = start_with_lock(&disk, 120);
    assert_eq!(client.ask("SETRANGE first 9000000 x"), ":9000001");
    drop(server);
    let server = disk.start();
    assert_eq!(server.connect().ask("SETRANGE second 16000000 x"), FULL);
}

#[test]
fn log_is_not_turned_on_if_the_disk_could_not_compact_the_data() {
    let Some(disk) = SmallDisk::new("too-large") else { return };
    let server = Server::start(&["--dir", disk.0.text()]);
    let mut client = server.connect();
    assert_eq!(client.ask("SETRANGE large 30000000 x"), ":30000001");
    assert!(client.ask("CONFIG SET appendonly yes").starts_with("-ERR Unable to turn on AOF"));
    assert_eq!(client.ask("SET large small"), "+OK");
    assert_eq!(client.ask("CONFIG SET appendonly yes"), "+OK");
}

#[test]
fn reserve_has_no_hole_on_a_file_system_without_fallocate() {
    let Some(disk) = SmallDisk::in_file("mkfs.ext3 -q", 410) else { return };
    let server = disk.start();
    assert_eq!(server.connect().ask("PING"), "+PONG");
    let reserve = disk.0.path().join("appendonlydir/holdfast.reserve").metadata().expect("a file");
    assert!(reserve.blocks() * 512 >= reserve.len(), "{reserve:?}");
}

/// ext3 writes each block of a new file. Replies would wait for that if the log's thread created the file.
#[test]
#[cfg_attr(feature = "portable", ignore = "needs the code for Linux")]
fn compaction_restores_a_large_reserve_on_a_file_system_without_fallocate() {
    for (mkfs, compacts) in [("mkfs.ext3 -q", true), ("mkfs.ext4 -q", false)] {
        let Some(disk) = SmallDisk::in_file(mkfs, 610) else { return };
        let server = Server::start(&["--dir", disk.0.text()]);
        let mut client = server.connect();
        assert_eq!(client.ask("SETRANGE large 70000000 x"), ":70000001");
        assert_eq!(client.ask("CONFIG SET appendonly yes"), "+OK");
        let reserve = disk.0.path().join("appendonlydir/holdfast.reserve");
        let len = || reserve.metadata().map_or(0, |found| found.len());
        wait_for("the reserve exists", || len() > 70_000_000);
        let before = info(&mut client, "aof_rewrites");
        std::fs::remove_file(&reserve).expect("a file");
        wait_for("the reserve exists again", || len() > 70_000_000);
        assert_eq!(info(&mut client, "aof_rewrites") != before, compacts, "{mkfs}");
    }
}

#[test]
fn hole_in_a_copied_reserve_does_not_count_as_space() {
    let Some(disk) = SmallDisk::new("reserve-hole") else { return };
    drop(start_with_lock(&disk, 80));
    let reserve = std::fs::File::create(disk.0.path().join("appendonlydir/holdfast.reserve"));
    reserve.and_then(|file| file.set_len(130 << 20)).expect("a file");
    let server = disk.start();
    assert_eq!(server.connect().ask("SETRANGE large 30000000 x"), FULL);
}
