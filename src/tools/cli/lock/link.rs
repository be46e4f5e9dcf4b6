//! The socket between the wrapper and the guard, and its messages.
//!
//! The socket is the standard input of the guard, because safe Rust cannot take over any other inherited descriptor.
//! The first message carries the standard input of the wrapper, which the command gets.

use borsh::{BorshDeserialize, BorshSerialize};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SendFlags,
};
use std::io::{self, IoSlice, IoSliceMut, Write};
use std::marker::PhantomData;
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// From the wrapper to the guard. Deadlines are the [`Uptime`](crate::tools::cli::system::Uptime).
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub(super) enum Order {
    /// The first order.
    Start {
        deadline: Millis,
        kill_after: Millis,
    },
    Extend {
        deadline: Millis,
    },
    /// A server has said that the lock is lost.
    Stop,
    /// Sends a signal to the group of the command.
    Signal(i32),
}

/// From the guard to the wrapper.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub(super) enum Report {
    Started {
        group: i32,
    },
    /// This signal, which the guard has not sent, has suspended the command.
    Suspended(i32),
    /// The group of the command has got this signal from the terminal.
    Interrupted(i32),
    /// The last report.
    Ended {
        /// The exit code of the command; `None` if the lock was lost or not renewed in time.
        code: Option<u8>,
        /// SIGKILL has not ended a process that had to end.
        has_survivors: bool,
    },
}

/// A time in a message, rounded down.
#[derive(Debug, Clone, Copy, BorshSerialize, BorshDeserialize)]
pub(super) struct Millis(u64);

impl From<Duration> for Millis {
    fn from(time: Duration) -> Self {
        Self(time.as_millis() as u64)
    }
}

impl From<Millis> for Duration {
    fn from(time: Millis) -> Self {
        Self::from_millis(time.0)
    }
}

pub(super) struct Sender<T>(UnixStream, PhantomData<T>);

impl<T: BorshSerialize> Sender<T> {
    /// Never waits. The message is dropped if the other process has ended, or has not read hundreds of messages.
    pub(super) fn send(&self, message: &T) {
        // One write, so that the other process gets all of a message or nothing.
        let _ = borsh::to_vec(message).and_then(|bytes| (&self.0).write_all(&bytes));
    }
}

pub(super) struct Receiver<T> {
    socket: tokio::net::UnixStream,
    input: Vec<u8>,
    message: PhantomData<T>,
}

impl<T: BorshDeserialize> Receiver<T> {
    /// `None` once the other process has ended. The future may be dropped.
    pub(super) async fn next(&mut self) -> Option<T> {
        loop {
            let mut rest = &self.input[..];
            if let Ok(message) = T::deserialize(&mut rest) {
                self.input = rest.to_vec();
                return Some(message);
            }
            self.socket.read_buf(&mut self.input).await.ok().filter(|length| *length > 0)?;
        }
    }
}

fn split<S, R>(socket: UnixStream) -> io::Result<(Sender<S>, Receiver<R>)> {
    socket.set_nonblocking(true)?;
    let sender = Sender(socket.try_clone()?, PhantomData);
    let socket = tokio::net::UnixStream::from_std(socket)?;
    Ok((sender, Receiver { socket, input: Vec::new(), message: PhantomData }))
}

/// The end of the wrapper, and the standard input for the guard.
pub(super) fn create() -> io::Result<(Sender<Order>, Receiver<Report>, OwnedFd)> {
    let (ours, theirs) = UnixStream::pair()?;
    let stdin = io::stdin();
    let descriptors = [stdin.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&descriptors));
    rustix::net::sendmsg(&ours, &[IoSlice::new(&[0])], &mut control, SendFlags::empty())?;
    let (sender, receiver) = split(ours)?;
    Ok((sender, receiver, theirs.into()))
}

/// The end of the guard, and the standard input for the command.
pub(super) fn accept() -> io::Result<(Sender<Report>, Receiver<Order>, OwnedFd)> {
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    rustix::net::recvmsg(&socket, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::empty())?;
    let received = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    // Unlike the received descriptor, a clone is closed when a program starts.
    let stdin = received.ok_or(io::ErrorKind::InvalidData)?.try_clone()?;
    let (sender, receiver) = split(socket)?;
    Ok((sender, receiver, stdin))
}
