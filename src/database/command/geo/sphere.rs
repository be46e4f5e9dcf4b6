//! Points and shapes on the Earth, which is a sphere here. Angles are in degrees and lengths in metres.
//!
//! Sines and their inverses may differ in the last bit between machines. So no effect in the journal depends on them.

use std::f64::consts::PI;

/// The radius that Redis uses, so that distances are the same.
const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
const RADIANS_PER_DEGREE: f64 = PI / 180.0;

fn radians(degrees: f64) -> f64 {
    degrees * RADIANS_PER_DEGREE
}

fn degrees(radians: f64) -> f64 {
    radians / RADIANS_PER_DEGREE
}

#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Point {
    /// The length of the shortest path, by the haversine formula.
    pub(super) fn distance_m(self, other: Self) -> f64 {
        let (from, to) = (radians(self.latitude), radians(other.latitude));
        let across = ((radians(other.longitude) - radians(self.longitude)) / 2.0).sin();
        if across == 0.0 {
            return EARTH_RADIUS_M * (to - from).abs();
        }
        let along = ((to - from) / 2.0).sin();
        2.0 * EARTH_RADIUS_M * (along * along + from.cos() * to.cos() * across * across).sqrt().min(1.0).asin()
    }
}

/// An area between two meridians and two parallels. It may extend beyond the valid coordinates.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    pub(super) south_west: Point,
    pub(super) north_east: Point,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Shape {
    Circle {
        radius_m: f64,
    },
    Box {
        width_m: f64,
        height_m: f64,
    },
    /// The vertices. The edges are straight lines on a map of longitudes and latitudes.
    Polygon(Vec<Point>),
}

/// The area of a search.
pub(super) struct Area {
    /// Distances count from here.
    pub(super) center: Point,
    pub(super) shape: Shape,
}

impl Area {
    /// The distance of `point` from the center; `None` if the point is outside.
    pub(super) fn distance_within_m(&self, point: Point) -> Option<f64> {
        let is_inside = match &self.shape {
            Shape::Circle { radius_m } => return Some(self.center.distance_m(point)).filter(|found| found <= radius_m),
            Shape::Box { width_m, height_m } => {
                let corner = Point { longitude: self.center.longitude, ..point };
                corner.distance_m(self.center) <= height_m / 2.0 && point.distance_m(corner) <= width_m / 2.0
            }
            Shape::Polygon(vertices) => is_in_polygon(point, vertices),
        };
        is_inside.then(|| self.center.distance_m(point))
    }

    /// The approximate distance from the center to the farthest point of the area.
    pub(super) fn reach_m(&self) -> f64 {
        match &self.shape {
            Shape::Circle { radius_m } => *radius_m,
            Shape::Box { width_m, height_m } => (width_m / 2.0).hypot(height_m / 2.0),
            Shape::Polygon(_) => {
                let Bounds { south_west, north_east } = self.bounds();
                let north_west = Point { longitude: south_west.longitude, ..north_east };
                let south_east = Point { longitude: north_east.longitude, ..south_west };
                let corners = [south_west, north_east, north_west, south_east];
                corners.into_iter().map(|corner| self.center.distance_m(corner)).fold(0.0, f64::max)
            }
        }
    }

    pub(super) fn bounds(&self) -> Bounds {
        let (half_width_m, half_height_m) = match &self.shape {
            Shape::Circle { radius_m } => (*radius_m, *radius_m),
            Shape::Box { width_m, height_m } => (width_m / 2.0, height_m / 2.0),
            Shape::Polygon(vertices) => {
                let extreme = |choose: fn(f64, f64) -> f64| {
                    vertices.iter().fold(vertices[0], |a, b| Point {
                        longitude: choose(a.longitude, b.longitude),
                        latitude: choose(a.latitude, b.latitude),
                    })
                };
                return Bounds { south_west: extreme(f64::min), north_east: extreme(f64::max) };
            }
        };
        let Point { longitude, latitude } = self.center;
        let up = degrees(half_height_m / EARTH_RADIUS_M);
        // The edge that is nearer to a pole spans more meridians.
        let across = degrees(half_width_m / EARTH_RADIUS_M / radians(latitude.abs() + up).cos());
        Bounds {
            south_west: Point { longitude: longitude - across, latitude: latitude - up },
            north_east: Point { longitude: longitude + across, latitude: latitude + up },
        }
    }
}

/// The point of the surface above the mean of the vertices.
pub(super) fn centroid(vertices: &[Point]) -> Point {
    let [x, y, z] = vertices.iter().fold([0.0; 3], |[x, y, z], vertex| {
        let (longitude, latitude) = (radians(vertex.longitude), radians(vertex.latitude));
        [x + latitude.cos() * longitude.cos(), y + latitude.cos() * longitude.sin(), z + latitude.sin()]
    });
    Point { longitude: degrees(y.atan2(x)), latitude: degrees(z.atan2(x.hypot(y))) }
}

/// Whether a ray from `point` to the east crosses an odd number of edges.
fn is_in_polygon(point: Point, vertices: &[Point]) -> bool {
    let crosses = |(a, b): &(&Point, &Point)| {
        (a.latitude > point.latitude) != (b.latitude > point.latitude)
            && point.longitude
                < (b.longitude - a.longitude) * (point.latitude - a.latitude) / (b.latitude - a.latitude) + a.longitude
    };
    vertices.iter().cycle().skip(1).zip(vertices).filter(crosses).count() % 2 == 1
}
