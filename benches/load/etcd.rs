//! A client of the lock service of etcd. It writes its three protobuf messages itself.

use crate::{Client, Result};
use bytes::Bytes;
use h2::client::SendRequest;
use http::Request;
use tokio::net::TcpStream;

const LEASE_S: u64 = 3600;

pub(crate) struct Etcd {
    http: SendRequest<Bytes>,
    name: String,
    lease: u64,
}

fn number_field(tag: u8, mut value: u64) -> Vec<u8> {
    let mut field = vec![tag << 3];
    while value > 127 {
        field.push(value as u8 | 128);
        value >>= 7;
    }
    field.push(value as u8);
    field
}

fn text_field(tag: u8, text: &str) -> Vec<u8> {
    let mut field = number_field(tag, text.len() as u64);
    field[0] |= 2;
    [&field, text.as_bytes()].concat()
}

impl Etcd {
    /// Creates the one lease that all locks of this client use.
    pub(crate) async fn new(stream: TcpStream, number: usize, name: String) -> Result<Self> {
        let (http, connection) = h2::client::handshake(stream).await?;
        tokio::task::spawn_local(connection);
        let lease = u64::from(std::process::id()) << 16 | number as u64;
        let mut client = Self { http, name, lease };
        client
            .call("etcdserverpb.Lease/LeaseGrant", [number_field(1, LEASE_S), number_field(2, lease)].concat())
            .await?;
        Ok(client)
    }

    async fn call(&mut self, method: &str, message: Vec<u8>) -> Result<()> {
        let request = Request::post(format!("http://etcd/{method}"))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let (response, mut body) = self.http.send_request(request, false)?;
        body.send_data([&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat().into(), true)?;
        let mut reply = response.await?.into_body();
        while let Some(chunk) = reply.data().await {
            reply.flow_control().release_capacity(chunk?.len())?;
        }
        match reply.trailers().await? {
            Some(trailers) if trailers.get("grpc-status").is_some_and(|status| status == "0") => Ok(()),
            trailers => Err(format!("{method}: {trailers:?}").into()),
        }
    }
}

impl Client for Etcd {
    fn steps(&self) -> usize {
        2
    }

    async fn step(&mut self, index: usize) -> Result<()> {
        if index == 0 {
            self.call("v3lockpb.Lock/Lock", [text_field(1, &self.name), number_field(2, self.lease)].concat()).await
        } else {
            self.call("v3lockpb.Lock/Unlock", text_field(1, &format!("{}/{:x}", self.name, self.lease))).await
        }
    }
}
