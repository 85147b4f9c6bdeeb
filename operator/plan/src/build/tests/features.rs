//! Tests of the optional listeners, files and network rules.
use super::{minimal, objects, raw};
use sealane_evidence::SigningKey;
use serde_json::{Value, json};

/// Returns the object `KIND/NAME` that is built from `spec`, or null if there is none.
pub(super) fn built(spec: &Value, id: &str) -> Value {
    let all = objects(&raw(spec), true).into_iter().map(|o| json!(o));
    let (kind, name) = id.split_once('/').unwrap();
    let mut found = all.filter(|o| o["kind"] == kind && o["metadata"]["name"] == name);
    found.next().unwrap_or_default()
}

/// Returns the item of a list that has this name, or null if there is none.
pub(super) fn named(list: &Value, name: &str) -> Value {
    let mut items = list.as_array().into_iter().flatten();
    let found = items.find(|item| item["name"] == name);
    found.cloned().unwrap_or_default()
}

pub(super) fn file(spec: &Value, config_map: &str, key: &str) -> Value {
    let map = built(spec, &format!("ConfigMap/{config_map}"));
    sealane_yaml::parse(map["data"][key].as_str().unwrap()).unwrap()
}

fn relay_config(spec: &Value) -> Value {
    file(spec, "mail-relay-config", "relay-node.yaml")
}

fn control_config(spec: &Value) -> Value {
    file(spec, "mail-control-config", "mail-control-0.yaml")
}

#[test]
fn a_reference_becomes_a_path_and_only_its_key_is_mounted() {
    let mut spec = minimal();
    spec["relay"]["config"] = json!({
        "systemRoots": true,
        "trustedCas": {"secretKeyRef": {"name": "cas.example", "key": "servers.crt"}},
        "login": {
            "clientCa": {"secretKeyRef": {"name": "cas.example", "key": "clients.crt"}},
            "issuers": [{"issuer": "i", "audience": "a", "keys": {"configMapKeyRef": {"name": "id", "key": "jwks"}}}],
        },
    });
    let config = relay_config(&spec);
    assert_eq!(config["systemRoots"], true);
    assert_eq!(config["trustedCas"], "/etc/sealane/secrets/cas.example/servers.crt");
    assert_eq!(config["login"]["issuers"][0]["keys"], "/etc/sealane/configmaps/id/jwks");
    let pod = &built(&spec, "Deployment/mail-relay")["spec"]["template"]["spec"];
    assert_eq!(
        named(&pod["volumes"], "sealane-file-0")["secret"],
        json!({"secretName": "cas.example", "defaultMode": 0o440, "items": [
            {"key": "clients.crt", "path": "clients.crt"},
            {"key": "servers.crt", "path": "servers.crt"},
        ]})
    );
    let mount = named(&pod["containers"][0]["volumeMounts"], "sealane-file-1");
    assert_eq!(mount["mountPath"], "/etc/sealane/configmaps/id");
}

#[test]
fn the_client_certificate_comes_from_a_secret() {
    let mut spec = minimal();
    let entry = |key| json!({"secretKeyRef": {"name": "partners", "key": key}});
    let pair = json!({"certificate": entry("tls.crt"), "key": entry("tls.key")});
    spec["relay"]["config"] = json!({ "clientCertificate": pair });
    let path = |key| format!("/etc/sealane/secrets/partners/{key}");
    assert_eq!(
        relay_config(&spec)["clientCertificate"],
        json!({"certificate": path("tls.crt"), "key": path("tls.key")})
    );
}

#[test]
fn additional_certificates_follow_the_default_one() {
    let mut spec = minimal();
    spec["relay"]["additionalCertificates"] = json!([{"secretName": "z"}, {"secretName": "a"}]);
    let config = relay_config(&spec);
    let pairs = config["certificate"].as_array().unwrap().iter();
    assert_eq!(
        pairs.map(|pair| &pair["key"]).collect::<Vec<_>>(),
        ["/etc/sealane/certificate/tls.key", "/etc/sealane/secrets/z/tls.key", "/etc/sealane/secrets/a/tls.key"]
    );
}

#[test]
fn the_port_for_relays_is_open_from_the_service_to_the_listener() {
    let mut spec = minimal();
    spec["relay"]["listeners"] = json!({"mx": false, "submission": false, "submissions": false, "smtpsRelay": true});
    spec["relay"]["expose"] = json!({"nodePorts": {"smtpsRelay": 32465}});
    assert_eq!(
        built(&spec, "Service/mail-smtp")["spec"]["ports"],
        json!([{
            "name": "smtps-relay",
            "port": 2465,
            "nodePort": 32465,
            "targetPort": "smtps-relay",
            "protocol": "TCP",
        }])
    );
    let policy = built(&spec, "NetworkPolicy/mail-relay");
    assert_eq!(policy["spec"]["ingress"][0]["ports"][0]["port"], 2466);
    let listeners = &relay_config(&spec)["listeners"];
    assert_eq!(*listeners, json!({"smtpsRelay": "0.0.0.0:2466"}));
}

#[test]
fn with_acme_port_443_is_open_and_no_certificate_is_mounted() {
    let mut spec = minimal();
    spec["relay"]["listeners"] = json!({"https": true});
    spec["relay"]["certificate"] = json!({"acme": {"directory": "https://ca.example/d", "caSecret": "ca"}});
    assert_eq!(
        built(&spec, "Service/mail-smtp")["spec"]["ports"][3],
        json!({"name": "https", "port": 443, "targetPort": "https", "protocol": "TCP"})
    );
    let policy = built(&spec, "NetworkPolicy/mail-relay");
    assert_eq!(policy["spec"]["ingress"][0]["ports"][3]["port"], 2443);
    let config = relay_config(&spec);
    assert_eq!(config["listeners"]["https"], "0.0.0.0:2443");
    let ca = "/etc/sealane/secrets/ca/ca.crt";
    assert_eq!(config["certificate"], json!({"acme": {"directory": "https://ca.example/d", "names": [], "ca": ca}}));
    let deployment = built(&spec, "Deployment/mail-relay").to_string();
    assert!(deployment.contains("/etc/sealane/secrets/ca"));
    assert!(!deployment.contains("\"certificate\""), "{deployment}");
}

#[test]
fn with_ipv6_every_listener_takes_both_families() {
    for (families, policy) in [(json!(["IPv6"]), "SingleStack"), (json!(["IPv4", "IPv6"]), "RequireDualStack")] {
        let mut spec = minimal();
        spec["ipFamilies"] = families.clone();
        for config in [relay_config(&spec), control_config(&spec)] {
            assert_eq!(config["metricsListen"], "[::]:9090");
            assert!(!config.to_string().contains("0.0.0.0"), "{config}");
        }
        let service = &built(&spec, "Service/mail-smtp")["spec"];
        assert_eq!(service["ipFamilies"], families);
        assert_eq!(service["ipFamilyPolicy"], policy);
    }
}

fn witnessed(seed: u8) -> Value {
    let key = SigningKey::cosigner("w.example/1", &[seed; 32]).unwrap();
    let witness = json!({"name": "w", "key": key.public().line() + "\n", "url": "https://w.example:7443/"});
    let mut spec = minimal();
    spec["controlPlane"] = json!({"trace": {"witnesses": [witness]}});
    spec
}

#[test]
fn the_control_plane_may_reach_its_witnesses_and_restarts_when_they_change() {
    let mut spec = witnessed(1);
    spec["networkPolicy"] = json!({"controlPlaneEgressPorts": [8200]});
    let policy = built(&spec, "NetworkPolicy/mail-control");
    let ports = json!([{"port": 7443, "protocol": "TCP"}, {"port": 8200, "protocol": "TCP"}]);
    assert_eq!(policy["spec"]["egress"][1], json!({"ports": ports}));
    let template = |seed| built(&witnessed(seed), "StatefulSet/mail-control")["spec"].take();
    assert_ne!(template(1), template(2));
}

#[test]
fn the_control_plane_may_reach_its_time_stamping_authority() {
    let mut spec = minimal();
    let trace = json!({"timestamps": "http://tsa.example/", "timestampInterval": "5m"});
    spec["controlPlane"] = json!({"config": {"trace": trace}});
    assert_eq!(control_config(&spec)["trace"], trace);
    let policy = built(&spec, "NetworkPolicy/mail-control");
    let ports = json!([{"port": 80, "protocol": "TCP"}]);
    assert_eq!(policy["spec"]["egress"][1], json!({"ports": ports}));
}

#[test]
fn a_published_log_gets_a_service_and_keeps_its_other_settings() {
    let mut spec = minimal();
    spec["controlPlane"] = json!({
        "trace": {"publish": {"certificate": {"secretName": "log"}}},
        "config": {"trace": {"retention": "30d"}},
    });
    assert_eq!(
        control_config(&spec)["trace"],
        json!({
            "retention": "30d",
            "listen": "0.0.0.0:8443",
            "certificate": "/etc/sealane/secrets/log/tls.crt",
            "key": "/etc/sealane/secrets/log/tls.key",
        })
    );
    let service = built(&spec, "Service/mail-trace");
    assert_eq!(service["spec"]["ports"][0]["targetPort"], "trace");
    let pod = &built(&spec, "StatefulSet/mail-control")["spec"]["template"]["spec"];
    let port = named(&pod["containers"][0]["ports"], "trace");
    assert_eq!(port["containerPort"], 8443);
    assert_eq!(
        built(&spec, "NetworkPolicy/mail-control")["spec"]["ingress"][2],
        json!({"ports": [{"port": 8443, "protocol": "TCP"}]})
    );
}
