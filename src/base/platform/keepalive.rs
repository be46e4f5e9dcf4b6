//! TCP keepalive, which works in the same way on each system.

use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

/// Makes the kernel probe an idle connection each `probe`, which is at least a second, and close it if the peer has not
/// answered for `timeout`. While there are data to send, the kernel waits for its own, much longer limit.
pub(crate) fn probe_while_idle(socket: &impl AsFd, probe: Duration, timeout: Duration) -> io::Result<()> {
    let keepalive = TcpKeepalive::new().with_time(probe).with_interval(probe);
    SockRef::from(socket).set_tcp_keepalive(&keepalive.with_retries(probe_count(probe, timeout)))
}

/// The kernel waits for `probe`, in whole seconds, before the first probe and after each one.
fn probe_count(probe: Duration, timeout: Duration) -> u32 {
    let waits = timeout.as_millis().div_ceil(u128::from(probe.as_secs()) * 1000);
    waits.saturating_sub(1).max(1) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_last_at_least_as_long_as_the_timeout() {
        let count =
            |probe_ms, timeout_ms| probe_count(Duration::from_millis(probe_ms), Duration::from_millis(timeout_ms));
        assert_eq!([count(1000, 1000), count(1000, 2000), count(3000, 9000), count(3333, 10_000)], [1, 1, 2, 3]);
    }
}
