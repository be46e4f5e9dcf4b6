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
        assert_eq!((values, config.variable_warnings()), (["\"a\"", "2", "3", "4"].map(String::from), Vec::new()));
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
fn node_of_redis_cluster_needs_the_list_of_nodes() {
    for line in ["cluster-config-file nodes.conf", "cluster-node-timeout 15000", "cluster-announce-bus-port 1"] {
        let file = format!("cluster-enabled yes\n{line}");
        let (error, name) = (load(&file, &[], &[]).expect_err(line), line.split(' ').next().expect("a name"));
        assert!(error.contains("Set `cluster-nodes`") && error.ends_with(&format!("remove `{name}`")), "{error}");
        assert!(load(&file, &[], &NODES).is_ok() && load(line, &[], &[]).is_ok(), "{line}");
    }
    assert!(load("cluster-enabled yes\ncluster-announce-ip a\ncluster-announce-port 1", &[], &[]).is_ok());
}

#[test]
fn variable_that_was_meant_to_form_a_cluster_stops_a_single_server() {
    for (name, value, is_refused) in [
        ("HOLDFAST_CLUSTER_NODE", "a", true),
        ("HOLDFAST_CLUSTERNODES", "a,b,c", true),
        ("HOLDFST_CLUSTER_NODES", "a,b,c", true),
        ("holdfast-cluster-nodes", "a,b,c", true),
        ("HOLDFAST_CLUSTER_NODES_FILE", "nodes", true),
        ("HOLDFAST_NODES", "a b c", true),
        ("HOLDFAST_CLUSTER_PEERS", "a,b,c", true),
        ("REDIS_REPLICATION_MODE", "slave", true),
        ("VALKEY_NODES", "a b c", true),
        ("REDIS_REPLICATION_MODE", "master", false),
        ("HOLDFAST_CLUSTER_NODE_TIMEOUT", "5000", false),
        ("HOLDFAST_CLUSTER_NODE", "", false),
        ("HOLDFAST_CLUSTER_NAME", "my locks", false),
        ("HOLDFAST_CLUSTER", "production", false),
        ("HOLDFAST_NODES", "redis://a,b,c", false),
    ] {
        let error = load("", &[IMAGE, (name, value)], &[]).err();
        let names_remedy = |error: String| error.contains(name) && error.contains("Set HOLDFAST_CLUSTER_NODES");
        assert_eq!(error.map(names_remedy), is_refused.then_some(true), "{name}={value}");
        assert!(load("", &[IMAGE, (name, value)], &NODES).is_ok(), "{name}={value}");
    }
    assert!(load("", &[("REDIS_NODES", "a b c")], &[]).is_ok(), "outside of the image, it is for an application");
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
