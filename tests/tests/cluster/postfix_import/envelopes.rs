//! The mail that both servers get.

const OUTSIDE: &str = "203.0.113.1";
const EXCHANGE: &str = "10.20.0.5";
const PRINTER: &str = "10.20.8.3";
const PRACTICE: &str = "203.0.113.10";

const EVE: &str = "eve@remote.example";
const ANN: &str = "ann@clinic.example";
const BOB: &str = "bob@clinic.example";
const NEWS: &str = "letter@news.clinic.example";

/// The client's address, the sender, the recipients, and further header fields.
#[rustfmt::skip]
pub(super) const ENVELOPES: &[(&str, &str, &str, &str)] = &[
    // Recipients and transports.
    (OUTSIDE, EVE, ANN, "Subject: Hello"),
    (OUTSIDE, EVE, "BOB@Clinic.Example", ""),
    (OUTSIDE, EVE, "ann+study@clinic.example", ""),
    (OUTSIDE, EVE, "nobody@clinic.example", ""),
    (OUTSIDE, EVE, "pacs@radiology.clinic.example", ""),
    (OUTSIDE, EVE, "nobody@radiology.clinic.example", ""),
    (OUTSIDE, EVE, "nobody@surgery.clinic.example", ""),
    (OUTSIDE, EVE, "anybody@lab.example", ""),
    (OUTSIDE, EVE, "moved@clinic.example", ""),
    (OUTSIDE, EVE, "ann@clinic.example moved@clinic.example x@lab.example", ""),
    (OUTSIDE, "", ANN, ""),
    // Aliases.
    (OUTSIDE, EVE, "info@clinic.example", ""),
    (OUTSIDE, EVE, "board@clinic.example", ""),
    (OUTSIDE, EVE, "carol@clinic.example", ""),
    (OUTSIDE, EVE, "root@clinic.example", ""),
    (OUTSIDE, EVE, "ann@klinik.example", ""),
    (OUTSIDE, EVE, "info@klinik.example", ""),
    (OUTSIDE, EVE, "gifts@foundation.example", ""),
    (OUTSIDE, EVE, "anybody@foundation.example", ""),
    // Who may relay.
    (OUTSIDE, EVE, "you@remote.example", ""),
    (OUTSIDE, EVE, "you@partner.example", ""),
    (OUTSIDE, "survey@clinic.example", "you@remote.example", ""),
    (OUTSIDE, EVE, "you%remote.example@lab.example", ""),
    ("10.20.0.99", EVE, "you@remote.example", ""),
    ("10.20.8.16", EVE, "you@remote.example", ""),
    ("203.0.113.70", EVE, "you@remote.example", ""),
    (EXCHANGE, ANN, "you@remote.example", ""),
    (EXCHANGE, EVE, "you@remote.example", ""),
    (EXCHANGE, "", "you@remote.example", ""),
    (PRINTER, "scan@clinic.example", "you@remote.example", ""),
    (PRINTER, "scan@clinic.example", "root", ""),
    (PRACTICE, "doc@practice.example", "you@remote.example", ""),
    (PRACTICE, ANN, "you@remote.example", ""),
    // Access tables.
    ("203.0.113.65", EVE, ANN, ""),
    ("203.0.113.70", EVE, ANN, ""),
    ("203.0.113.70", "x@spam.example", ANN, ""),
    ("203.0.113.33", EVE, ANN, ""),
    (OUTSIDE, BOB, ANN, ""),
    (OUTSIDE, "x@ward.clinic.example", ANN, ""),
    (OUTSIDE, "survey@clinic.example", ANN, ""),
    (OUTSIDE, "survey@clinic.example", "staff@clinic.example", ""),
    (OUTSIDE, "x@mail.spam.example", ANN, ""),
    (OUTSIDE, "friend@spam.example", ANN, ""),
    (OUTSIDE, "offers@shop.example", ANN, ""),
    (OUTSIDE, "x@slow.example", ANN, ""),
    (OUTSIDE, "x@host", ANN, ""),
    (OUTSIDE, EVE, "staff@clinic.example", ""),
    (EXCHANGE, BOB, "staff@clinic.example", ""),
    (EXCHANGE, BOB, "you@rival.example", ""),
    (EXCHANGE, BOB, "you@closed.example", ""),
    // Routes by recipient and by sender.
    (EXCHANGE, ANN, "you@partner.example", ""),
    (EXCHANGE, ANN, "you@east.partner.example", ""),
    (EXCHANGE, NEWS, "you@remote.example", ""),
    (EXCHANGE, NEWS, "you@remote.example ann@clinic.example you@partner.example", ""),
    (EXCHANGE, NEWS, "moved@clinic.example", ""),
    (EXCHANGE, NEWS, "carol@clinic.example", ""),
    (EXCHANGE, "editor@news.clinic.example", "you@remote.example", ""),
    (EXCHANGE, "billing@clinic.example", "you@remote.example", ""),
    (EXCHANGE, "billing+may@clinic.example", "you@remote.example", ""),
    // Copies and rewritten senders.
    (OUTSIDE, EVE, "complaints@clinic.example", ""),
    (EXCHANGE, "root@web1.clinic.example", "you@remote.example", ""),
    (EXCHANGE, "app@web1.clinic.example", "you@remote.example", ""),
    // Header checks.
    (EXCHANGE, ANN, "you@remote.example", "X-Originating-IP: [10.0.0.7]\nX-Mailer: A\nX-Other: b"),
    (OUTSIDE, EVE, ANN, "user-agent: Mutt\nSubject: No transfer by wire"),
    (OUTSIDE, EVE, ANN, "Subject: Urgent WIRE\n transfer"),
    (EXCHANGE, ANN, "you@partner.example", "X-Patient-Data: yes"),
    (EXCHANGE, ANN, "you@partner.example", "X-Patient-Data: no"),
    (EXCHANGE, ANN, "you@remote.example", "X-Department: Oncology"),
    (EXCHANGE, ANN, "you@remote.example", "X-Department: Surgery"),
    (EXCHANGE, ANN, "you@remote.example", "X-Incident: 17"),
];
