//! Builds the connection of each client on holdfast as the switch would, and closes it again.

use super::keys::check_database;
use super::servers::info_number;
use super::{Remarks, list};
use crate::tools::cli::migrate::error::{Error, Result};
use crate::tools::cli::migrate::proxy::Proxy;
use crate::tools::cli::migrate::relay::rebuild;
use crate::tools::cli::migrate::wire::Wire;
use crate::tools::cli::status::text;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinSet;

/// More at once would delay the relays.
const OPEN_MAX: usize = 32;

pub(super) async fn rehearse(
    proxy: &Rc<Proxy>,
    holdfast: &mut Wire,
    max_pause: Duration,
    remarks: &mut Remarks,
) -> Result<()> {
    let places = proxy.gate.places();
    let info = text(&holdfast.require(&[b"INFO", b"clients"]).await?);
    let free = info_number(&info, "maxclients").saturating_sub(info_number(&info, "connected_clients"));
    if places.len() as u64 > free {
        return Err(Error::NoConnections { needed: places.len() as u64, free });
    }
    let highest = proxy.traffic.borrow().databases.last().copied();
    check_database(holdfast, highest.unwrap_or(0)).await?;

    let mut stuck = BTreeSet::new();
    let mut closing = 0;
    for places in places.chunks(OPEN_MAX) {
        let mut open = JoinSet::new();
        for place in places {
            let session = place.session.borrow();
            stuck.extend((session.waiting_time() > max_pause).then(|| place.client.clone()));
            match session.steps(&proxy.route.target) {
                Some(steps) if steps.is_empty() => {}
                Some(steps) => drop(open.spawn_local(rebuild(Rc::clone(proxy), place.client.clone(), steps))),
                None => closing += 1,
            }
        }
        open.join_all().await.into_iter().try_for_each(|built| built.map(drop))?;
    }

    if let Some(clients) = list(stuck) {
        remarks.warn(format_args!(
            "the switch is cancelled as long as these clients wait for a slow request, or do not read: {clients}"
        ));
    }
    if closing > 0 {
        remarks.warn(format_args!("the switch closes {closing} connections, because they use CLIENT TRACKING"));
    }
    Ok(())
}
