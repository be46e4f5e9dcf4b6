//! Settings that apply to all nodes of a cluster.

use super::implied::Given;
use super::{Config, table};
use std::collections::BTreeMap;

impl Config {
    /// The settings among `names` that apply to all nodes of a cluster, with their values in the format of CONFIG GET.
    pub(crate) fn cluster_values(&self, names: &[&[u8]]) -> Vec<(&'static str, Vec<u8>)> {
        let rows = names.iter().filter_map(|name| table::find(name)).filter(|(_, row, _)| row.replicated);
        rows.map(|(index, row, _)| (row.name, row.kind.format(&self.values[index]))).collect()
    }

    /// Gives each setting that applies to all nodes of a cluster its value in `stored`, or the one in `own` if there is
    /// none. Returns the names of the settings that this has changed, and a text for each value that is unknown or
    /// invalid. Such a setting gets the value in `own`, too.
    pub(crate) fn adopt(
        &mut self,
        own: &Self,
        stored: &BTreeMap<Box<[u8]>, Box<[u8]>>,
    ) -> (Vec<&'static str>, Vec<String>) {
        let is_known = |name: &[u8]| table::rows().any(|(_, row)| row.replicated && row.name.as_bytes() == name);
        let unknown = stored.keys().filter(|name| !is_known(name));
        let mut errors: Vec<_> = unknown.map(|name| String::from_utf8_lossy(name).into_owned()).collect();
        let mut changed = Vec::new();
        for (index, row) in table::rows().filter(|(_, row)| row.replicated) {
            let before = self.values[index].clone();
            let adopted = stored.get(row.name.as_bytes()).map(|value| self.assign(index, row, &row.kind.words(value)));
            if let Some(Err(error)) = &adopted {
                errors.push(format!("{}: {error}", row.name));
            }
            if !matches!(adopted, Some(Ok(_))) {
                let own_value = row.kind.format(&own.values[index]);
                self.assign(index, row, &row.kind.words(&own_value)).expect("it is valid");
                let flag = Given::of(row.name);
                self.given.set(flag, own.given.contains(flag));
            }
            if self.values[index] != before {
                changed.push(row.name);
            }
        }
        (changed, errors)
    }
}
