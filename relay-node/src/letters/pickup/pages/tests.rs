//! Tests of the pages and their header fields. tests/cluster/tests has the flows.
use super::*;
use axum::http::{HeaderValue, header};
use sealane_wire::v1::{self, PickupState};
use sealane_wording::{Language, Style};

/// Links to an offer and to a message.
const OFFER: &str = "aeaqcaibaeaqcaibaeaqcaibaeaaaaiha4dqobyha4dqobyha4dqobyh";
const MESSAGE: &str = "aeaqcaibaeaqcaibaeaqcaibaeaaaaqha4dqobyha4dqobyha4dqobyh";

fn screens_of(token: &str, language: Option<Language>) -> Screens {
    let style = Style { organisation: Some("Lee & <Partner>".into()), language: Language::German, ..Style::default() };
    Screens::new(&style, language, Some(&Link::parse(token).unwrap()))
}

fn visit(state: PickupState, tries_left: u32) -> Visit {
    let reply = v1::PickupReply {
        state: state.into(),
        tries_left,
        registration: Some(v1::PickupRegistration {
            sender: "ann@law.example".into(),
            mailbox: "\"<b>\"@b.example".into(),
            deadline_ms: 1_795_435_200_000,
            ..Default::default()
        }),
        ..Default::default()
    };
    Visit { reply, size: Some(1) }
}

fn fields(name: header::HeaderName, value: &'static str) -> HeaderMap {
    HeaderMap::from_iter([(name, HeaderValue::from_static(value))])
}

#[test]
fn a_page_offers_only_the_actions_that_its_state_allows() {
    for (token, state, tries_left, status, expected) in [
        (OFFER, PickupState::Waiting, 0, 200, "code"),
        (OFFER, PickupState::Waiting, 5, 200, "accept refuse code"),
        (OFFER, PickupState::Accepted, 5, 200, ""),
        (OFFER, PickupState::Refused, 5, 200, ""),
        (OFFER, PickupState::Expired, 5, 410, ""),
        (MESSAGE, PickupState::Opened, 5, 200, "open code"),
        (MESSAGE, PickupState::Closed, 5, 410, ""),
    ] {
        let page = screens_of(token, None).state(&visit(state, tries_left), None);
        let html = page.html();
        let buttons = html.split("name=\"action\" value=\"").skip(1);
        let buttons: Vec<_> = buttons.filter_map(|rest| rest.split('"').next()).collect();
        assert_eq!((page.status.as_u16(), buttons.join(" ")), (status, expected.to_owned()));
        assert!(html.contains("ann@law.example") && html.contains("<html lang=\"de\">"));
        assert!(!html.contains("<b>") && !html.contains("<Partner>"), "{html}");
    }
    let withdrawn = Visit { size: None, ..visit(PickupState::Waiting, 5) };
    let page = screens_of(MESSAGE, None).state(&withdrawn, None);
    assert_eq!((page.status, page.code_buttons.len()), (StatusCode::GONE, 0));
}

#[test]
fn nothing_from_a_message_becomes_markup() {
    let message = b"Subject: <script>1</script>\r\nFrom: <img src=x>\r\n\
        Content-Type: multipart/mixed; boundary=b\r\n\r\n\
        --b\r\nContent-Type: text/html\r\n\r\n<img src=x><p>Hello &lt;script&gt;\r\n\
        --b\r\nContent-Type: text/html; name=\"a&b.html\"\r\n\r\n<script>\r\n--b--\r\n";
    let screens = screens_of(MESSAGE, Some(Language::English));
    let html = screens.message(MessageView::of(message), 1_234_567, 0).html();
    assert!(!html.contains("<script") && !html.contains("<img") && !html.contains("a&b"));
    for expected in ["/body\"", "Some images", "/files/0\"", "/files/message\"", "1 kB", "1.3 MB"] {
        assert!(html.contains(expected), "{expected}: {html}");
    }
}

#[test]
fn a_document_in_a_full_window_repeats_the_header_and_the_warnings() {
    let message = b"From: <ann@a.example>\r\nContent-Type: text/html\r\n\r\n<s>20</s><img src=x>";
    for placement in [Placement::Framed, Placement::FullWindow] {
        let page = screens_of(MESSAGE, None).message(MessageView::of(message), 1, 0);
        let html = page.into_document(placement).unwrap();
        assert!(html.contains("<s>20</s>") && !html.contains("<ann"));
        for text in ["ann@a.example", "Einige Bilder fehlen."] {
            assert_eq!(html.contains(text), placement == Placement::FullWindow);
        }
    }
}

#[test]
fn a_download_is_an_attachment_that_is_neither_cached_nor_interpreted() {
    let response = headers::attachment("Grüße; a.html", Bytes::new());
    for (name, expected) in [
        (
            "content-disposition",
            "attachment; filename=\"Gr__e_ a.html\"; filename*=UTF-8''Gr%C3%BC%C3%9Fe%3B%20a%2Ehtml",
        ),
        ("content-type", "application/octet-stream"),
        ("x-content-type-options", "nosniff"),
        ("cache-control", "no-store"),
        ("referrer-policy", "no-referrer"),
    ] {
        assert_eq!(response.headers()[name], expected);
    }
}

#[test]
fn the_browser_chooses_the_language_by_weight() {
    for (wanted, expected) in [
        ("de-CH, en;q=0.8", Some(Language::German)),
        ("fr, de;q=0.3, EN-gb; q=0.5", Some(Language::English)),
        ("fr, de;q=0, *", None),
    ] {
        let fields = fields(header::ACCEPT_LANGUAGE, wanted);
        assert_eq!(headers::language(&fields), expected, "{wanted}");
    }
}

#[test]
fn the_session_is_found_among_other_cookies() {
    let session = |cookies| headers::session(&fields(header::COOKIE, cookies));
    assert_eq!(session("a=1; __Secure-pickup=00ff; b=2"), &[0u8, 255][..]);
    assert!(session("__Secure-pickups=00ff; __Secure-pickup=x").is_empty());
}

#[test]
fn a_form_needs_an_action_and_a_well_formed_code() {
    assert!(matches!(action(b"action=code"), Some(Action::SendCode)));
    let refusal = action(b"code=1234+5678&action=refuse");
    assert!(matches!(refusal, Some(Action::Refuse(code)) if code == "12345678"));
    for bad in ["", "code=12345678", "action=accept", "action=accept&code=1", "action=x"] {
        assert!(action(bad.as_bytes()).is_none(), "{bad}");
    }
}
