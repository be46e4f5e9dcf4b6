//! The two text formats of metrics, and the choice between them by the header `Accept`.

use std::fmt::Write;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    OpenMetrics,
    /// The older text format of Prometheus.
    Prometheus,
}

impl Format {
    /// OpenMetrics, unless the client prefers `text/plain`.
    pub(super) fn accepted(accept: &str) -> Self {
        let plain = weight(accept, ["text/plain", "text/*", "*/*"]);
        let open = weight(accept, ["application/openmetrics-text", "application/*", "*/*"]);
        if plain > open { Self::Prometheus } else { Self::OpenMetrics }
    }

    pub(super) fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    /// Converts OpenMetrics to this format. The older one has no `# EOF`, and describes a counter by its full name.
    pub(super) fn convert(self, metrics: String) -> String {
        if self == Self::OpenMetrics {
            return metrics;
        }
        let mut text = String::new();
        for line in metrics.lines().filter(|line| *line != "# EOF") {
            let _ = match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
                ["#", kind, name, rest] if metrics.contains(&format!("\n# TYPE {name} counter\n")) => {
                    writeln!(text, "# {kind} {name}_total {rest}")
                }
                _ => writeln!(text, "{line}"),
            };
        }
        text
    }
}

/// The `q` that `accept` gives to the first of `ranges` that it contains, and how specific that range is.
fn weight(accept: &str, ranges: [&str; 3]) -> (f64, usize) {
    let quality = |range: &str| {
        let qualities = accept.split(',').filter_map(|entry| {
            let mut parts = entry.split(';').map(str::trim);
            parts.next().filter(|name| name.eq_ignore_ascii_case(range))?;
            Some(parts.find_map(|part| part.strip_prefix("q=")?.parse().ok()).unwrap_or(1.0))
        });
        qualities.reduce(f64::max)
    };
    ranges.into_iter().zip([3, 2, 1]).find_map(|(range, rank)| Some((quality(range)?, rank))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_gets_the_format_that_it_prefers() {
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.2,*/*;q=0.1";
        for accept in ["", "*/*", "image/png", prometheus, "text/plain;q=0, */*"] {
            assert_eq!(Format::accepted(accept), Format::OpenMetrics, "{accept}");
        }
        for accept in ["text/plain", "Text/Plain, */*", "text/*", "application/openmetrics-text; q=0.3, text/plain"] {
            assert_eq!(Format::accepted(accept), Format::Prometheus, "{accept}");
        }
    }

    #[test]
    fn older_format_names_counters_in_full() {
        let gauge = "# HELP b Some b.\n# TYPE b gauge\nb{key=\"# TYPE b counter\"} 2\n";
        let open = format!("# HELP a All a.\n# TYPE a counter\na_total 1\n{gauge}# EOF\n");
        let older = format!("# HELP a_total All a.\n# TYPE a_total counter\na_total 1\n{gauge}");
        assert_eq!(Format::Prometheus.convert(open), older);
    }
}
