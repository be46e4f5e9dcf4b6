//! The figures as a Markdown table and as a chart.

use crate::load::Run;
use std::fmt::Write;
use std::io;

/// The results of one server in all rounds of a workload.
#[derive(Clone, Default)]
pub(crate) struct Figures {
    /// Operations per second, one value for each round.
    pub(crate) rates: Vec<f64>,
    /// CPU time of the server for each operation in microseconds, one value for each round.
    pub(crate) cpu_us: Vec<f64>,
    /// The 99th percentile of the latency in milliseconds, one value for each round.
    pub(crate) p99_ms: Vec<f64>,
}

impl Figures {
    /// Adds one round. `cpu_seconds` returns the CPU time that the server has used so far.
    pub(crate) fn measure(
        &mut self,
        cpu_seconds: impl Fn() -> f64,
        run: impl FnOnce() -> io::Result<Run>,
    ) -> io::Result<()> {
        let before = cpu_seconds();
        run().map(|run| self.add(&run, cpu_seconds() - before))
    }

    pub(crate) fn add(&mut self, run: &Run, cpu_seconds: f64) {
        self.rates.push(run.operations as f64 / run.took.as_secs_f64());
        self.cpu_us.push(cpu_seconds * 1e6 / run.operations as f64);
        self.p99_ms.push(run.waits.value_at_quantile(0.99) as f64 / 1e6);
    }
}

/// One workload: the results of holdfast, then those of each other server.
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) figures: Vec<Figures>,
}

pub(crate) fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    match sorted.len() {
        0 => f64::NAN,
        count if count % 2 == 1 => sorted[count / 2],
        count => f64::midpoint(sorted[count / 2 - 1], sorted[count / 2]),
    }
}

/// How many times better the first server is, as the median of the rounds.
pub(crate) fn ratio(ours: &[f64], theirs: &[f64], more_is_better: bool) -> f64 {
    let each = ours.iter().zip(theirs).map(|(ours, theirs)| if more_is_better { ours / theirs } else { theirs / ours });
    median(&each.collect::<Vec<f64>>())
}

/// A group of columns: its unit, decimal places, whether more is better, and the values of a server.
type Column = (&'static str, usize, bool, fn(&Figures) -> &[f64]);

const COLUMNS: &[Column] = &[
    ("CPU us", 2, false, |figures| &figures.cpu_us),
    ("ops/s", 0, true, |figures| &figures.rates),
    ("p99 ms", 3, false, |figures| &figures.p99_ms),
];

/// The table of workloads: medians, and for each other server how many times better holdfast is. With more than two
/// servers, each unit has a table of its own.
pub(crate) fn table(servers: &[&str], rows: &[Row]) -> String {
    let units_per_table = if servers.len() > 2 { 1 } else { COLUMNS.len() };
    COLUMNS.chunks(units_per_table).map(|columns| table_of(columns, servers, rows)).collect::<Vec<_>>().join("\n")
}

fn table_of(columns: &[Column], servers: &[&str], rows: &[Row]) -> String {
    let mut text = String::from("| workload |");
    for (unit, ..) in columns {
        servers.iter().for_each(|name| write!(text, " {name} {unit} |").expect("a string"));
    }
    text.push_str("\n|---|");
    text.push_str(&"---:|".repeat(columns.len() * servers.len()));
    text.push('\n');
    for row in rows {
        write!(text, "| {} |", row.name).expect("a string");
        for (_, digits, more_is_better, values) in columns {
            let ours = values(&row.figures[0]);
            write!(text, " {:.digits$} |", median(ours)).expect("a string");
            for theirs in row.figures[1..].iter().map(values) {
                let ratio = ratio(ours, theirs, *more_is_better);
                write!(text, " {:.digits$} ({ratio:.2}x) |", median(theirs)).expect("a string");
            }
        }
        text.push('\n');
    }
    text
}

/// A narrow table: the medians of holdfast, each with its ratio to the other server that is best in this unit.
pub(crate) fn against_the_best(rows: &[Row]) -> String {
    let units: Vec<_> = COLUMNS.iter().map(|(unit, ..)| *unit).collect();
    let mut text = format!("| workload | {} |\n|---|{}\n", units.join(" | "), "---:|".repeat(units.len()));
    for row in rows {
        let cell = |(_, digits, more_is_better, values): &Column| {
            let ours = values(&row.figures[0]);
            let ratios = row.figures[1..].iter().map(|theirs| ratio(ours, values(theirs), *more_is_better));
            format!("{:.digits$} ({:.2}x)", median(ours), ratios.fold(f64::NAN, f64::min))
        };
        let cells: Vec<_> = COLUMNS.iter().map(cell).collect();
        writeln!(text, "| {} | {} |", row.name, cells.join(" | ")).expect("a string");
    }
    text
}

/// The CPU ratios as horizontal bars, with a line where both are equal.
pub(crate) fn chart(servers: &[&str], rows: &[Row]) -> String {
    const LEFT: f64 = 330.0;
    const UNIT: f64 = 90.0;
    const BAR: f64 = 11.0;
    const COLOURS: [&str; 3] = ["#c6302b", "#3066c6", "#5a9e3c"];
    let rivals = &servers[1..];
    let height_of_row = BAR.mul_add(rivals.len() as f64, 9.0);
    let height = height_of_row.mul_add(rows.len() as f64, 60.0);
    let mut text = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"900\" height=\"{height:.0}\" \
         font-family=\"sans-serif\" font-size=\"12\">\n<rect width=\"100%\" height=\"100%\" fill=\"white\"/>\n\
         <text x=\"10\" y=\"18\" font-weight=\"bold\">Server CPU time per operation, relative to holdfast</text>\n"
    );
    for (index, name) in rivals.iter().enumerate() {
        let (x, colour) = (150.0_f64.mul_add(index as f64, LEFT), COLOURS[index % COLOURS.len()]);
        writeln!(text, "<rect x=\"{x}\" y=\"26\" width=\"10\" height=\"10\" fill=\"{colour}\"/>").expect("a string");
        writeln!(text, "<text x=\"{}\" y=\"35\">{name}</text>", x + 15.0).expect("a string");
    }
    for (index, row) in rows.iter().enumerate() {
        let top = height_of_row.mul_add(index as f64, 48.0);
        let label = top + height_of_row / 2.0;
        writeln!(text, "<text x=\"{}\" y=\"{label:.0}\" text-anchor=\"end\">{}</text>", LEFT - 8.0, row.name)
            .expect("a string");
        for (place, rival) in row.figures[1..].iter().enumerate() {
            let ratio = ratio(&row.figures[0].cpu_us, &rival.cpu_us, false);
            let y = BAR.mul_add(place as f64, top);
            let width = (ratio * UNIT).min(540.0);
            let colour = COLOURS[place % COLOURS.len()];
            writeln!(text, "<rect x=\"{LEFT}\" y=\"{y}\" width=\"{width:.1}\" height=\"9\" fill=\"{colour}\"/>")
                .expect("a string");
            let (x, y) = (LEFT + width + 4.0, y + 9.0);
            writeln!(text, "<text x=\"{x:.1}\" y=\"{y}\" font-size=\"10\">{ratio:.2}x</text>").expect("a string");
        }
    }
    let x = LEFT + UNIT;
    writeln!(
        text,
        "<line x1=\"{x}\" y1=\"42\" x2=\"{x}\" y2=\"{height:.0}\" stroke=\"black\" stroke-dasharray=\"3\"/>"
    )
    .expect("a string");
    text.push_str("</svg>\n");
    text
}
