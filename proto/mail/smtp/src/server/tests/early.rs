//! Tests of early talkers: clients that send without waiting for a required reply.
use super::*;

/// Returns an MX session inside TLS that rejects early talkers.
fn strict() -> Peer {
    let mut config = (*config(Listener::Mx)).clone();
    config.refuses_early_talkers = true;
    let mut p = Peer::with(Arc::new(config));
    p.session.handle(Event::TlsEstablished(TlsFacts::default()));
    p
}

#[test]
fn a_client_that_pipelines_too_early_is_rejected() {
    let message = "MAIL FROM:<a@b.example>\r\nRCPT TO:<c@d.example>\r\n";
    for (output, refused) in [
        (vec!["EHLO a.example\r\n", message], false),
        (vec!["EHLO a.example\r\nMAIL FROM:<a@b.example>\r\n"], true),
        (vec!["HELO a.example\r\nQUIT\r\n"], true),
        // After HELO, pipelining is not allowed (RFC 2920 section 3.1).
        (vec!["HELO a.example\r\n", message], true),
        (vec!["HELO a.example\r\n", "MAIL FROM:<a@b.example>\r\n", "QUIT\r\n"], false),
    ] {
        let mut p = strict();
        for part in &output {
            p.send(part);
        }
        let early = p.output.contains("554 5.5.0 You spoke before it was your turn");
        assert_eq!(early, refused, "{output:?}: {}", p.output);
        assert!(p.closed || !refused);
    }
}
