//! Debian's rspamd as a hook.
mod daemon;
mod edits;

use super::*;
use crate::resolve::testing::{dns_server, ip, mx, txt};
use daemon::Rspamd;
use hickory_resolver::proto::{
    op::ResponseCode,
    rr::{Name, RData, RecordType, rdata::PTR},
};
use tokio::task::block_in_place;

const SENDER: &str = "ann@client.example";
/// Client addresses: with a forward-confirmed name, without a PTR record, with a name that resolves
/// to another address, and with a failing reverse zone.
const NAMED: &str = "192.0.2.1";
const NAMELESS: &str = "192.0.2.2";
const UNCONFIRMED: &str = "192.0.2.3";
const FAILING: &str = "192.0.2.4";

const POLICY: &str = "\
kind: Domain
name: served.example
aliases:
  sales: [carol@elsewhere.example]
";

/// The actions that Debian's configuration does not use, and two custom ones.
const ACTIONS: &str = r#"
discard { flags = ["no_threshold"]; }
quarantine { flags = ["no_threshold"]; }
rewrite_subject { flags = ["no_threshold"]; }
phishing { flags = ["no_threshold"]; }
virus { flags = ["no_threshold"]; milter = "quarantine"; }
"#;

/// An rspamd rule that lets a test message's header request a score, an action, a milter reply, or
/// a rejection whose text lists the session details that rspamd received.
const RULE: &str = r"
rspamd_config:register_symbol{
  name = 'TEST', type = 'prefilter', score = 1.0,
  callback = function(task)
    local points, action = task:get_header('X-Points'), task:get_header('X-Action')
    if points then task:insert_result('TEST', tonumber(points)) end
    if action then task:set_pre_result(action) end
    if task:get_header('X-Milter') then
      local parser = require('ucl').parser()
      parser:parse_string(task:get_header('X-Milter'))
      task:set_milter_reply(parser:get_object())
    end
    if task:get_header('X-Echo') then
      task:set_pre_result('reject', string.format('%s %s %s id:%d',
        task:get_hostname() or 'unknown', tostring(task:get_request_header('MTA-Name')),
        task:get_recipients('smtp')[1].addr, task:get_queue_id() and 1 or 0))
    end
  end,
}
";

fn zone(name: &str, kind: RecordType) -> Result<Vec<RData>, ResponseCode> {
    let record = match (name, kind) {
        ("1.2.0.192.in-addr.arpa" | "3.2.0.192.in-addr.arpa", RecordType::PTR) => {
            RData::PTR(PTR(Name::from_ascii("client.example.").unwrap()))
        }
        ("4.2.0.192.in-addr.arpa", _) => return Err(ResponseCode::ServFail),
        ("client.example", RecordType::A) => ip(NAMED),
        ("client.example", RecordType::MX) => mx(1, "client.example."),
        ("client.example", RecordType::TXT) => txt("v=spf1 ip4:192.0.2.0/24 -all"),
        ("client.example", _) => return Ok(Vec::new()),
        _ => return Err(ResponseCode::NXDomain),
    };
    Ok(vec![record])
}

fn message(first_field: &str, to: &str) -> String {
    let date = jiff::Timestamp::now().strftime("%a, %d %b %Y %H:%M:%S +0000");
    format!(
        "{first_field}\r\nFrom: Ann <{SENDER}>\r\nTo: <{to}>\r\nSubject: Lunch\r\nDate: {date}\r\n\
         Message-ID: <1@client.example>\r\nMIME-Version: 1.0\r\nContent-Type: text/plain\r\n\r\n\
         Shall we meet at noon?\r\n"
    )
}

/// Sends a message. Returns the reply that refuses it, or else rspamd's result in
/// Authentication-Results and the reason for a hold.
async fn outcome(relay: &Relay, client: &str, from: &str, to: &str, message: &str) -> String {
    let mut client = relay.unauthenticated_client(client).await;
    let (code, reply) = client.mail(from, to, message.as_bytes()).await;
    assert_eq!(client.say("QUIT").await, 221);
    let kept = relay.kept.lock().unwrap().pop();
    assert_eq!(kept.is_some(), code == 250, "{reply}");
    let Some((enqueue, stored)) = kept else {
        return reply.trim_end().to_owned();
    };
    let stored = String::from_utf8(stored).unwrap();
    let ours = stored.strip_suffix(message).expect("the message is unchanged");
    let result = ours.split_once("x-rspamd=").unwrap().1.trim_end();
    let result = result.replace("\r\n\t", " ");
    match enqueue.entry.unwrap().hold.as_str() {
        "" => result,
        reason => format!("held by {reason}; {result}"),
    }
}

async fn every_action_is_obeyed(relay: &Relay) {
    for (field, expected) in [
        ("X-Points: 0", "pass policy.score="),
        ("X-Points: 5", "pass reason=\"greylist\""),
        ("X-Points: 8", "fail reason=\"add header\""),
        ("X-Points: 20", "550 5.7.1 "),
        ("X-Action: rewrite subject", "fail reason=\"rewrite subject\""),
        ("X-Action: soft reject", "451 4.7.1 "),
        ("X-Action: discard", "550 5.7.1 "),
        ("X-Action: quarantine", "held by hook rspamd: quarantine; fail "),
        ("X-Action: virus", "held by hook rspamd: virus; fail "),
        ("X-Action: phishing", "neutral reason=\"phishing\""),
    ] {
        let to = "bob@served.example";
        let outcome = outcome(relay, NAMED, SENDER, to, &message(field, to)).await;
        assert!(outcome.starts_with(expected), "{field}: {outcome}");
    }
    let held = "sealane_relay_checks_total{check=\"x-rspamd\",result=\"held\"}";
    assert_eq!(relay.figure(held), 2);
}

async fn scores_are_those_of_a_direct_request(relay: &Relay, rspamd: &Rspamd) {
    let name = "Hostname: client.example\r\n";
    for (client, hostname, from, to) in [
        (NAMED, name, SENDER, "bob@served.example"),
        (NAMED, name, SENDER, "sales@served.example"),
        (NAMED, name, "", "bob@served.example"),
        (NAMELESS, "", SENDER, "bob@served.example"),
    ] {
        let message = message("Keywords: lunch", to);
        let facts = format!(
            "IP: {client}\r\n{hostname}Helo: client.example\r\nFrom: <{from}>\r\nRcpt: <{to}>\r\n\
             Queue-ID: 1\r\nMTA-Name: relay.example\r\nTLS-Version: TLSv1.3\r\n\
             TLS-Cipher: TLS_AES_256_GCM_SHA384\r\nFlags: milter\r\n"
        );
        let direct = block_in_place(|| rspamd.check(&facts, &message));
        let symbols = &direct["symbols"];
        // The comparison is meaningful only if rspamd's rules really use the host name, so check
        // that first.
        let is_unknown = symbols.get("HFILTER_HOSTNAME_UNKNOWN").is_some();
        assert_eq!(is_unknown, hostname.is_empty(), "{symbols}");
        let score = format!(" policy.score={:.2}", direct["score"].as_f64().unwrap());
        let outcome = outcome(relay, client, from, to, &message).await;
        assert!(outcome.ends_with(&score), "{outcome} for {direct}");
    }
}

async fn only_a_confirmed_name_is_passed_on(relay: &Relay) {
    for (client, name) in
        [(NAMED, "client.example"), (NAMELESS, "unknown"), (UNCONFIRMED, "unknown"), (FAILING, "unknown")]
    {
        let to = "sales@served.example";
        let outcome = outcome(relay, client, SENDER, to, &message("X-Echo: 1", to)).await;
        assert_eq!(outcome, format!("550 5.7.1 {name} relay.example {to} id:1"));
    }
}

/// The cases share one rspamd, because its start takes most of the time.
#[tokio::test(flavor = "multi_thread")]
async fn debians_rspamd_gets_the_facts_of_its_milter_and_every_action_is_obeyed() {
    let nameserver = dns_server(zone).await;
    let sockets = tempfile::tempdir().unwrap();
    let proxy = sockets.path().join("milter");
    let files = [
        ("override.d/worker-proxy.inc", &*edits::proxy_config(&proxy)),
        ("local.d/actions.conf", ACTIONS),
        ("rspamd.local.lua", RULE),
    ];
    let rspamd = block_in_place(|| Rspamd::start(nameserver, &files));
    let checks = serde_json::json!({ "hooks": [{
        "name": "rspamd", "protocol": "rspamd", "url": format!("http://{}/checkv2", rspamd.address),
        "timeout": "30s", "onFailure": "tempfail",
    }] });
    // rspamd skips most rules for loopback addresses, so the clients come by the PROXY protocol.
    let listeners = Listeners { proxy_protocol_from: vec!["127.0.0.0/8".parse().unwrap()], ..Listeners::default() };
    let checks = Some((serde_json::from_value(checks).unwrap(), nameserver));
    let nodes = vec![(Kind::Durable, 1..=8)];
    let relay = Relay::checking(nodes, listeners, LoginConfig::default(), checks).await;
    relay.obey(POLICY);

    every_action_is_obeyed(&relay).await;
    scores_are_those_of_a_direct_request(&relay, &rspamd).await;
    only_a_confirmed_name_is_passed_on(&relay).await;
    edits::edits_are_those_of_its_milter(&rspamd, &proxy, nameserver).await;
}
