//! Settings of a node of a cluster.

use super::*;

#[test]
fn addresses_of_nodes_have_default_ports() {
    let listed = |options: &[&str]| {
        let addresses = serve(options).cluster_nodes();
        addresses.iter().map(NodeAddress::to_string).collect::<Vec<_>>().join(" ")
    };
    let nodes = "10.0.0.1,b:7000, ::1 [::2]:7001@5 c@6";
    assert_eq!(
        listed(&["--cluster-nodes", nodes]),
        "10.0.0.1:6379@16379 b:7000@17000 [::1]:6379@16379 [::2]:7001@5 c:6379@6"
    );
    assert_eq!(listed(&["--port", "7000", "--cluster-port", "9", "--cluster-nodes", "a", "b:1"]), "a:7000@9 b:1@9");
    assert_eq!(listed(&[]), "");
    for invalid in ["a:0", "a:70000", "a:", ":1", "a@x", "[::1]1"] {
        let (_, why) = invalid_line(&["--cluster-nodes", invalid]);
        assert_eq!(why, format!("'{invalid}' is no address of a node: write host[:port][@cluster-port]"));
    }
}

#[test]
fn sentinel_port_follows_the_port() {
    let port = |options: &[&str]| serve(options).sentinel_port();
    let nodes = &["--cluster-nodes", "a,b,c"][..];
    assert_eq!((port(nodes), port(&[nodes, &["--port", "7001"]].concat())), (26379, 27001));
    assert_eq!((port(&[nodes, &["--sentinel-port", "0"]].concat()), port(&["--sentinel-port", "5"])), (0, 0));
    assert_eq!(port(&[nodes, &["--port", "50000"]].concat()), 0);
}

#[test]
fn node_of_a_cluster_always_waits_for_its_disk() {
    let mut config = serve(&["--cluster-nodes", "a,b,c", "--appendonly", "no", "--appendfsync", "everysec"]);
    assert!(config.appendonly && config.appendfsync == Fsync::Always);
    assert_eq!((config.cluster_port(), Config::default().cluster_port()), (16379, 0));
    let error = |config: &mut Config, name, value| set(config, &[(name, value)]).expect_err("it is fixed");
    assert!(error(&mut config, "appendonly", "no").ends_with("a node of a cluster needs the value 'yes'"));
    assert!(error(&mut config, "appendfsync", "no").ends_with("a node of a cluster needs the value 'always'"));
    for (name, value) in [("port", "1"), ("bind", "")] {
        assert!(error(&mut config, name, value).ends_with("it can't be changed on a node of a cluster"));
    }
    assert_eq!(set(&mut config, &[("appendonly", "yes"), ("timeout", "7")]), Ok(vec!["timeout"]));
}

#[test]
fn node_of_a_cluster_is_not_repaired() {
    let refused = invoke(&["--repair", "--cluster-nodes", "a,b,c"], "");
    assert!(matches!(refused, Err(ConfigError::Other(why)) if why.contains("cannot start with --repair")));
}

#[test]
fn node_with_only_tls_ports_must_say_whether_it_encrypts_replication() {
    let node = "cluster-nodes a,b,c\ntls-port 6380\n";
    let error = from_text(&format!("{node}port 0")).expect_err("it would send clear text").to_string();
    assert!(error.contains("set `tls-cluster yes`") && error.contains("`tls-cluster no` first"), "{error}");

    for lines in ["port 0\ntls-cluster yes", "port 0\ntls-cluster no", "port 0\ntls-cluster-optional yes", "port 1"] {
        let rewritten = from_text(&format!("{node}{lines}")).expect(lines).rewritten(b"", false, &[]);
        from_text(str::from_utf8(&rewritten).expect("text")).expect(lines);
    }
    from_text("tls-port 6380\nport 0").expect("a single server has no other nodes");
}

#[test]
fn port_leaves_space_for_the_cluster_port() {
    let args = ["--port", "55536", "--cluster-nodes", "a:1"];
    assert!(matches!(invoke(&args, ""), Err(ConfigError::Other(why)) if why.contains("port number too high")));
    serve(&[&args[..], &["--cluster-port", "1"]].concat());
}

#[test]
fn settings_of_the_cluster_replace_those_of_the_node() {
    let own = serve(&["--timeout", "5", "--maxmemory", "1gb", "--port", "7000"]);
    let mut node = own.clone();
    let stored = |values: &[(&str, &str)]| {
        values.iter().map(|(name, value)| (name.as_bytes().into(), value.as_bytes().into())).collect()
    };
    let values = [("timeout", "7"), ("client-output-buffer-limit", "normal 1 0 0 slave 2 0 0 pubsub 3 0 0")];
    assert_eq!(node.adopt(&own, &stored(&values)), (vec!["timeout", "client-output-buffer-limit"], vec![]));
    assert_eq!(
        (node.timeout_s, node.maxmemory_bytes, node.client_output_buffer_limit.normal.hard_bytes),
        (7, 1 << 30, 1)
    );
    assert_eq!(node.cluster_values(&[b"TIMEOUT", b"port", b"nosuch"]), [("timeout", b"7".to_vec())]);
    // Another version may know other settings and values.
    let unknown = [("timeout", "soon"), ("port", "1"), ("setting-of-tomorrow", "1")];
    let (changed, errors) = node.adopt(&own, &stored(&unknown));
    assert_eq!((changed, errors.len()), (vec!["timeout", "client-output-buffer-limit"], 3));
    assert_eq!((node.timeout_s, node.port), (5, 7000));
}

/// The log contains their values, and each node applies them while it runs.
#[test]
fn no_setting_of_the_cluster_is_secret_or_fixed() {
    let rows: Vec<_> = table::rows().map(|(_, row)| row).filter(|row| row.replicated).collect();
    assert!(rows.len() > 30);
    for row in rows {
        assert!(!row.sensitive && !row.immutable && !row.protected && !row.names_file, "{}", row.name);
        assert!(row.effect.is_some(), "{}", row.name);
    }
}

#[test]
fn feature_level_cannot_be_held_below_the_previous_release() {
    let level_max = |value| from_text(&format!("cluster-feature-level-max {value}")).map(|it| it.feature_level_max());
    assert_eq!([level_max(-1), level_max(12), level_max(14)], [Ok(None), Ok(Some(12)), Ok(Some(14))]);
    for (value, why) in
        [(0, "only to version 0.12.0"), (11, "only to version 0.12.0"), (-2, "expected a feature level")]
    {
        assert!(level_max(value).is_err_and(|error| error.to_string().contains(why)), "{value}");
    }
}
