use super::{Filter, Listing, failure};
use sealane_cluster_admin::CallError;
use sealane_wire::v1::{self, event::Kind};
use tonic::Status;

fn filter(query: &str) -> Filter {
    serde_urlencoded::from_str(query).unwrap()
}

fn page_of(id: &str, event: v1::Event) -> v1::RecentEvents {
    let listed = v1::ListedEvent { event: Some(event), id: id.to_owned(), ..Default::default() };
    v1::RecentEvents { events: vec![listed], ..Default::default() }
}

#[test]
fn the_filter_takes_a_type_in_any_case_and_names_a_wrong_field() {
    let request = filter("type=Bounced&to=ann&since=1970-01-02&page=T").request();
    let request = request.unwrap();
    let expected = v1::EventFilter {
        kinds: vec![Kind::Bounced.into()],
        to: "ann".to_owned(),
        since_ms: 86_400_000,
        ..Default::default()
    };
    assert_eq!(request.filter, Some(expected));
    assert_eq!(request.page_token, "T");
    for (query, start) in [("type=lost", "type: "), ("since=never", "since: ")] {
        let mistake = filter(query).request().unwrap_err();
        assert!(mistake.message().starts_with(start), "{mistake}");
    }
}

#[test]
fn an_event_links_to_its_message_and_a_stranger_s_words_stay_text() {
    let event = v1::Event {
        kind: Kind::Bounced.into(),
        mail: Some(v1::EventMail {
            submitter: "<i>shop".into(),
            sender: "\"<i>\"@a.example".into(),
            ..Default::default()
        }),
        recipients: vec!["\"<i>\"@b.example".into(), "bob@b.example".into()],
        reply: Some(v1::Reply { code: 550, text: "<i>unknown".into(), ..Default::default() }),
        ..Default::default()
    };
    let html = Listing::new(&page_of("ID", event), &filter("")).to_string();
    for text in ["\"/messages/ID\"", "Bounced", "and 1 more", "unknown"] {
        assert!(html.contains(text), "no {text:?} in {html}");
    }
    assert!(!html.contains("<i>"), "{html}");
}

#[test]
fn a_forgotten_event_has_no_link_and_no_null_sender() {
    let html = Listing::new(&page_of("", v1::Event::default()), &filter("")).to_string();
    assert!(html.contains("Forgotten"), "{html}");
    assert!(!html.contains("href=\"/") && !html.contains("null sender"));
}

#[test]
fn an_empty_page_says_whether_there_may_be_more() {
    let mut page = v1::RecentEvents::default();
    let html = |page: &v1::RecentEvents, query: &str| Listing::new(page, &filter(query)).to_string();
    assert!(html(&page, "").contains("No events"));
    assert!(html(&page, "to=ann").contains("No event matches"));
    page.gaps = Some(v1::Gaps { missing_shards: vec![2], unreached: Vec::new() });
    assert!(html(&page, "").contains("Nothing in the shards that answer"));
    page.next_page_token = "NEXT".to_owned();
    let unfinished = html(&page, "type=bounced&page=THIS");
    for text in ["Nothing so far", "page=NEXT", "\"/events?type=bounced\""] {
        assert!(unfinished.contains(text), "no {text:?} in {unfinished}");
    }
}

#[test]
fn a_cluster_that_is_not_upgraded_yet_is_told_from_other_refusals() {
    let title = |status: Status| failure(CallError::Refused(status)).title();
    let no_log = Status::failed_precondition("shard 1");
    assert_eq!(title(no_log), "There is no event log yet");
    assert_eq!(title(Status::out_of_range("shard 1")), "Not found");
    assert_eq!(title(Status::internal("shard 1")), "A node has failed");
}
