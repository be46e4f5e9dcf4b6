//! The least that a server can do: it answers each read with `+OK`, and parses nothing. So its rate is the limit that
//! the kernel and the clients set. A client must send one short request at a time.

use crate::Result;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::spawn_local;

pub(crate) async fn serve(address: &str) -> Result<()> {
    let listener = TcpListener::bind(address).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        spawn_local(answer(stream));
    }
}

async fn answer(mut stream: TcpStream) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut request = [0; 1024];
    while stream.read(&mut request).await? > 0 {
        stream.write_all(b"+OK\r\n").await?;
    }
    Ok(())
}
