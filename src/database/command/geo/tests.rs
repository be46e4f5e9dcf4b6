//! Transcripts of the geo commands. `redis-tests/compare` compares many more cases with Redis.

use crate::testing::transcript::{check, replay};

const CITIES: &str = "A: GEOADD cities 13.405 52.52 berlin 2.3522 48.8566 paris 16.3738 48.2082 vienna\nA= :3";

#[test]
fn members_have_positions_and_distances() {
    check(&format!(
        r#"{CITIES}
        A: GEOADD cities 181 0 nowhere
        A= -ERR invalid longitude,latitude pair 181.000000,0.000000
        A: GEOADD cities NX CH 0 0 berlin
        A= :0
        A: GEOPOS cities berlin missing
        A~ [["13.40500.*", "52.5.*"], *nil]
        A: GEOHASH cities berlin missing
        A~ ["u33dc0cpp.*0", nil]
        A: GEODIST cities berlin paris km
        A~ "877.7
        A: GEODIST cities berlin missing
        A= nil
        "#
    ));
}

#[test]
fn searches_return_or_store_the_members_in_an_area() {
    replay(&format!(
        r#"{CITIES}
        A: GEOSEARCH cities FROMMEMBER berlin BYRADIUS 600 km DESC
        A= ["vienna", "berlin"]
        A: GEOSEARCH cities FROMLONLAT 9 48.5 BYBOX 1200 200 km ASC
        A= ["paris", "vienna"]
        A: GEOSEARCH cities BYPOLYGON 3 5 47 14 54 14 47 ASC
        A= ["berlin"]
        A: GEORADIUSBYMEMBER_RO cities paris 2000 km COUNT 1 WITHDIST
        A= [["paris", "0.0000"]]
        A: SET near old PX 1000
        A= +OK
        A: GEOSEARCHSTORE near cities FROMMEMBER vienna BYRADIUS 600 km STOREDIST
        A= :2
        A: ZRANGE near 0 -1
        A= ["vienna", "berlin"]
        A: GEORADIUS cities 0 0 1 m STORE cities
        A= :0
        A: EXISTS cities
        A= :0
        "#
    ));
}

#[test]
fn each_destination_needs_a_right() {
    check(&format!(
        r#"{CITIES}
        A: ACL SETUSER u on nopass +@geo ~cities ~own
        A= +OK
        A: AUTH u x
        A= +OK
        A: GEORADIUS cities 13 52 600 km STORE own
        A= :2
        A: GEORADIUS cities 13 52 500 km STORE lock
        A~ -NOPERM
        A: GEORADIUS cities 13 52 500 km STOREDIST store
        A~ -NOPERM
        A: GEORADIUS cities 13 52 500 km STORE own STORE lock
        A= -ERR syntax error
        "#
    ));
}
