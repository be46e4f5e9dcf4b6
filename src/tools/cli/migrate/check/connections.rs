//! Builds the connection of each client on the target as the switch would, and closes it again.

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
    target: &mut Wire,
    max_pause: Duration,
    remarks: &mut Remarks,
) -> Result<()> {
    let places = proxy.gate.places();
    let info = text(&target.call(&[b"INFO", b"clients"]).await?);
    let limit = info_number(&info, "maxclients");
    let free = limit.saturating_sub(info_number(&info, "connected_clients"));
    if limit != 0 && places.len() as u64 > free {
        return Err(Error::NoConnections { target: target.server, needed: places.len() as u64, free });
    }
    let highest = proxy.traffic.borrow().databases.last().copied();
    check_database(target, highest.unwrap_or(0)).await?;

    let mut stuck = BTreeSet::new();
    let mut causes = BTreeSet::new();
    let mut closing = 0;
    for places in places.chunks(OPEN_MAX) {
        let mut open = JoinSet::new();
        for place in places {
            let session = place.session.borrow();
            stuck.extend((session.waiting_time() > max_pause).then(|| place.client.clone()));
            match session.steps(proxy.route.address(target.server)) {
                Some(steps) if steps.is_empty() => {}
                Some(steps) => drop(open.spawn_local(rebuild(Rc::clone(proxy), place.client.clone(), steps))),
                None => closing += 1,
            }
        }
        for why in open.join_all().await.into_iter().filter_map(Result::err) {
            // One client is enough for each cause. A refused login has been reported already.
            let Error::CannotMove(_, cause) = &why else { return Err(why) };
            let is_login = matches!(**cause, Error::StepRefused { command: "AUTH", .. });
            if causes.insert(cause.to_string()) && !(is_login && remarks.has_login_problem()) {
                remarks.refuse(why);
            }
        }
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
