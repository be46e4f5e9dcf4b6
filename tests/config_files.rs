//! Config and ACL files as people have them, and `--check-config`.

use crate::directory::refusal;
use crate::harness::{Scratch, Server, command, free_port};
use std::net::TcpListener;
use std::process::Stdio;

fn write(dir: &Scratch, name: &str, text: &str) -> String {
    let path = format!("{}/{name}", dir.text());
    std::fs::write(&path, text).expect("a file");
    path
}

/// The exit status, standard output and standard error of `--check-config`.
pub(crate) fn check(args: &[&str]) -> (Option<i32>, String, String) {
    let output = command().stdout(Stdio::piped()).stderr(Stdio::piped()).args(args).arg("--check-config").output();
    let output = output.expect("the binary runs");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (output.status.code(), text(output.stdout), text(output.stderr))
}

#[test]
fn check_changes_no_file_and_opens_no_port() {
    let dir = Scratch::new("check-config");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("bound").port();
    let settings = "logfile log\npidfile pid\nunixsocket socket\nappendonly yes\ndaemonize yes\narray-slice-size 4096";
    let file = write(&dir, "a.conf", &format!("dir {}\nport {port}\n{settings}", dir.text()));
    let report = "These settings are accepted but have no effect: array-slice-size\nThe settings are valid\n";
    assert_eq!(check(&[&file]), (Some(0), report.to_owned(), String::new()));
    assert_eq!(std::fs::read_dir(dir.path()).expect("a directory").count(), 1);
}

#[test]
fn check_refuses_what_a_restart_would_refuse_while_the_server_runs() {
    let dir = Scratch::new("check-restart");
    let server = Server::with_defaults(&["--dir", dir.text()]);
    assert_eq!(server.connect().ask("SET lock owner"), "+OK");
    let check_with = |options: &[&str]| check(&[&["--dir", dir.text()], options].concat());
    assert_eq!(check_with(&[]).0, Some(0));
    for (options, expected) in [
        (&["--save", "60 1"][..], "holds a journal, which this server would ignore"),
        (&["--databases", "10001"], "`databases` must be at most"),
        (&["--tls-port", "1", "--tls-cert-file", "a", "--tls-key-file", "a"], "Failed to configure TLS"),
    ] {
        let (status, _, errors) = check_with(options);
        assert!(status == Some(1) && errors.contains(expected), "{errors}");
    }

    drop(server);
    write(&dir, "nodes.conf", "of another program");
    assert!(check_with(&["--cluster-nodes", "127.0.0.1"]).2.contains("nodes.conf is damaged"));
    write(&dir, "appendonlydir/holdfast.manifest", "damaged");
    assert!(check_with(&[]).2.contains("holdfast.manifest is damaged"));
    assert_eq!(check_with(&["--repair"]).0, Some(0));
}

#[test]
fn start_and_check_list_the_same_errors() {
    let dir = Scratch::new("all-errors");
    let lines = "prot 1\nrename-command NOSUCH a\nrename-command GET SET\nuser a db=1\nuser b +nosuch\nlogfile no/log";
    let file = write(&dir, "a.conf", lines);
    let (status, report, errors) = check(&["--include", &file]);
    assert_eq!((status, report.as_str(), errors.lines().count()), (Some(1), "", 6), "{errors}");
    assert!((1..=5).all(|line| errors.contains(&format!("a.conf, line {line}: "))), "{errors}");
    assert_eq!(refusal(&["--include", &file]), errors);

    let users = write(&dir, "users.acl", "user a on\ruser b db=1\ruser c what\r");
    let (status, _, errors) = check(&["--aclfile", &users, "--prot"]);
    assert_eq!(status, Some(1));
    for part in ["option --prot", "users.acl:2: holdfast cannot restrict", "users.acl:3: Syntax error"] {
        assert!(errors.contains(part), "{errors}");
    }
}

#[test]
fn acl_file_without_users_never_opens_the_server() {
    let dir = Scratch::new("empty-acl");
    for text in ["", "\u{feff}\r\n", "# user default on >secret\n"] {
        let users = write(&dir, "users.acl", text);
        let (status, _, errors) = check(&["--aclfile", &users]);
        assert!(status == Some(1) && errors.contains("has no user, so the server would have no password"), "{errors}");
        assert_eq!(check(&["--aclfile", &users, "--requirepass", "secret"]).0, Some(0));
    }

    let server = Server::start(&["--aclfile", &write(&dir, "users.acl", "user default on >secret ~* +@all")]);
    let mut client = server.connect();
    assert_eq!(client.ask("AUTH secret"), "+OK");
    write(&dir, "users.acl", "");
    assert!(client.ask("ACL LOAD").contains("has no user"));
    assert!(server.connect().ask("GET a").starts_with("-NOAUTH"));

    write(&dir, "users.acl", "user default on nopass ~* &* +@all");
    assert_eq!(client.ask("ACL LOAD"), "+OK");
}

#[test]
fn image_without_a_password_says_that_it_refuses_other_containers() {
    let dir = Scratch::new("protected-image");
    let warns = |options: &[&str]| {
        let mut program = command();
        program.args(["--check-config", "--dir", dir.text()]).args(options).env("HOLDFAST_IMAGE_VOLUME", dir.text());
        let output = program.stdout(Stdio::piped()).output().expect("it runs");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).contains("refuses clients in other containers")
    };
    assert!(warns(&[]) && warns(&["--user", "app", "on", ">secret"]));
    assert!(!warns(&["--requirepass", "secret"]) && !warns(&["--protected-mode", "no"]));
    assert!(!check(&[]).1.contains("containers"));
}

#[test]
fn requirepass_beside_an_acl_file_applies_or_is_refused() {
    let dir = Scratch::new("replaced-password");
    for users in ["user app on >a", "user default on nopass ~* +@all", "user default on >secret ~* +@all"] {
        let server = Server::start(&["--requirepass", "secret", "--aclfile", &write(&dir, "users.acl", users)]);
        assert!(server.connect().ask("GET a").starts_with("-NOAUTH"), "{users}");
        let mut client = server.connect();
        assert_eq!([client.ask("AUTH secret"), client.ask("ACL LOAD")], ["+OK", "+OK"]);
        assert!(server.connect().ask("GET a").starts_with("-NOAUTH"), "{users}");
    }
    let users = write(&dir, "users.acl", "user default on >other");
    let (status, _, errors) = check(&["--requirepass", "secret", "--aclfile", &users]);
    assert!(status == Some(1) && errors.contains("the ACL file gives the user `default` other passwords"), "{errors}");
}

#[test]
fn rewritten_file_is_valid_after_acl_has_replaced_the_password() {
    let dir = Scratch::new("rewritten-password");
    let (port, file) = (free_port(), write(&dir, "a.conf", &format!("dir {}\nrequirepass old\n", dir.text())));
    let server = Server::spawn(port, command().args([&file, "--port", &port.to_string()]));
    let mut client = server.connect();
    for request in ["AUTH old", "ACL SETUSER default resetpass >new", "CONFIG REWRITE"] {
        assert_eq!(client.ask(request), "+OK");
    }
    assert_eq!(check(&[&file]).1, "The settings are valid\n");

    // Only the file can tell the next server about the new password.
    drop(server);
    let server = Server::spawn(port, command().args([&file, "--port", &port.to_string()]));
    let mut client = server.connect();
    assert!(client.ask("AUTH old").starts_with("-WRONGPASS"));
    assert_eq!(client.ask("AUTH new"), "+OK");
}

#[test]
fn errors_repeat_no_secret() {
    let dir = Scratch::new("secret-errors");
    for line in [
        "requirepass s3cr3tpw two",
        "requirepass \"s3cr3tpw",
        "requirepas s3cr3tpw",
        "requirepass=s3cr3tpw",
        "PRIMARYAUTH s3cr3tpw two",
        "port 7000 masterauth s3cr3tpw",
        "s3cr3tpw",
        "user app on s3cr3tpw",
        "user app on >s3cr3tpw +nosuch",
        "user app on > s3cr3tpw",
        "rename-command NOSUCH s3cr3tpw",
    ] {
        let (status, _, errors) = check(&[&write(&dir, "a.conf", line)]);
        assert!(status == Some(1) && errors.contains("line 1") && !errors.contains("s3cr"), "{line}: {errors}");
    }
    assert!(!check(&["--requirepass", "s3cr3tpw", "two"]).2.contains("s3cr"));
}

#[test]
fn protection_that_would_be_missing_stops_the_start() {
    let node = ["--cluster-nodes", "127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003"];
    for (options, error) in [
        ("--requirepass a", Some("masterauth-alternate nopass")),
        ("--user app on >a", Some("masterauth-alternate nopass")),
        ("--requirepass a --masterauth b", None),
        ("--requirepass a --masterauth-alternate nopass", None),
        ("--tls-replication yes", Some("needs `tls-cluster yes`")),
        ("--tls-replication yes --tls-cluster yes", Some("No tls-cert-file configured")),
        ("--tls-ciphers HIGH", Some("cannot restrict its ciphers")),
        ("--tls-ciphersuites TLS_AES_256_GCM_SHA384", Some("cannot restrict its ciphers")),
        ("--cluster-enabled yes", None),
    ] {
        let (status, _, errors) = check(&Vec::from_iter(node.into_iter().chain(options.split(' '))));
        assert!(status == Some(error.is_some().into()) && errors.contains(error.unwrap_or("")), "{options}: {errors}");
    }
}

#[test]
fn eviction_policy_is_ignored_without_a_limit() {
    let dir = Scratch::new("eviction-policy");
    let file = write(&dir, "a.conf", "maxmemory-policy volatile-lru\nmaxmemory 0\n");
    let (status, report, _) = check(&[&file]);
    assert!(status == Some(0) && report.contains("line 1: 'maxmemory-policy volatile-lru': ignored"), "{report}");
    let valid = "The settings are valid\n";
    assert_eq!(check(&[&file, "--maxmemory", "1gb"]).1, valid);
    assert_eq!(check(&["--maxmemory-policy", "sometimes"]).0, Some(1));

    let port = free_port();
    let server = Server::spawn(port, command().args([&file, &format!("--port={port}"), "--dir", dir.text()]));
    let mut client = server.connect();
    assert_eq!([client.ask("SET page a PX 600000"), client.ask("CONFIG SET maxmemory 1")], ["+OK", "+OK"]);
    assert!(client.ask("SET data 1").starts_with("-OOM"));
    assert_eq!([client.ask("GET page"), client.ask("CONFIG REWRITE")], ["\"a\"", "+OK"]);
    let rewritten = std::fs::read_to_string(&file).expect("a file");
    assert!(rewritten.contains("maxmemory 1\n") && !rewritten.contains("volatile-lru"), "{rewritten}");

    assert_eq!(client.ask("CONFIG SET maxmemory-policy volatile-lru"), "+OK");
    assert_eq!(client.ask("GET page"), "nil");
}

#[test]
fn single_server_that_would_refuse_all_writes_gets_a_warning() {
    let warns = |more: &[&str]| {
        let (status, report, errors) = check(&[&["--min-replicas-to-write", "1"], more].concat());
        assert_eq!(status, Some(0), "{errors}");
        report.contains("refuse all writes")
    };
    assert!(warns(&[]));
    assert!(!warns(&["--min-replicas-max-lag", "0"]) && !warns(&["--cluster-nodes", "127.0.0.1:6379,127.0.0.1:6380"]));
}

#[test]
fn files_of_other_editors_keep_their_passwords_after_a_rewrite() {
    let dir = Scratch::new("other-editors");
    let users = "\u{feff}# users\rUSER\tdefault  on\t>secret\t~*\talldbs\t+@all\t-commandlog\r";
    let users = write(&dir, "users.acl", users);
    let lines = format!("\u{feff}# mine\rACLFILE\t{users}\rrename-command MODULE \"\"\rrename-command KEYS \"\"\r");
    let file = write(&dir, "a.conf", &lines);
    for timeout in ["0", "77"] {
        let port = free_port();
        let server = Server::spawn(port, command().args([&file, &format!("--port={port}"), "--dir", dir.text()]));
        let mut client = server.connect();
        assert_eq!(client.ask("GET k"), "-NOAUTH Authentication required.");
        assert_eq!(client.ask("AUTH secret"), "+OK");
        assert!(client.ask("KEYS *").starts_with("-ERR unknown command"));
        assert_eq!(client.ask("CONFIG GET timeout"), format!("[\"timeout\", \"{timeout}\"]"));
        for request in ["CONFIG SET timeout 77", "CONFIG REWRITE", "ACL LOAD", "ACL SAVE"] {
            assert_eq!(client.ask(request), "+OK", "{request}");
        }
    }
}

#[test]
fn secret_file_decides_the_password_after_a_rewrite_and_beside_users() {
    for users in ["user default on nopass ~* +@all", "aclfile users.acl"] {
        let dir = Scratch::new("secret-file");
        write(&dir, "users.acl", "user app on >a");
        let file = write(&dir, "a.conf", &format!("{users}\nlogfile log\n"));
        for (password, other) in [("hunter2", "hunter3"), ("hunter3", "hunter2")] {
            let (port, secret) = (free_port(), write(&dir, "secret", &format!("{password}\n")));
            let variables = [("PORT", &*port.to_string()), ("DIR", dir.text()), ("REQUIREPASS_FILE", &secret)]
                .map(|(name, value)| (format!("HOLDFAST_{name}"), value.to_owned()));
            let server = Server::spawn(port, command().arg(&file).envs(variables));
            let mut client = server.connect();
            assert_eq!(client.ask(&format!("AUTH {password}")), "+OK");
            if users.starts_with("aclfile") {
                assert_eq!(client.ask("ACL LOAD"), "+OK");
            }
            assert_eq!(client.ask("CONFIG REWRITE"), "+OK");
            assert_eq!(server.connect().ask("GET k"), "-NOAUTH Authentication required.");
            assert!(server.connect().ask(&format!("AUTH {other}")).starts_with("-WRONGPASS"));
        }
        for name in ["a.conf", "log"] {
            let text = std::fs::read_to_string(dir.path().join(name)).expect("a file");
            assert!(!text.contains("hunter") && (name == "log" || !text.contains(" #")), "{text}");
        }
    }
    assert!(refusal(&["--requirepass-file", "missing"]).contains("Can't read `requirepass` from"));
}

#[test]
fn node_that_listens_only_on_loopback_gets_a_warning() {
    let warns = |bind: &str, nodes: &str| check(&["--bind", bind, "--cluster-nodes", nodes]).1.contains("`bind ");
    assert!(warns("127.0.0.1 -::1", "10.0.0.1,10.0.0.2,10.0.0.3") && warns("127.0.0.1", "a,b,c"));
    assert!(!warns("127.0.0.1 10.0.0.1", "10.0.0.1,10.0.0.2,10.0.0.3") && !warns("* -::*", "a,b,c"));
    assert!(!warns("127.0.0.1", "localhost:7001,127.0.0.2:7002,[::1]:7003"));
}

#[test]
fn alternate_password_works_until_its_file_is_emptied() {
    let dir = Scratch::new("alternate-password");
    let lines = format!("dir {}\nrequirepass-file password\nrequirepass-alternate-file alternate\n", dir.text());
    let file = write(&dir, "a.conf", &lines);
    for (password, alternate, accepted) in [("old", "new\n", [true, true]), ("new", "", [false, true])] {
        write(&dir, "password", password);
        write(&dir, "alternate", alternate);
        let port = free_port();
        let server = Server::start_at(port, &[&file, "--port", &port.to_string()]);
        let mut client = server.connect();
        assert_eq!(["AUTH old", "AUTH new"].map(|login| client.ask(login) == "+OK"), accepted);
        assert!(server.connect().ask("GET a").starts_with("-NOAUTH"));
        assert_eq!(client.ask("CONFIG REWRITE"), "+OK");
    }
    let (status, _, errors) = check(&["--requirepass", "old", "--requirepass-alternate", "new"]);
    assert!(status == Some(1) && errors.contains("needs `requirepass-file`"), "{errors}");
}

#[test]
fn url_in_the_wrong_place_is_quoted_without_its_login() {
    let server = Server::start(&[]);
    let own = format!("127.0.0.1:{}", server.port);
    for login in ["redis://hunter2", "rediss://app:hunter2,hunter3", "app:hunter2"] {
        let url = format!("{login}@{own}");
        let lines = [
            "status URL",
            "status --json=URL",
            "lock --wait URL job -- true",
            "agent --listen URL",
            "URL",
            "--port 1 --URL",
            "--check-config --cluster-nodes URL",
            "--check-config --replicaof URL",
            "--check-config",
        ];
        // Without a scheme, the word can be a key.
        let with_scheme = ["locks URL", "unlock URL", "members add URL", "members remove URL", "failover URL"];
        for line in lines.into_iter().chain(with_scheme.into_iter().filter(|_| login.contains("://"))) {
            let mut holdfast = command();
            holdfast.args(line.split(' ').map(|word| word.replace("URL", &url))).env("HOLDFAST_URL", &own);
            holdfast.env("HOLDFAST_CLUSTER_NODES", &url).stdout(Stdio::piped()).stderr(Stdio::piped());
            let output = holdfast.output().expect("the binary runs");
            let text = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
            assert!(!output.status.success() && !text.is_empty() && !text.contains("hunter"), "{line}: {text}");
        }
    }
}
