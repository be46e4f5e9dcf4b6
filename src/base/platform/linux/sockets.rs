//! Options and flags of sockets.

use crate::base::platform::Silence;
use nix::libc;
use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::{GetOsString, GetStruct};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::SendFlags;
use socket2::{SockRef, TcpKeepalive};
use std::ffi::OsString;
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

/// With these flags, a write to a closed connection fails and does not end the process.
pub(crate) const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL;

/// Makes the kernel close a TCP connection if the peer has not answered for `timeout`, and not earlier. The kernel
/// probes an idle connection each `probe`, which is at least a second. On Linux, a peer that reads nothing for
/// `timeout` counts as silent too.
pub(crate) fn close_after_silence(socket: &impl AsFd, probe: Duration, timeout: Duration) -> io::Result<()> {
    SockRef::from(socket).set_tcp_keepalive(&TcpKeepalive::new().with_time(probe).with_interval(probe))?;
    set_send_timeout(socket, Some(timeout))
}

/// Makes the kernel close a TCP connection if the peer has taken none of the data for it for `timeout`, because it has
/// vanished or because it does not read. `None` restores the kernel's own limit of about a quarter of an hour.
pub(crate) fn set_send_timeout(socket: &impl AsFd, timeout: Option<Duration>) -> io::Result<()> {
    SockRef::from(socket).set_tcp_user_timeout(timeout)
}

/// The start of the kernel's `tcp_info`, which each version has. Any bytes are valid for it.
#[repr(C)]
#[derive(Clone, Copy)]
struct TcpInfo {
    _states: [u8; 2],
    retransmits: u8,
    probes: u8,
    _options: [u32; 5],
    unacked: u32,
    _losses: [u32; 4],
    last_data_sent_ms: u32,
    _last_ack_sent_ms: u32,
    last_data_received_ms: u32,
    last_ack_received_ms: u32,
}

#[derive(Clone, Copy)]
struct TcpInfoOption;

// No crate has this option, but nix lets its users declare further ones.
nix::getsockopt_impl!(TcpInfoOption, libc::IPPROTO_TCP, libc::TCP_INFO, TcpInfo, GetStruct<TcpInfo>);

/// Reads `TCP_INFO` only to learn how many bytes the system returns: the result is a string of that length.
///
/// nix panics if it gets less than a whole struct. Only a string may be shorter.
#[derive(Clone, Copy)]
struct TcpInfoLenOption;

nix::getsockopt_impl!(TcpInfoLenOption, libc::IPPROTO_TCP, libc::TCP_INFO, OsString, GetOsString<Overwritten>);

/// A buffer whose content is discarded, because nix would end the string at the first zero byte.
#[repr(transparent)]
struct Overwritten([u8; size_of::<TcpInfo>()]);

impl AsMut<[u8]> for Overwritten {
    fn as_mut(&mut self) -> &mut [u8] {
        self.0.fill(u8::MAX);
        &mut self.0
    }
}

/// `None` if the system does not tell: QEMU returns only four bytes of `TCP_INFO`, and gVisor leaves its times at zero.
/// On Linux, they are zero only in the millisecond in which data have travelled in both directions.
pub(crate) fn silence(socket: &impl AsFd) -> Option<Silence> {
    if getsockopt(socket, TcpInfoLenOption).ok()?.len() < size_of::<TcpInfo>() {
        return None;
    }

    let info = getsockopt(socket, TcpInfoOption).ok()?;
    if [info.last_data_sent_ms, info.last_data_received_ms, info.last_ack_received_ms] == [0; 3] {
        return None;
    }
    let silent_ms = info.last_data_received_ms.min(info.last_ack_received_ms);

    // Unacknowledged data alone prove nothing: a peer whose buffer is full drops them, and answers each repetition with
    // a closed window. The count of repetitions is for a lost route, on which the kernel cannot send at all.
    let awaits_ack = info.unacked > 0 && (info.last_data_sent_ms < silent_ms || info.retransmits > 2);
    Some(Silence { duration: Duration::from_millis(silent_ms.into()), awaits_answer: awaits_ack || info.probes > 0 })
}

/// Makes writes to a TCP socket wait while the kernel has so many bytes that it has not sent yet.
pub(crate) fn limit_unsent_bytes(socket: &impl AsFd, bytes: u32) -> io::Result<()> {
    SockRef::from(socket).set_tcp_notsent_lowat(bytes)
}

/// Whether the peer has closed at least its sending side, even if some of its input is not read yet.
pub(crate) fn has_peer_closed(socket: &impl AsFd) -> bool {
    poll(&mut [PollFd::new(socket, PollFlags::RDHUP)], Some(&Timespec::default())).is_ok_and(|count| count > 0)
}
