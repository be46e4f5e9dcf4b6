//! The parts that the replies of all subcommands have in common.

use crate::lock::leases::clients::ClientLabel;
use crate::protocol::reply::Reply;

pub(super) fn text(text: &str) -> Reply {
    Reply::Bulk(text.as_bytes().to_vec())
}

pub(super) fn map(pairs: Vec<(&str, Reply)>) -> Reply {
    Reply::Map(pairs.into_iter().map(|(name, value)| (text(name), value)).collect())
}

/// The three fields that describe a client: 0 and empty strings if it is unknown.
pub(super) fn client_fields(client: Option<ClientLabel>) -> [(&'static str, Reply); 3] {
    let client = client.unwrap_or_default();
    [
        ("client-id", Reply::Int(client.id as i64)),
        ("client-addr", text(&client.addr)),
        ("client-name", Reply::Bulk(client.name)),
    ]
}
