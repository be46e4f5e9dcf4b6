//! Where the subcommands and the agent reach a server, and how they connect to it.

use super::tls::Connector;
use std::path::PathBuf;
use std::{fmt, io};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

/// The client port of a server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Socket {
    Tcp { host: String, port: u16, uses_tls: bool },
    Unix(PathBuf),
}

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

impl Socket {
    /// `tls` is needed if this uses TLS.
    pub(crate) async fn connect(&self, tls: Option<&Connector>) -> io::Result<Box<dyn Stream>> {
        match self {
            Self::Unix(path) => Ok(Box::new(UnixStream::connect(path).await?)),
            Self::Tcp { host, port, .. } => self.open(TcpStream::connect((host.as_str(), *port)).await?, tls).await,
        }
    }

    /// Completes a connection to one of the addresses of this host.
    pub(crate) async fn open(&self, stream: TcpStream, tls: Option<&Connector>) -> io::Result<Box<dyn Stream>> {
        stream.set_nodelay(true)?;
        let Self::Tcp { host, uses_tls: true, .. } = self else { return Ok(Box::new(stream)) };
        Ok(Box::new(tls.expect("the client has loaded the certificates").connect(host, stream).await?))
    }
}

impl fmt::Display for Socket {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp { host, port, .. } if host.contains(':') => write!(out, "[{host}]:{port}"),
            Self::Tcp { host, port, .. } => write!(out, "{host}:{port}"),
            Self::Unix(path) => path.display().fmt(out),
        }
    }
}
