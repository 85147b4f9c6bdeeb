#![allow(clippy::unwrap_used, reason = "tests")]
use super::*;
use serde_json::{Value, json};

fn cluster(change: impl Fn(&mut Value)) -> RelayCluster {
    let mut raw = json!({
        "apiVersion": "sealane.io/v1alpha1",
        "kind": "RelayCluster",
        "metadata": {"name": "mail", "namespace": "ns", "uid": "u-1", "generation": 4},
        "spec": {
            "image": "sealane:1",
            "relay": {"hostname": "mx.example.org", "certificate": {"secretName": "mx-tls"}},
            "controlPlane": {},
            "certificates": {},
        },
    });
    change(&mut raw);
    serde_json::from_value(raw).unwrap()
}

#[test]
fn the_smallest_cluster_is_valid() {
    let c = validate(&cluster(|_| {})).unwrap();
    assert_eq!((c.names().cluster(), c.uid(), c.generation()), ("mail", "u-1", 4));
    assert_eq!(c.body_budget(), 256 << 20);
}

#[test]
fn every_refusal_names_its_field() {
    type Change = fn(&mut Value);
    let cases: &[(Change, &str)] = &[
        (|c| c["metadata"]["name"] = json!("Mail.1"), "metadata.name: \"Mail.1\""),
        (|c| c["spec"]["relay"]["hostname"] = json!("mx"), "spec.relay.hostname: "),
        (|c| c["spec"]["relay"]["hostname"] = json!("mx..org"), "spec.relay.hostname: "),
        (|c| c["spec"]["relay"]["hostname"] = json!("[192.0.2.1]"), "spec.relay.hostname: "),
        (
            |c| c["spec"]["relay"]["listeners"] = json!({"mx": false, "submission": false, "submissions": false}),
            "spec.relay.listeners: ",
        ),
        (|c| c["spec"]["relay"]["expose"] = json!({"clientAddress": "Lost"}), "an open relay"),
        (
            |c| c["spec"]["relay"]["expose"] = json!({"clientAddress": "ProxyProtocol"}),
            "spec.relay.expose.proxyProtocolFrom: is needed",
        ),
        (
            |c| c["spec"]["relay"]["expose"] = json!({"proxyProtocolFrom": ["10.0.0.0/8"]}),
            "spec.relay.expose.proxyProtocolFrom: is needed",
        ),
        (
            |c| {
                c["spec"]["relay"]["expose"] =
                    json!({"clientAddress": "ProxyProtocol", "proxyProtocolFrom": ["10.0.0.0/33"]})
            },
            "\"10.0.0.0/33\" is not a CIDR range",
        ),
        (
            |c| {
                c["spec"]["relay"]["expose"] =
                    json!({"clientAddress": "ProxyProtocol", "proxyProtocolFrom": ["10.0.0.1/8"]})
            },
            "\"10.0.0.1/8\" is not a CIDR range",
        ),
        (
            |c| c["spec"]["telemetry"] = json!({"logFilter": "info, sealane=debug"}),
            "spec.telemetry.logFilter: \"info, sealane=debug\"",
        ),
        (
            |c| c["spec"]["telemetry"] = json!({"otlpEndpoint": "https://collector:70000"}),
            "spec.telemetry.otlpEndpoint: ",
        ),
        (
            |c| c["spec"]["telemetry"] = json!({"otlpEndpoint": "http://c", "otlpCaSecret": "ca"}),
            "spec.telemetry.otlpEndpoint: write https://",
        ),
        (
            |c| {
                c["spec"]["relay"]["expose"] =
                    json!({"type": "NodePort", "nodePorts": {"mx": 30025, "submission": 30025}})
            },
            "spec.relay.expose.nodePorts: ",
        ),
        (|c| c["spec"]["relay"]["bodyBudget"] = json!("1KiB"), "spec.relay.bodyBudget: \"1KiB\""),
        (
            |c| c["spec"]["relay"]["bodyBudget"] = json!("2GiB"),
            "spec.relay.resources.limits.memory: needs at least bodyBudget and 256MiB, that is 2304MiB",
        ),
        (
            |c| c["spec"]["relay"]["resources"] = json!({"limits": {"memory": "much"}}),
            "spec.relay.resources.limits.memory: \"much\"",
        ),
        (
            |c| c["spec"]["relay"]["resources"] = json!({"requests": {"cpu": "half"}}),
            "spec.relay.resources.requests.cpu: \"half\" is not a quantity",
        ),
        (
            |c| c["spec"]["controlPlane"]["resources"] = json!({"limits": {"cpu": "2 cores"}}),
            "spec.controlPlane.resources.limits.cpu: \"2 cores\" is not a quantity",
        ),
        (
            |c| c["spec"]["relay"]["resources"] = json!({"claims": [{"name": "gpu"}]}),
            "spec.relay.resources.claims: is not possible",
        ),
        (
            |c| {
                c["spec"]["relay"]["autoscaling"] = json!({"maxReplicas": 5});
                c["spec"]["relay"]["resources"] = json!({});
            },
            "spec.relay.resources.requests.cpu: ",
        ),
        (
            |c| c["spec"]["relay"]["autoscaling"] = json!({"minReplicas": 6, "maxReplicas": 5}),
            "spec.relay.autoscaling.minReplicas: ",
        ),
        (
            |c| c["spec"]["relay"]["config"] = json!({"hostname": "x"}),
            "spec.relay.config.hostname: is set by the operator",
        ),
        (|c| c["spec"]["controlPlane"]["replicas"] = json!(2), "spec.controlPlane.replicas: "),
        (|c| c["spec"]["controlPlane"]["copies"] = json!(5), "spec.controlPlane.copies: each copy"),
        (|c| c["spec"]["controlPlane"]["shards"] = json!(0), "spec.controlPlane.shards: "),
        (|c| c["spec"]["controlPlane"]["storage"] = json!({"size": "10GiB"}), "spec.controlPlane.storage.size: "),
        (
            |c| c["spec"]["controlPlane"]["config"] = json!({"cluster": {"bootstrap": true}}),
            "spec.controlPlane.config.cluster: ",
        ),
        (
            |c| c["spec"]["controlPlane"]["resources"] = json!({"limits": {"memory": "64Mi"}}),
            "spec.controlPlane.resources.limits.memory: ",
        ),
        (|c| c["spec"]["certificates"]["issuer"] = json!("CertManager"), "spec.certificates.certManager: "),
        (
            |c| c["spec"]["certificates"] = json!({"validityHours": 720, "caValidityHours": 2000}),
            "spec.certificates.caValidityHours: ",
        ),
    ];
    for (change, expected) in cases {
        let errors = validate(&cluster(change)).unwrap_err();
        let all: Vec<String> = errors.iter().map(ToString::to_string).collect();
        assert!(all.iter().any(|e| e.contains(expected)), "{all:?} does not contain {expected}");
    }
}

/// Asserts that `fields`, merged into `spec.PART`, are refused with an error that has `expected`.
fn assert_refused(part: &str, fields: &Value, expected: &str) {
    let changed = cluster(|c| {
        for (name, value) in fields.as_object().unwrap() {
            c["spec"][part][name] = value.clone();
        }
    });
    let errors = validate(&changed).unwrap_err();
    let all: Vec<String> = errors.iter().map(ToString::to_string).collect();
    assert!(all.iter().any(|e| e.contains(expected)), "{fields}: {all:?}");
}

#[test]
fn a_file_reference_names_one_key_of_one_object() {
    let of = |name: &str, key: &str| json!({"name": name, "key": key});
    for (file, expected) in [
        (json!({"secretKeyRef": of("../identity", "a")}), "not the name"),
        (json!({"secretKeyRef": of("a", "../tls.key")}), "not a key"),
        (json!({"secretKeyRef": of("a", "")}), "not a key"),
        (json!({"secretKeyRef": {"name": "a"}}), "write a path"),
        (json!({"secretRef": of("a", "b")}), "write a path"),
        (json!({"secretKeyRef": of("a", "b"), "configMapKeyRef": of("a", "b")}), "write a path"),
        (json!("ca.crt"), "write an absolute path"),
    ] {
        assert_refused("relay", &json!({"config": {"trustedCas": file}}), expected);
    }
}

#[test]
fn only_a_file_comes_from_a_secret() {
    let url = json!({"secretKeyRef": {"name": "a", "key": "b"}});
    let config = json!({"config": {"pickup": {"url": url}}});
    assert_refused("relay", &config, "pickup.url: only a file");
}

#[test]
fn what_may_be_a_secret_is_not_repeated_in_an_error() {
    let hook = json!({"name": "a", "protocol": "json", "url": "http://a.example/?token=hunter2"});
    let c = cluster(|c| {
        c["spec"]["relay"]["config"] = json!({"checks": {"hooks": [hook]}});
        c["spec"]["controlPlane"]["config"] =
            json!({"encryption": {"keyFile": "hunter2", "keyCommand": "fetch hunter2"}});
    });
    let errors = format!("{:?}", validate(&c).unwrap_err());
    assert!(!errors.contains("hunter2"), "{errors}");
}

#[test]
fn a_witness_that_would_stop_the_control_plane_is_refused() {
    let key = sealane_evidence::SigningKey::cosigner("w.example/1", &[1; 32]);
    let good = json!({"name": "a", "key": key.unwrap().public().line(), "url": "https://a.example"});
    for (field, value, expected) in [
        ("name", "two words", "witnesses[1].name: must be one word"),
        ("name", "b", "witnesses[1].key: names a witness for the second time"),
        ("key", "nonsense", "witnesses[1].key: "),
        ("url", "http://a.example", "witnesses[1].url: requests would go there in clear"),
    ] {
        let mut bad = good.clone();
        bad[field] = json!(value);
        assert_refused("controlPlane", &json!({"trace": {"witnesses": [good, bad]}}), expected);
    }
    let twice = json!({"trace": {"witnesses": [good]}, "config": {"trace": {"witnesses": "/w"}}});
    assert_refused("controlPlane", &twice, "config.trace.witnesses: is set by");
}

#[test]
fn a_pod_template_is_well_formed_and_leaves_the_operators_parts_alone() {
    let mount = |name: &str, path: &str| json!([{"name": name, "mountPath": path}]);
    for (template, expected) in [
        (json!({"env": [{"name": "A", "value": 1}]}), "env[0]: invalid type"),
        (json!({"env": [{"name": "POD_NAME"}]}), "env[0].name: is set by"),
        (json!({"affinity": {"nodeAfinity": {}}}), "affinity.nodeAfinity: there is no such field"),
        (
            json!({"sidecars": [{"name": "a", "image": "a", "ports": [{"containerPort": 1, "nme": "a"}]}]}),
            "sidecars[0].ports[0].nme: there is no such field",
        ),
        (json!({"sidecars": [{"name": "a"}]}), "sidecars[0].image: "),
        (json!({"sidecars": [{"name": "control-plane", "image": "a"}]}), "sidecars[0].name: "),
        (
            json!({"initContainers": [{"name": "a", "image": "a", "volumeMounts": mount("b", "/b")}]}),
            "initContainers[0].volumeMounts[0].name: there is no such volume",
        ),
        (json!({"volumes": [{"name": "data"}]}), "volumes[0].name: "),
        (json!({"volumes": [{"name": "sealane-file-0"}]}), "volumes[0].name: "),
        (json!({"volumeMounts": mount("a", "/a")}), "volumeMounts[0].name: "),
        (json!({"volumeMounts": mount("tmp", "/var/lib//sealane/data")}), "volumeMounts[0].mountPath: "),
    ] {
        let expected = format!("spec.controlPlane.podTemplate.{expected}");
        assert_refused("controlPlane", &json!({"podTemplate": template}), &expected);
    }
}

#[test]
fn the_port_for_relays_needs_the_clients_address() {
    let relay = json!({"listeners": {"mx": false, "smtpsRelay": true}, "expose": {"clientAddress": "Lost"}});
    assert_refused("relay", &relay, "not possible with listeners.smtpsRelay");
}

#[test]
fn acme_needs_https_and_fields_that_a_relay_node_accepts() {
    let url = "https://ca.example/d";
    for (certificate, expected) in [
        (json!({"acme": {"directory": url}}), "listeners.https"),
        (json!({"acme": {"directory": "http://127.0.0.1/"}}), "acme.directory"),
        (json!({"acme": {"directory": url, "email": "it"}}), "acme.email"),
        (json!({"acme": {"directory": url, "names": ["*.a.example"]}}), "acme.names"),
    ] {
        assert_refused("relay", &json!({"certificate": certificate}), expected);
    }
}

#[test]
fn pickup_needs_https_and_a_url_without_a_path() {
    for (https, url, expected) in
        [(false, "https://mail.example", "listeners.https"), (true, "https://mail.example/pickup", "pickup.url")]
    {
        let relay = json!({"listeners": {"https": https}, "config": {"pickup": {"url": url}}});
        assert_refused("relay", &relay, expected);
    }
}

#[test]
fn an_invalid_cluster_is_observed_unless_a_required_field_is_wrong() {
    let looked_after = |change: fn(&mut Value)| {
        let c = cluster(change);
        observation_only(&c, &validate(&c).unwrap_err()).is_some()
    };
    assert!(looked_after(|c| c["spec"]["relay"]["hostname"] = json!("mx")));
    assert!(looked_after(|c| c["spec"]["controlPlane"]["config"] = json!({"no": 1})));
    assert!(!looked_after(|c| c["spec"]["controlPlane"]["replicas"] = json!(2)));
    assert!(!looked_after(|c| c["spec"]["certificates"] = json!({"validityHours": 1})));
}

#[test]
fn configurations_are_judged_as_the_programs_judge_them() {
    let cases: Vec<Value> = serde_json::from_str(include_str!("cases.json")).unwrap();
    for case in &cases {
        let part = match case["program"].as_str().unwrap() {
            "relay-node" => "relay",
            _ => "controlPlane",
        };
        let config = &case["config"];
        let judged = validate(&cluster(|c| c["spec"][part]["config"] = config.clone()));
        match case["refused"].as_str() {
            None => assert!(judged.is_ok(), "{case}: {judged:?}"),
            Some(field) => {
                let errors = judged.unwrap_err();
                let wanted = format!("spec.{part}.config.{field}");
                let is_named = matches!(&errors[..], [only] if only.field.starts_with(&wanted));
                assert!(is_named, "{case}: {errors:?}");
            }
        }
    }
}

#[test]
fn an_unknown_configuration_field_lists_the_valid_ones() {
    let c = cluster(|c| c["spec"]["controlPlane"]["config"] = json!({"scrub": {"speed": "1MiB"}}));
    let errors = validate(&c).unwrap_err();
    assert!(errors[0].reason.ends_with("write one of every, rate"), "{errors:?}");
}

#[test]
fn log_filters_are_levels_and_targets() {
    for good in ["info", "INFO,", "info,openraft=error", "sealane_store=debug", "a::b=off,warn"] {
        assert!(programs::is_log_filter(good), "{good}");
    }
    for bad in ["info, a=debug", "a=loud", "a=b=info", "=info", "[span]=debug"] {
        assert!(!programs::is_log_filter(bad), "{bad}");
    }
}
