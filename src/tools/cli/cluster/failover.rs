//! `holdfast failover`: makes another node the leader.

use super::sentinel::Sentinel;
use super::{find_member, name_of, survey_with_leader};
use crate::execution::status::Role;
use crate::tools::cli::arguments::FailoverArguments;
use crate::tools::cli::outcome::Outcome;
use serde_json::json;

pub(in crate::tools::cli) async fn run(arguments: FailoverArguments) -> Result<Outcome, Outcome> {
    let before = survey_with_leader(&arguments.servers).await?;
    let target = match &arguments.node {
        Some(name) => Some(find_member(&before.status, name).await?),
        None => None,
    };
    if target.is_none_or(|node| node.role != Role::Leader) {
        let mut request = vec!["FAILOVER"];
        request.extend(target.and_then(|node| node.id.as_deref()).into_iter().flat_map(|id| ["TO", id]));
        Sentinel::connect(&before).await?.run(&request).await?;
    }
    let after = survey_with_leader(&arguments.servers).await?;
    let [previous, leader] = [&before, &after].map(|survey| survey.status.leader().map_or("", name_of));
    let result = json!({ "leader": leader, "previous": previous });
    Ok(Outcome::done(arguments.json, &result, format_args!("{leader} leads.")))
}
