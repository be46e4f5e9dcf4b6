//! [`Examples`]: the keys that a message names. One key stands for all with its name.

use crate::base::secrets::hash_secrets_except_numbers;
use crate::lock::recognition::naming::{Name, name_of};
use crate::tools::cli::entry::shown;
use std::collections::BTreeMap;

const NAMES_MAX: usize = 1000;

#[derive(Debug, Clone, Default)]
pub(super) struct Examples(BTreeMap<Name, Vec<u8>>);

impl Examples {
    pub(super) fn add(&mut self, key: &[u8]) {
        if self.0.len() < NAMES_MAX {
            self.0.entry(name_of(key)).or_insert_with(|| key.to_vec());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.0.values().map(Vec::as_slice)
    }

    pub(super) fn has_name(&self, name: &Name) -> bool {
        self.0.contains_key(name)
    }

    /// `None` without any. Other keys with the same name may move, so the name alone could mislead.
    pub(super) fn list(&self) -> Option<String> {
        let describe = |(name, key): (&Name, &Vec<u8>)| {
            if name[..] == key[..] {
                shown(name)
            } else {
                format!("{} ({})", shown(name), shown(&hash_secrets_except_numbers(key)))
            }
        };
        (!self.0.is_empty()).then(|| Vec::from_iter(self.0.iter().map(describe)).join(", "))
    }
}
