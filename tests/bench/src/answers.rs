//! Measures how long `sealane queue` takes to answer queries about a large backlog.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::run::Testbed;

/// How often each query is run. The median is reported.
const TIMES: usize = 5;
/// The page size, in messages.
const PAGE: usize = 100;

/// Returns each query's name, its arguments for `sealane queue list`, and the number of messages
/// that it should match in a backlog of `count`. `crate::backlog` creates the backlog.
fn queries(count: usize) -> [(&'static str, &'static [&'static str], usize); 9] {
    [
        ("all", &[], count),
        ("destination", &["--destination", "d7.waiting.example"], count / 1000),
        ("from", &["--from", "small@"], count / 10),
        ("to", &["--to", "m123@"], 2),
        ("reason", &["--reason", "deferred"], count),
        ("rare reason", &["--reason", "held"], 0),
        ("age", &["--older-than", "1s"], count),
        ("message-id", &["--message-id", "1@client.example"], 0),
        ("nobody", &["--to", "nobody@else.example"], 0),
    ]
}

/// Returns the run time of each query's command in seconds, by query name.
pub(crate) async fn seconds(bed: &Testbed, count: usize) -> Result<BTreeMap<String, f64>> {
    let (summary, _) = ask(bed, "summary", &["queue", "summary"]).await?;
    let mut out = BTreeMap::from([("summary".to_owned(), summary)]);
    let page = PAGE.to_string();
    for (name, filter, all) in queries(count) {
        let args = [&["queue", "list", "--limit", &page], filter].concat();
        let (seconds, answer) = ask(bed, name, &args).await?;
        let found = answer["messages"].as_array().map(Vec::len);
        ensure!(found == Some(all.min(PAGE)), "{name}: {found:?} of {all}");
        out.insert(name.to_owned(), seconds);
    }
    Ok(out)
}

/// Runs a command of `sealane` several times. Returns the median of its run time, and its answer.
pub(crate) async fn ask(bed: &Testbed, name: &str, args: &[&str]) -> Result<(f64, Value)> {
    let mut taken = Vec::new();
    let mut answer = Value::Null;
    for _ in 0..TIMES {
        let began = Instant::now();
        answer = bed.cluster.admin_json(args).await?;
        taken.push(began.elapsed().as_secs_f64());
    }
    taken.sort_by(f64::total_cmp);
    let median = taken.get(TIMES / 2).copied().unwrap_or(f64::NAN);
    eprintln!("   {name}: answered in {:.0} ms", median * 1000.0);
    Ok((median, answer))
}
