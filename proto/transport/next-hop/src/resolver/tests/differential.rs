//! Compares our DNSSEC verdicts with those of the Unbound daemon.
use super::{signed::options, *};
use crate::testing::{
    internet::{Internet, QueryVerdict},
    unbound::Verdict,
};

/// Every query that deliveries to the tree's domains need.
async fn queries(internet: &Internet) -> Vec<QueryVerdict> {
    let mut all = Vec::new();
    for domain in &internet.domains {
        all.extend(internet.expected(domain).await.1);
    }
    all.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
    all.dedup();
    all
}

/// Returns a line for each query on which `dns` disagrees with Unbound.
async fn differences(dns: &Dns, queries: &[QueryVerdict]) -> Vec<String> {
    let mut differences = Vec::new();
    for (name, kind, expected) in queries {
        let text = name.to_ascii();
        let found = dns::lookup(dns, &text, *kind, Validate::Yes, |d| Some(d.clone()));
        let ours = match found.await {
            Ok((found, _)) => Ok(Verdict::records(found.value, found.secure)),
            Err(Missing::NoData { secure }) => Ok(Verdict::NoData { secure }),
            Err(Missing::NoDomain) => Ok(Verdict::NoDomain),
            Err(Missing::Bogus) => Ok(Verdict::Bogus),
            Err(Missing::Temporary(why)) => Err(why),
        };
        if ours.as_ref() != Ok(expected) {
            differences.push(format!("{name} {kind}: {ours:?}, but Unbound {expected:?}"));
        }
    }
    differences
}

#[tokio::test]
async fn our_verdict_is_unbounds_on_every_name() {
    let internet = Internet::start(25, [1; 32]);
    let queries = queries(&internet).await;
    let count = |is: fn(&Verdict) -> bool| queries.iter().filter(|q| is(&q.2)).count();
    let kinds = [
        count(|v| matches!(v, Verdict::Records { secure: true, .. })),
        count(|v| matches!(v, Verdict::Records { secure: false, .. })),
        count(|v| matches!(v, Verdict::NoData { secure: true })),
        count(|v| matches!(v, Verdict::NoData { secure: false })),
        count(|v| matches!(v, Verdict::NoDomain)),
        count(|v| matches!(v, Verdict::Bogus)),
    ];
    println!("{} domains, {} queries", internet.domains.len(), queries.len());
    assert!(kinds.iter().all(|count| *count >= 100), "{kinds:?}");
    // NSD stands for a resolver that passes signatures on without validating them.
    for server in [internet.unbound.address, internet.tree.address] {
        let dns = Dns::open(&options(&internet.tree, server)).unwrap();
        let differences = differences(&dns, &queries).await;
        assert!(differences.is_empty(), "{}", differences.join("\n"));
    }
}

#[tokio::test]
#[ignore = "measures the fallback validator"]
async fn count_the_differences_of_the_fallback_validator() {
    let internet = Internet::start(25, [1; 32]);
    let queries = queries(&internet).await;
    let options = options(&internet.tree, internet.unbound.address);
    let mut dns = Dns::open(&options).unwrap();
    dns.use_fallback(&options);
    let mut differences = differences(&dns, &queries).await;
    // Behind a validating resolver it cannot tell a bogus name from a failure. Both defer mail.
    differences.retain(|line| !(line.contains(": Err(") && line.ends_with("Unbound Bogus")));
    println!("{}", differences.join("\n"));
    println!("{} of {} queries differ", differences.len(), queries.len());
}
