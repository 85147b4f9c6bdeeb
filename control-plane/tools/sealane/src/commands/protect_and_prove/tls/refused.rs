//! `sealane tls refused`: lists clients that could not submit mail because they lack working TLS.
use crate::{
    Connection, Output,
    connect::call_error,
    output::{date, print, table},
};
use sealane_admin_client::tls::refusals;
use sealane_wire::v1;
use serde_json::{Value, json};

fn as_json(client: &v1::TlsRefusal) -> Value {
    json!({
        "client": client.network, "listener": client.listener, "helo": client.helo, "sender": client.sender,
        "reason": client.reason, "connections": client.connections, "since": date(client.first_ms),
        "last": date(client.last_ms),
    })
}

/// Formats a time in milliseconds, truncated to whole seconds.
fn when(ms: u64) -> String {
    date(ms / 1000 * 1000)
}

fn listed(clients: &[v1::TlsRefusal]) -> String {
    if clients.is_empty() {
        return "No client was refused for want of TLS in the last 30 days.".to_owned();
    }
    let mut t = table(&["LAST", "SINCE", "TIMES", "CLIENT", "LISTENER", "HELO", "SENDER", "REASON"]);
    for client in clients {
        t.add_row([
            when(client.last_ms),
            when(client.first_ms),
            client.connections.to_string(),
            client.network.clone(),
            client.listener.clone(),
            client.helo.clone(),
            client.sender.clone(),
            client.reason.clone(),
        ]);
    }
    t.to_string()
}

pub(crate) async fn run(connection: &Connection, output: Output) -> anyhow::Result<()> {
    let entries = connection.entries()?;
    let v1::ListTlsRefusalsReply { clients, omitted } = refusals(&entries).await.map_err(call_error)?;
    if omitted > 0 {
        eprintln!("warning: earlier clients that are not listed: {omitted}");
    }
    let value: Vec<Value> = clients.iter().map(as_json).collect();
    print(output, &json!({ "clients": value, "omitted": omitted }), || listed(&clients));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_shows_the_client_and_the_reason_for_its_refusal() {
        let client = v1::TlsRefusal {
            network: "192.0.2.7".into(),
            listener: "mx".into(),
            helo: "scanner".into(),
            sender: "scan@a.example".into(),
            reason: "never began TLS".into(),
            connections: 12,
            first_ms: 1_700_000_000_123,
            last_ms: 1_700_000_060_123,
        };
        let text = listed(std::slice::from_ref(&client));
        let row = text.lines().nth(1).unwrap_or_default();
        let words: Vec<&str> = row.split_whitespace().collect();
        let expected =
            "2023-11-14T22:14:20Z 2023-11-14T22:13:20Z 12 192.0.2.7 mx scanner scan@a.example never began TLS";
        assert_eq!(words.join(" "), expected);
        assert_eq!(as_json(&client)["connections"], 12);
        assert!(listed(&[]).starts_with("No client"));
    }
}
