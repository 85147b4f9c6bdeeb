//! The target for the DSNs and feedback reports that arrive by mail.
use sealane_content::report::Collector;
use sealane_types::classifier::{Bounce, Facts};

pub(crate) const SAMPLES: &[&[u8]] = &[
    b"Content-Type: multipart/report; boundary=b\r\n\r\n--b\r\n\r\nOver quota\r\n\
      --b\r\nContent-Type: message/delivery-status\r\n\r\nReporting-MTA: dns; b.example\r\n\r\n\
      Final-Recipient: rfc822; a@b.example\r\nAction: failed\r\nStatus: 5.1.1\r\n\
      Diagnostic-Code: smtp; 550 5.1.1 User unknown\r\n\
      --b\r\nContent-Type: text/rfc822-headers\r\n\r\nSubject: a\r\n--b--\r\n",
    b"Content-Type: multipart/report; boundary=b\r\n\r\n\
      --b\r\nContent-Type: message/feedback-report\r\n\r\nFeedback-Type: abuse\r\n\
      --b\r\nContent-Type: message/rfc822\r\nContent-Transfer-Encoding: base64\r\n\r\nQTogYg==\r\n",
];

/// Checks that a report reads the same in chunks of any size, and that its texts are printable.
pub(crate) fn read(bytes: &[u8]) {
    let in_chunks = |size: usize| {
        let mut collector = Collector::default();
        bytes.chunks(size).for_each(|chunk| collector.push(chunk));
        collector.finish()
    };
    let report = in_chunks(bytes.len().max(1));
    assert_eq!(report, in_chunks(3));
    for failure in report.unwrap_or_default().failures {
        assert!(failure.text.bytes().all(|b| (0x20..0x7f).contains(&b)));
        let facts = Facts {
            host: &failure.remote,
            code: failure.code,
            status: failure.enhanced.parse().ok(),
            text: &failure.text,
            ..Facts::default()
        };
        assert!(facts.verdict().bounce == Bounce::Transient || !failure.enhanced.starts_with("5.7."));
    }
}
