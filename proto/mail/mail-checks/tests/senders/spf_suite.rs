//! Runs the public RFC 7208 test suite, which is `test/rfc7208-tests.yml` in pyspf's source
//! package:
//!
//! ```text
//! SPF_SUITE=/path/to/rfc7208-tests.yml cargo test --workspace --test senders spf_suite -- --ignored --nocapture
//! ```
//!
//! Results are compared. Explanations are not, because the relay does not fetch them.
use crate::{
    MESSAGE, check, session,
    zone::{self, key, name},
};
use hickory_resolver::proto::{
    op::ResponseCode,
    rr::{
        RData, RecordType,
        rdata::{MX, PTR, TXT},
    },
};
use sealane_next_hop::testing::{dns_server, ip};
use serde_json::Value;
use std::collections::BTreeMap;

/// Entries such as `{"A": "192.0.2.1"}` or `"TIMEOUT"`, by owner name.
type ZoneData = BTreeMap<String, Vec<Value>>;

/// The suite writes one value, or a list of them.
fn strings(value: &Value) -> Vec<&str> {
    let values = value.as_array().map_or(std::slice::from_ref(value), |a| a);
    values.iter().filter_map(Value::as_str).collect()
}

fn record(kind: RecordType, value: &Value) -> RData {
    let strings = strings(value);
    match kind {
        RecordType::MX => {
            let preference = value[0].as_u64().unwrap().try_into().unwrap();
            RData::MX(MX::new(preference, name(strings[0])))
        }
        RecordType::PTR => RData::PTR(PTR(name(strings[0]))),
        // On the wire, a TXT record has at least one string.
        RecordType::TXT => {
            let strings = strings.into_iter().chain([""]).map(str::as_bytes);
            RData::TXT(TXT::try_new(strings).unwrap())
        }
        _ => ip(strings[0]),
    }
}

/// Timeouts and CNAME loops are answered with SERVFAIL.
fn answer(zone: &ZoneData, owner: &str, kind: RecordType) -> Result<Vec<RData>, ResponseCode> {
    let mut owner = owner.to_owned();
    for _ in 0..8 {
        let entries = zone.get(&owner).ok_or(ResponseCode::NXDomain)?;
        let of_type = |kind: &str| Vec::from_iter(entries.iter().filter_map(|e| e.get(kind)));
        if let Some(target) = of_type("CNAME").first() {
            owner = key(strings(target)[0]);
            continue;
        }
        let mut values = of_type(&kind.to_string());
        // The suite's SPF entries stand for TXT records, unless the name has a TXT entry.
        if kind == RecordType::TXT && values.is_empty() {
            values = of_type("SPF");
        }
        values.retain(|value| *value != "NONE");
        if values.is_empty() && entries.iter().any(|entry| entry == "TIMEOUT") {
            break;
        }
        return Ok(values.into_iter().map(|v| record(kind, v)).collect());
    }
    Err(ResponseCode::ServFail)
}

#[tokio::test]
#[ignore = "needs the path of the suite in SPF_SUITE"]
async fn every_result_agrees_with_the_rfc_7208_suite() {
    let text = std::fs::read_to_string(std::env::var("SPF_SUITE").unwrap()).unwrap();
    let scenarios: Vec<Value> = serde_saphyr::from_multiple(&text).unwrap();
    let mut total = 0;
    let mut differences = Vec::new();
    for scenario in scenarios {
        let zone: ZoneData = serde_json::from_value(scenario["zonedata"].clone()).unwrap();
        let zone: ZoneData = zone.into_iter().map(|(o, e)| (key(&o), e)).collect();
        let server = dns_server(move |owner, kind| answer(&zone, owner, kind));
        let checker = zone::checker(vec![server.await]);
        for (id, case) in scenario["tests"].as_object().unwrap() {
            let field = |name: &str| case[name].as_str().unwrap();
            let mut session = session(field("host"), field("mailfrom"));
            session.helo = field("helo").to_owned();
            let found = check(&checker, &session, MESSAGE, &[]).await.facts.spf;
            total += 1;
            if !strings(&case["result"]).contains(&found) {
                differences.push(format!("{id}: {found}, not {}", case["result"]));
            }
        }
    }
    println!("{} of {total} agree", total - differences.len());
    assert!(total > 0 && differences.is_empty(), "{differences:#?}");
}
