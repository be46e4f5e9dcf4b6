//! `holdfast locks`.

use super::{Running, client, lock, run, wait_for_waiters};
use crate::harness::Server;
use serde_json::{Value, json};

#[test]
fn each_lock_has_one_line_or_one_json_object() {
    let server = Server::start(&[]);
    let mut holder = server.connect();
    assert_eq!(holder.ask("CLIENT SETNAME billing"), "+OK");
    let token = holder.ask("LOCK 订单:42 worker-a PX 600000")[1..].to_owned();
    assert!(holder.ask(r#"LOCK "a\nb\x1b[2J" worker-b PX 600000"#).starts_with(':'));
    let _waiter = Running::start(&mut lock(server.port, "订单:42", "true"));
    wait_for_waiters(&server, "订单:42", 1);

    let table = run(&mut client(server.port, "locks --order waiters")).output;
    let rows: Vec<Vec<&str>> = table.lines().map(|line| line.split_whitespace().collect()).collect();
    let [titles, first, second] = &rows[..] else { panic!("{table}") };
    assert_eq!(titles.join(" "), "KEY DB KIND OWNER TOKEN HELD LEFT WAITERS CLIENT");
    assert_eq!(first[..5], ["订单:42", "0", "lock", "worker-a", &token]);
    assert_eq!(first[7..], ["1", &holder.socket.local_addr().expect("an address").to_string(), "(billing)"]);
    assert_eq!(second[0], r"a\nb\u{1b}[2J");

    let keys = |words: &str| -> Value {
        let locks: Vec<Value> = serde_json::from_str(&run(&mut client(server.port, words)).output).expect("JSON");
        locks.iter().map(|lock| json!([lock["key"], lock["waiters"]])).collect()
    };
    assert_eq!(keys("locks --json --match a*"), json!([["a\nb\x1b[2J", 0]]));
    assert_eq!(keys("locks --json --order waiters --count 1"), json!([["订单:42", 1]]));
    assert_eq!(keys("locks --json --match none"), json!([]));
}

#[test]
fn lock_without_a_lease_and_lock_with_several_holders_are_marked() {
    let server = Server::start(&[]);
    let mut holder = server.connect();
    assert_eq!(holder.ask("SETNX stuck:lock worker-a"), ":1");
    for reader in ["a", "b", "c"] {
        assert!(holder.ask(&format!("LOCK report {reader} PX 600000 SHARED")).starts_with(':'));
    }
    let table = run(&mut client(server.port, "locks")).output;
    let has = |key: &str, text: &str| table.lines().any(|line| line.starts_with(key) && line.contains(text));
    assert!(has("stuck:lock", "never expires") && has("report", "(+2)"), "{table}");
}

#[test]
fn statistics_count_a_wait_that_is_given_up() {
    let server = Server::start(&[]);
    let mut holder = server.connect();
    for key in ["orders:1", "orders:2", "stock:7"] {
        assert!(holder.ask(&format!("LOCK {key} a PX 600000")).starts_with(':'));
    }
    assert_eq!(holder.ask("LOCK stock:7 b PX 1000 BLOCK 20"), "nil");
    assert_eq!(holder.ask("UNLOCK stock:7 b"), ":0");
    let table = run(&mut client(server.port, "locks --stats --minutes 5")).output;
    let rows: Vec<String> =
        table.lines().map(|line| line.split_whitespace().take(3).collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(rows, ["NAME GRANTED GAVE-UP", "stock:* 1 1", "orders:* 2 0"], "{table}");
    let json = run(&mut client(server.port, "locks --stats --json --match stock*")).output;
    let stats: Value = serde_json::from_str(&json).expect("JSON");
    assert_eq!(stats["found"][0]["minutes"][0]["busiest-key"], "stock:7", "{json}");
}

#[test]
fn a_list_that_may_be_incomplete_says_so() {
    let server = Server::start(&[]);
    let script = "for i = 1, 501 do redis.call('SET', 'lock:' .. i, 'a', 'NX', 'PX', 600000) end";
    assert_eq!(server.connect().ask(&format!("EVAL \"{script}\" 0")), "nil");
    let ended = run(&mut client(server.port, "locks"));
    assert_eq!((ended.code, ended.output.lines().count()), (0, 501));
    assert!(ended.errors.contains("the first 500 locks"), "{}", ended.errors);
    let all = run(&mut client(server.port, "locks --all"));
    assert_eq!((all.code, all.output.lines().count(), &*all.errors), (0, 502, ""));
}

#[test]
fn string_that_gets_no_time_after_an_outage_shows_the_pattern_that_helps() {
    let server = Server::start(&[]);
    assert_eq!(server.connect().ask("SET orders:42 a NX PX 600000"), "+OK");
    let advice = || run(&mut client(server.port, "locks orders:42")).output;
    assert!(
        advice().ends_with("no time to renew.\nAdd a pattern for it to the option lock-names, such as 'orders:*'.\n")
    );

    assert_eq!(server.connect().ask("CONFIG SET lock-names orders:*"), "+OK");
    assert!(advice().ends_with("this lock gets time to renew.\n"));
}

#[test]
fn one_lock_shows_its_holders_its_queue_and_its_earlier_holds() {
    let server = Server::start(&[]);
    let mut holder = server.connect();
    for request in ["LOCK k1 other PX 60000", "UNLOCK k1 other", "LOCK k[1] first PX 60000", "UNLOCK k[1] first"] {
        assert!(holder.ask(request).starts_with(':'));
    }
    assert!(holder.ask("LOCK k[1] second PX 600000").starts_with(':'));
    let _waiter = Running::start(&mut lock(server.port, "--owner-prefix third k[1]", "true"));
    wait_for_waiters(&server, "k[1]", 1);
    let locks = |words: &str| run(&mut client(server.port, &format!("locks {words}")));

    let text = locks("k[1]").output;
    let places = ["Holders:", "second", "Queue:", "third:", "Earlier holds:", "first"].map(|part| text.find(part));
    assert!(places[0].is_some() && places.is_sorted() && !text.contains("other"), "{text}");
    assert!(text.ends_with("\nAfter an outage, this lock gets time to renew.\n"), "{text}");
    let found = locks("k[1] --json").json();
    assert_eq!([&found["lock"]["holders"][0]["owner"], &found["history"][0]["owner"]], ["second", "first"]);
    let free = locks("k1");
    assert!(free.code == 1 && free.output.contains("other") && free.errors.contains("not held"), "{free:?}");

    assert_eq!(locks("--json --owner sec*").json()[0]["key"], "k[1]");
    assert_eq!(locks("--json --owner first").json(), json!([]));
    assert_eq!(locks("--json --history --owner other").json()[0]["key"], "k1");
    locks("--deadlocks").assert_is(0, "No deadlocks.\n");
}
