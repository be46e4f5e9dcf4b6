//! The clocks of the machine, the identity of its boot, and a timer that is a thread.

use nix::time::ClockId;
use parking_lot::{Condvar, Mutex};
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

pub(crate) use names::{WITH_SUSPENSION, WITHOUT_SUSPENSION};

#[cfg(target_os = "macos")]
mod names {
    use super::ClockId;

    /// Not `CLOCK_MONOTONIC`, which on macOS continues while a laptop sleeps. All leases would end meanwhile.
    pub(crate) const WITHOUT_SUSPENSION: ClockId = ClockId::from_raw(nix::libc::CLOCK_UPTIME_RAW);
    pub(crate) const WITH_SUSPENSION: ClockId = ClockId::from_raw(nix::libc::CLOCK_MONOTONIC_RAW);
    /// Not `kern.boottime`, which changes with each step of the wall clock.
    pub(super) const BOOT_ID: &str = "kern.bootsessionuuid";
}

#[cfg(target_os = "linux")]
mod names {
    use super::ClockId;

    pub(crate) const WITHOUT_SUSPENSION: ClockId = ClockId::CLOCK_MONOTONIC;
    pub(crate) const WITH_SUSPENSION: ClockId = ClockId::CLOCK_BOOTTIME;
    pub(super) const BOOT_ID: &str = "kernel.random.boot_id";
}

pub(crate) fn boot_id() -> Option<u128> {
    static ID: LazyLock<Option<u128>> =
        LazyLock::new(|| u128::from_str_radix(&super::kernel_value(names::BOOT_ID)?.replace('-', ""), 16).ok());
    *ID
}

/// A socket to which a thread writes a byte when the time has passed.
pub(crate) struct Alarm {
    socket: UnixStream,
    orders: Arc<Orders>,
}

/// The newest order that the thread has not read yet.
#[derive(Default)]
struct Orders {
    newest: Mutex<Option<Order>>,
    has_changed: Condvar,
}

enum Order {
    Wait(Duration),
    End,
}

impl Alarm {
    pub(crate) fn new() -> io::Result<Self> {
        let (socket, sender) = UnixStream::pair()?;
        socket.set_nonblocking(true)?;
        sender.set_nonblocking(true)?;
        let orders = Arc::new(Orders::default());
        let received = Arc::clone(&orders);
        std::thread::Builder::new().name("alarm".to_owned()).spawn(move || received.follow(&sender))?;
        Ok(Self { socket, orders })
    }

    pub(crate) fn set(&self, wait: Duration) -> io::Result<()> {
        self.orders.give(Order::Wait(wait));
        Ok(())
    }

    pub(crate) fn clear(&self) {
        while (&self.socket).read(&mut [0; 64]).is_ok_and(|count| count > 0) {}
    }
}

impl AsRawFd for Alarm {
    fn as_raw_fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }
}

impl Drop for Alarm {
    fn drop(&mut self) {
        self.orders.give(Order::End);
    }
}

impl Orders {
    fn give(&self, order: Order) {
        *self.newest.lock() = Some(order);
        self.has_changed.notify_one();
    }

    fn follow(&self, mut sender: &UnixStream) {
        let mut newest = self.newest.lock();
        loop {
            match newest.take() {
                None => self.has_changed.wait(&mut newest),
                Some(Order::End) => return,
                Some(Order::Wait(wait)) => {
                    self.has_changed.wait_while_for(&mut newest, |newest| newest.is_none(), wait);
                    if newest.is_none() {
                        // Fails if the socket is full. It is readable then.
                        let _ = sender.write(&[0]);
                    }
                }
            }
        }
    }
}
