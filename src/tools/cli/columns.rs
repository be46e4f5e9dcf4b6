//! Aligns the cells of a table for a terminal.

use unicode_width::UnicodeWidthStr;

/// The cell for a value that a row does not have.
const NONE: &str = "-";

#[derive(Clone, Copy)]
pub(super) enum Align {
    Left,
    Right,
}

/// Title, alignment, and the text of a cell.
pub(super) type Column<Cell> = (&'static str, Align, Cell);

/// A line with the titles, and one for each row.
pub(super) fn table<Item: Copy>(columns: &[Column<impl Fn(Item) -> Option<String>>], rows: &[Item]) -> String {
    let mut lines = vec![String::new(); 1 + rows.len()];
    for (title, align, cell) in columns {
        let cells = rows.iter().map(|row| cell(*row).unwrap_or_else(|| NONE.to_owned()));
        let cells: Vec<String> = [(*title).to_owned()].into_iter().chain(cells).collect();
        let width = cells.iter().map(|cell| cell.width()).max().unwrap_or(0);
        for (line, cell) in lines.iter_mut().zip(&cells) {
            let padding = " ".repeat(width - cell.width());
            line.extend(match align {
                Align::Left => [cell.as_str(), &padding, "  "],
                Align::Right => [padding.as_str(), cell, "  "],
            });
        }
    }
    lines.iter().flat_map(|line| [line.trim_end(), "\n"]).collect()
}
