//! The page of limits, from the declarations in `limits.rs`.

use super::page::Page;
use crate::base::limits::{Limit, TOPICS};

const INTRODUCTION: &str = "\
These limits are built into holdfast; the [options](options.md) have those that you can configure. The names are those
of the constants in the source code, and 1 KB is 1,024 bytes. Safeguards against extreme input and internal timeouts
are described [in the source](../../src/base/limits/internal.rs).";

#[test]
fn page_is_current() {
    let mut page = Page::new("Limits", "src/base/limits.rs");
    page.block(INTRODUCTION);
    let row = |limit: &Limit| [format!("`{}`", limit.name), value(limit), limit.doc.trim().to_owned()];
    for (topic, limits) in TOPICS {
        page.block(&format!("## {topic}"));
        page.table(["limit", "value", "meaning"], limits.iter().map(row));
    }
    page.assert_current("limits.md");
}

/// The value in the largest unit that divides it.
fn value(limit: &Limit) -> String {
    let text = format!("{:?}", limit.value);
    let Ok(number) = text.parse::<i64>() else {
        // A duration, such as `4.7s`.
        let (number, unit) = text.split_at(text.find(char::is_alphabetic).expect("a unit"));
        return format!("{number} {unit}");
    };
    let has = |word| limit.name.split('_').any(|part| part == word);
    let units: &[(i64, &str)] = match number {
        _ if has("BYTES") => &[(1 << 30, "GB"), (1 << 20, "MB"), (1 << 10, "KB"), (1, "bytes")],
        _ if has("US") => &[(1_000_000, "s"), (1000, "ms"), (1, "us")],
        _ => return text,
    };
    let (factor, unit) = units.iter().find(|(factor, _)| number % factor == 0).expect("the last factor is 1");
    format!("{} {unit}", number / factor)
}
