//! Entry points for `tests/fuzz` to the parsers that otherwise run only between network operations.
use crate::{
    Evidence, Mail, dmarc,
    hook::{PolicyAction, milter},
    spf,
};

/// Parses a TXT record as SPF and as DMARC.
pub fn read_record(txt: &[u8]) {
    spf::is_valid_record(txt);
    dmarc::is_valid_record(txt);
}

/// Parses the DKIM signatures and ARC sets of a message, and hashes its body for them.
pub fn read_signatures(message: &[u8]) {
    let mut evidence = Evidence::default();
    if message.chunks(17).all(|chunk| evidence.push(chunk).is_ok()) {
        evidence.finish();
        evidence.message();
    }
}

/// Runs a conversation with a milter. Each line of `packets` is a command byte and its data.
pub fn read_milter_packets(packets: &[u8]) {
    let mail = Mail {
        original_to: vec!["a@b.example".into(), "c@d.example".into()],
        content: Some("Subject: a\r\n\r\ntext\r\n".into()),
        ..Mail::default()
    };
    milter::replay(&mail, packets);
}

/// Parses the reply of a policy service.
pub fn read_policy_reply(reply: &[u8]) {
    let _ = PolicyAction::parse(reply);
}
