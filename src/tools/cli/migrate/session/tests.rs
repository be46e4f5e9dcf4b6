//! Plays the requests of a client and the replies of Redis.

use super::*;
use crate::tools::cli::entry::shown;
use crate::tools::cli::frames::leading_strings;
use crate::tools::cli::migrate::samples::Sample;

#[derive(Default)]
struct Stage {
    session: Session,
    traffic: Traffic,
}

impl Stage {
    fn send(&mut self, request: &str) -> Option<String> {
        let argv: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
        self.session.send(&argv, &mut self.traffic).map(|other| words(&other))
    }

    fn receive(&mut self, lines: &str) -> bool {
        self.shown(lines).is_some()
    }

    fn shown(&mut self, lines: &str) -> Option<String> {
        let frame = format!("{}\r\n", lines.replace(' ', "\r\n"));
        let shown = self.session.receive(frame.as_bytes(), &mut self.traffic)?;
        Some(String::from_utf8_lossy(&shown).replace("\r\n", " "))
    }

    fn play(&mut self, dialogue: &[(&str, &str)]) {
        for (request, reply) in dialogue {
            self.send(request);
            assert!(self.receive(reply) && !self.session.has_open_requests(), "{request}");
        }
    }

    fn samples(&self) -> Vec<String> {
        let describe = |it: &Sample| format!("{}: {}", shown(&it.user), shown(&it.request.argv().join(&b' ')));
        let mut samples = Vec::from_iter(self.traffic.samples.iter().map(describe));
        samples.sort();
        samples
    }

    fn steps(&self) -> Vec<String> {
        self.steps_with("holdfast")
    }

    fn steps_with(&self, url: &str) -> Vec<String> {
        let steps = self.session.steps(&Address::parse(url).expect("a URL"));
        steps.expect("it can move").iter().map(|step| words(&step.request)).collect()
    }
}

fn words(request: &[u8]) -> String {
    String::from_utf8_lossy(&Vec::from_iter(leading_strings(request)).join(&b' ')).into_owned()
}

#[test]
fn only_requests_that_succeeded_are_repeated() {
    let mut stage = Stage::default();
    stage.play(&[("HELLO 3 AUTH app old SETNAME web", "%0"), ("SELECT 2", "+OK"), ("AUTH app new", "+OK")]);
    stage.play(&[("AUTH app wrong", "-WRONGPASS"), ("SELECT 99", "-ERR")]);
    assert_eq!(stage.steps(), ["AUTH app new", "HELLO 3 SETNAME web", "SELECT 2"]);
    stage.play(&[("MULTI", "+OK"), ("SELECT 3", "+QUEUED"), ("EXEC", "*1 +OK")]);
    stage.play(&[("MULTI", "+OK"), ("SELECT 4", "+QUEUED"), ("EXEC", "_")]);
    assert_eq!(stage.steps()[2], "SELECT 3");
    stage.play(&[("RESET", "+RESET")]);
    assert!(stage.steps().is_empty());
}

#[test]
fn open_transaction_keeps_its_requests_and_its_error() {
    let mut stage = Stage::default();
    stage.play(&[("WATCH a", "+OK"), ("MULTI", "+OK"), ("BLPOP a 0", "+QUEUED"), ("SET a b", "-OOM")]);
    assert_eq!(stage.steps(), ["WATCH holdfast:migrate", "MULTI", "BLPOP a 0", "REFUSED-BY-REDIS"]);
    assert!(stage.session.is_in_transaction());
}

#[test]
fn login_of_the_client_replaces_that_of_the_proxy_after_a_watch() {
    let mut stage = Stage::default();
    stage.play(&[("WATCH a", "+OK")]);
    assert_eq!(stage.steps_with("admin:key@holdfast"), ["AUTH admin key", "WATCH holdfast:migrate", "AUTH default "]);
    stage.play(&[("AUTH app secret", "+OK")]);
    assert_eq!(stage.steps_with("admin:key@holdfast"), ["AUTH admin key", "WATCH holdfast:migrate", "AUTH app secret"]);
    stage.play(&[("UNWATCH", "+OK")]);
    assert_eq!(stage.steps_with("admin:key@holdfast"), ["AUTH app secret"]);
}

#[test]
fn replies_name_no_other_server() {
    let mut stage = Stage::default();
    for (request, reply, shown) in [
        (
            "INFO",
            "$45 connected_slaves:1 slave0:ip=a,port=1 x:1 ",
            "$80 connected_slaves:1 slave0:ip=0.0.0.0,port=0,state=offline,offset=0,lag=0 x:1  ",
        ),
        ("INFO", "=24 txt:# master_host:a x: ", "=11 txt:# x:  "),
        ("INFO", "$0 ", "$0  "),
        ("ROLE", "*3 $6 master :7 *1 *3 $1 a $1 1 $1 7", "*3 $6 master :7 *0 "),
        ("ROLE", "-NOPERM", "-NOPERM "),
    ] {
        stage.send(request);
        assert_eq!(stage.shown(reply).as_deref(), Some(shown));
    }
}

#[test]
fn samples_are_the_accepted_requests_of_each_user() {
    let mut stage = Stage::default();
    stage.play(&[("GET shop:v1:7", "_"), ("GET shop:v1:8", "_"), ("GET shop:v2:7", "_"), ("GET secret", "-NOPERM")]);
    stage.send("AUTH app secret");
    stage.send("PUBLISH news 1");
    stage.receive("+OK");
    assert_eq!(stage.samples(), ["app: PUBLISH news 1", "default: GET shop:v1:7", "default: GET shop:v2:7"]);
}

#[test]
fn requests_behind_a_failed_login_belong_to_the_earlier_user() {
    for login in ["AUTH nobody x", "HELLO 2 AUTH nobody x"] {
        let mut stage = Stage::default();
        let dialogue = [
            (login, "-WRONGPASS"),
            ("GET a", "_"),
            ("GET secret", "-NOPERM"),
            ("AUTH app secret", "+OK"),
            (login, "-WRONGPASS"),
            ("GET b", "_"),
            ("RESET", "+RESET"),
            ("GET c", "_"),
        ];
        dialogue.iter().for_each(|(request, _)| drop(stage.send(request)));
        assert!(dialogue.iter().all(|(_, reply)| stage.receive(reply)));
        assert_eq!(stage.samples(), ["app: GET b", "default: GET a", "default: GET c"]);
    }
}

#[test]
fn messages_answer_no_request() {
    let mut stage = Stage::default();
    stage.play(&[("LRANGE list 0 -1", "*3 $7 message $1 a $1 x")]);
    stage.send("SUBSCRIBE a b");
    stage.send("UNSUBSCRIBE");
    for frame in ["*3 $9 subscribe $1 a :1", "*3 $7 message $1 a $1 x", "*3 $9 subscribe $1 b :2"] {
        assert!(stage.receive(frame));
    }
    assert_eq!(stage.steps(), ["subscribe a", "subscribe b"]);
    for frame in ["*3 $11 unsubscribe $1 b :1", "*3 $7 message $1 a $1 x", "*3 $11 unsubscribe $1 a :0"] {
        assert!(stage.session.has_open_requests() && stage.receive(frame));
    }
    stage.play(&[("PUNSUBSCRIBE", "*3 $12 punsubscribe $-1 :0"), ("SUBSCRIBE secret other", "-NOPERM")]);
    assert!(stage.steps().is_empty());
}

#[test]
fn proxy_drops_the_replies_that_a_client_has_turned_off() {
    let mut stage = Stage::default();
    for (request, is_shown) in [
        ("CLIENT REPLY SKIP", false),
        ("SET a 1", false),
        ("SET a 2", true),
        ("CLIENT REPLY OFF", false),
        ("CLIENT REPLY SKIP", false),
        ("SET a 3", false),
        ("SET a 4", false),
        ("CLIENT REPLY ON", true),
    ] {
        assert_eq!(stage.send(request).as_deref(), request.starts_with("CLIENT").then_some("CLIENT REPLY ON"));
        assert_eq!(stage.receive("+OK"), is_shown, "{request}");
    }
}

#[test]
fn blocked_request_keeps_the_rest_of_its_timeout() {
    let blocked = |request: &str, at: usize| {
        let (mut stage, start) = (Stage::default(), now());
        stage.send(request);
        std::thread::sleep(Duration::from_millis(30));
        let again = words(&stage.session.blocked_request().expect(request));
        let left: f64 = again.split(' ').nth(at).and_then(|word| word.parse().ok()).expect("a timeout");
        (left, (now() - start).as_secs_f64() * 1000.0)
    };

    for (request, at, unit_ms) in [
        ("BRPOP a b 900", 3, 1000.0),
        ("XREADGROUP GROUP block streams BLOCK 900000 STREAMS s >", 5, 1.0),
        ("XREADGROUP BLOCK 900000 COUNT 1 GROUP g c STREAMS s >", 2, 1.0),
    ] {
        let (left, passed_ms) = blocked(request, at);
        let used_ms = 900_000.0 - left * unit_ms;
        assert!((20.0..=passed_ms).contains(&used_ms), "{request}: {used_ms} of {passed_ms} ms");
    }
    // A timeout that has passed must not become 0, which waits forever.
    assert_eq!(blocked("BLMPOP 0.001 1 a LEFT", 1).0, 0.01);
    assert_eq!(blocked("XREAD BLOCK 0 STREAMS s $", 2).0, 0.0);
    assert!(Blocked::of("xread", &[b"XREAD", b"STREAMS", b"BLOCK", b"0"]).is_none());
}
