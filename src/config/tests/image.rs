//! The settings that Compose files for Redis have. The suite `deploy` tests `dir` in the real image.

use super::variables::load;
use super::*;

const IMAGE: (&str, &str) = ("HOLDFAST_IMAGE_VOLUME", "/");
const NODES: [&str; 2] = ["--cluster-nodes", "a,b,c"];

#[test]
fn options_in_a_variable_of_another_image_continue_the_config_file() {
    for name in ["REDIS_ARGS", "REDIS_EXTRA_FLAGS", "VALKEY_EXTRA_FLAGS"] {
        let options = (name, " --requirepass \"a\"  --timeout 2 --hz 2\n--maxclients 2");
        let variables = [IMAGE, options, ("HOLDFAST_HZ", "3")];
        let config = load("timeout 1", &variables, &["--maxclients", "4"]).expect(name);
        let values = ["requirepass", "timeout", "hz", "maxclients"].map(|name| value_of(&config, name));
        assert_eq!(values, ["\"a\"", "2", "3", "4"]);
        assert_eq!(load("", &[options], &[]).expect("valid").requirepass, b"", "only the image reads {name}");
    }
}

#[test]
fn options_that_a_shell_has_passed_on_apply_once() {
    let options = ["--rename-command", "KEYS", "other"];
    let config = load("", &[IMAGE, ("REDIS_ARGS", &options.join(" "))], &options).expect("valid");
    assert_eq!(config.renames().len(), 1);
}

#[test]
fn invalid_option_in_a_variable_shows_no_password() {
    let error = load("", &[IMAGE, ("REDIS_ARGS", "--requirepass hunter2 hunter3")], &[]).expect_err("two words");
    assert!(error.starts_with("Variable REDIS_ARGS: 'requirepass") && !error.contains("hunter"), "{error}");
}

#[test]
fn setting_of_a_node_needs_the_list_of_nodes() {
    for line in [
        "cluster-bootstrap no",
        "cluster-rejoin yes",
        "cluster-config-file other.conf",
        "cluster-node-timeout 5000",
        "cluster-announce-bus-port 1",
    ] {
        for file in [line.to_owned(), format!("cluster-enabled yes\n{line}")] {
            let (error, name) = (load(&file, &[], &[]).expect_err(line), line.split(' ').next().expect("a name"));
            assert!(error.contains("Set `cluster-nodes`") && error.ends_with(&format!("remove `{name}`")), "{error}");
            assert!(load(&file, &[], &NODES).is_ok(), "{line}");
        }
    }
    assert!(load("", &[("HOLDFAST_CLUSTER_BOOTSTRAP", "no")], &["--cluster-nodes", ""]).is_err());
    assert!(load("cluster-enabled yes\ncluster-announce-ip a\ncluster-announce-port 1", &[], &[]).is_ok());
    for default in ["cluster-config-file nodes.conf", "cluster-node-timeout 15000"] {
        assert!(load(default, &[], &[]).is_ok() && load(default, &[], &["--cluster-enabled", "yes"]).is_err());
    }
    assert!(load("cluster-feature-level-max 12", &[], &[]).is_ok());
}

#[test]
fn single_server_can_start_with_the_file_that_it_has_rewritten() {
    let mut config = load("", &[], &[]).expect("valid");
    set(&mut config, &[("cluster-node-timeout", "5000")]).expect("settable");
    for all in [false, true] {
        let file = String::from_utf8(config.rewritten(b"", all, &[])).expect("text");
        load(&file, &[], &[]).expect("valid");
    }
}

#[test]
fn variable_of_another_image_is_refused_until_the_settings_satisfy_it() {
    let disabled = ["--rename-command", "flushdb", "", "--rename-command", "FLUSHALL", ""];
    for (name, value, remedy, options) in [
        ("REDIS_DATA_DIR", "/dev", "set HOLDFAST_DIR=/dev", &["--dir", "/dev/"][..]),
        ("REDIS_DISABLE_COMMANDS", "FLUSHDB,FLUSHALL", r#"FLUSHDB "" --rename-command FLUSHALL ""`"#, &disabled),
        ("VALKEY_TLS_ENABLED", "yes", "HOLDFAST_TLS_PORT", &["--tls-port", "6380"]),
        ("REDIS_ACLFILE", "/users.acl", "Set HOLDFAST_ACLFILE=/users.acl", &["--aclfile", "/users.acl"]),
        ("REDIS_PORT_NUMBER", "7000", "Set HOLDFAST_PORT=7000", &["--port", "7000"]),
        ("REDIS_REPLICATION_MODE", "slave", "Set HOLDFAST_CLUSTER_NODES", &NODES),
        ("VALKEY_NODES", "a b c", "Set HOLDFAST_CLUSTER_NODES", &NODES),
    ] {
        let error = load("", &[IMAGE, (name, value)], &[]).expect_err(name);
        assert!(error.contains(remedy) && error.ends_with(&format!("or unset {name}")), "{error}");
        load("", &[IMAGE, (name, value)], options).expect(name);
        load("", &[IMAGE, (name, "")], &[]).expect(name);
        load("", &[(name, value)], &[]).expect("outside of the image, it is for an application");
    }

    let harmless = [
        IMAGE,
        ("REDIS_REPLICATION_MODE", "master"),
        ("REDIS_TLS_ENABLED", "no"),
        ("REDIS_PORT_NUMBER", "6379"),
        ("REDIS_PORT", "tcp://10.0.0.1:6379"),
    ];
    load("", &harmless, &[]).expect("valid");
}

#[test]
fn sentinels_and_replicas_are_sent_to_a_cluster() {
    for (args, file) in [
        (&["missing.conf", "--sentinel"][..], ""),
        (&["-"], "sentinel monitor mymaster a 6379 2"),
        (&["--slaveof", "a", "6379"], ""),
    ] {
        let error = invoke(args, file).expect_err("refused").to_string();
        assert!(error.contains("three servers") && error.contains("`cluster-nodes`"), "{error}");
    }
}
