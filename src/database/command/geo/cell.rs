//! Geohashes: how a point becomes the score of a sorted set, and which scores a search must read.
//!
//! A grid of level `n` divides the map into 2^n columns and 2^n rows. The hash of a cell interleaves the bits of its
//! column and its row. The score of a point is the hash of its cell at level 26, so each cell is a range of scores.

use super::sphere::{Area, Bounds, Point};
use smallvec::SmallVec;
use std::ops::Range;

pub(super) const LONGITUDE_MAX: f64 = 180.0;
/// Where the square map of the Web Mercator projection ends.
pub(super) const LATITUDE_MAX: f64 = 85.051_128_78;

/// Half of the width of that map.
const HALF_MAP_M: f64 = 20_037_726.37;
const FINEST_LEVEL: u32 = 26;

/// The steps to the east and to the north that lead to a cell and its neighbours. Their order is that of an unsorted
/// reply of Redis.
const STEPS: [(i32, i32); 9] = [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Cell {
    level: u32,
    column: u32,
    row: u32,
}

impl Cell {
    /// The cell of `point` on a map that ends at `latitude_max`.
    fn containing(point: Point, level: u32, latitude_max: f64) -> Self {
        let index = |angle: f64, max: f64| ((angle + max) / (2.0 * max) * f64::from(1u32 << level)) as u32;
        Self { level, column: index(point.longitude, LONGITUDE_MAX), row: index(point.latitude, latitude_max) }
    }

    fn hash(self) -> u64 {
        spread(self.column) << 1 | spread(self.row)
    }

    fn scores(self) -> Range<f64> {
        let score = |hash: u64| (hash << (2 * (FINEST_LEVEL - self.level))) as f64;
        score(self.hash())..score(self.hash() + 1)
    }

    fn bounds(self) -> Bounds {
        let angle = |index: f64, max: f64| index / f64::from(1u32 << self.level) * (2.0 * max) - max;
        let corner = |step: f64| Point {
            longitude: angle(f64::from(self.column) + step, LONGITUDE_MAX),
            latitude: angle(f64::from(self.row) + step, LATITUDE_MAX),
        };
        Bounds { south_west: corner(0.0), north_east: corner(1.0) }
    }

    /// A step beyond an edge of the map leads to the opposite edge.
    fn neighbour(self, (east, north): (i32, i32)) -> Self {
        let moved = |index: u32, by| if by == 0 { index } else { index.wrapping_add_signed(by) % (1 << self.level) };
        Self { column: moved(self.column, east), row: moved(self.row, north), ..self }
    }
}

/// For each width from 32 bits down to 1, the bits that are in use if groups of this width alternate with gaps.
const GROUPS: [(u32, u64); 6] = [
    (32, 0x0000_0000_ffff_ffff),
    (16, 0x0000_ffff_0000_ffff),
    (8, 0x00ff_00ff_00ff_00ff),
    (4, 0x0f0f_0f0f_0f0f_0f0f),
    (2, 0x3333_3333_3333_3333),
    (1, 0x5555_5555_5555_5555),
];

/// Moves bit `n` to bit `2n`.
fn spread(index: u32) -> u64 {
    GROUPS[1..].iter().fold(index.into(), |bits: u64, (width, mask)| (bits | bits << width) & mask)
}

/// Moves bit `2n` to bit `n`, and drops the odd bits.
fn gather(bits: u64) -> u32 {
    GROUPS.iter().rfold(bits, |bits, (width, mask)| bits & mask | (bits & mask) >> width) as u32
}

/// The score of a valid point.
pub(super) fn score_of(point: Point) -> u64 {
    Cell::containing(point, FINEST_LEVEL, LATITUDE_MAX).hash()
}

/// The middle of the cell with this score. ZADD can store any score, and each gives a valid point.
pub(super) fn point_of(score: f64) -> Point {
    let hash = (score as i64).cast_unsigned();
    let cell = Cell { level: FINEST_LEVEL, column: gather(hash >> 1), row: gather(hash) };
    let Bounds { south_west, north_east } = cell.bounds();
    Point {
        longitude: ((south_west.longitude + north_east.longitude) / 2.0).min(LONGITUDE_MAX),
        latitude: ((south_west.latitude + north_east.latitude) / 2.0).min(LATITUDE_MAX),
    }
}

/// The standard geohash, whose map ends at the poles. The 52 bits do not fill the last character, which is always `0`.
pub(super) fn geohash_text(point: Point) -> [u8; 11] {
    const ALPHABET: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
    let hash = Cell::containing(point, FINEST_LEVEL, 90.0).hash();
    std::array::from_fn(|at| if at < 10 { ALPHABET[(hash >> (47 - 5 * at)) as usize % 32] } else { b'0' })
}

/// A level whose cells are a few times as large as `reach_m`. Cells are narrower near the poles.
fn level_for(reach_m: f64, latitude: f64) -> u32 {
    let doublings = std::iter::successors(Some(reach_m), |reach_m| Some(reach_m * 2.0));
    let halvings = doublings.take(64).take_while(|reach_m| *reach_m < HALF_MAP_M).count() as u32;
    let margin = 1 + u32::from(latitude.abs() > 66.0) + u32::from(latitude.abs() > 80.0);
    halvings.saturating_sub(margin).clamp(1, FINEST_LEVEL)
}

/// The ranges of scores of at most nine cells that cover the area.
pub(super) fn covering_scores(area: &Area) -> impl Iterator<Item = Range<f64>> {
    let Bounds { south_west, north_east } = area.bounds();
    // For each direction, how far the cell extends beyond the area.
    let margin = |cell: Cell, step| match step {
        (1, 0) => cell.bounds().north_east.longitude - north_east.longitude,
        (0, 1) => cell.bounds().north_east.latitude - north_east.latitude,
        (-1, 0) => south_west.longitude - cell.bounds().south_west.longitude,
        (0, -1) => south_west.latitude - cell.bounds().south_west.latitude,
        _ => 0.0,
    };
    let mut middle = Cell::containing(area.center, level_for(area.reach_m(), area.center.latitude), LATITUDE_MAX);
    if middle.level > 1 && STEPS.into_iter().any(|step| margin(middle.neighbour(step), step) < 0.0) {
        middle = Cell::containing(area.center, middle.level - 1, LATITUDE_MAX);
    }
    let mut cells: SmallVec<Cell, 9> = SmallVec::new();
    for (east, north) in STEPS {
        let is_outside = middle.level > 1 && (margin(middle, (east, 0)) > 0.0 || margin(middle, (0, north)) > 0.0);
        let cell = middle.neighbour((east, north));
        if !is_outside && !cells.contains(&cell) {
            cells.push(cell);
        }
    }
    cells.into_iter().map(Cell::scores)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_stored_point_moves_by_less_than_half_a_metre(longitude in -180.0..=180.0, latitude in -85.05..=85.05) {
            let point = Point { longitude, latitude };
            prop_assert!(point_of(score_of(point) as f64).distance_m(point) < 0.5);
        }

        #[test]
        fn each_score_gives_a_valid_point(score in prop::num::f64::ANY) {
            let point = point_of(score);
            prop_assert!(point.longitude.abs() <= LONGITUDE_MAX && point.latitude.abs() <= LATITUDE_MAX);
        }
    }
}
