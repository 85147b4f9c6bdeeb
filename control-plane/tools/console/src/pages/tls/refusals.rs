//! The clients that were refused because they lack working TLS.
use super::Search;
use crate::{
    page::matcher,
    ui::{Count, Paging, Time},
};
use askama::Template;
use sealane_wire::v1;
use std::cmp::Reverse;

pub(super) const PATH: &str = "/tls/refusals";

#[derive(Template)]
#[template(path = "tls/refusals.html")]
pub(super) struct RefusalsPage {
    words: String,
    rows: Vec<Row>,
    paging: Paging,
    omitted: u64,
}

struct Row {
    connections: Count,
    last: Time,
    client: v1::TlsRefusal,
}

impl RefusalsPage {
    /// Lists the clients that match, the latest first.
    pub(super) fn new(reply: v1::ListTlsRefusalsReply, search: Search) -> Self {
        let v1::ListTlsRefusalsReply { mut clients, omitted } = reply;
        let is_match = matcher(&search.q);
        clients.retain(|c| is_match(&c.network) || is_match(&c.helo) || is_match(&c.sender));
        clients.sort_by_key(|client| Reverse(client.last_ms));
        let paging = Paging::cut(&mut clients, search.page, PATH, &[("q", search.q.as_str())]);
        let rows = clients.into_iter().map(|client| Row {
            connections: Count(client.connections),
            last: Time::from_ms(client.last_ms),
            client,
        });
        Self { words: search.q, rows: rows.collect(), paging, omitted }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_ignores_case_and_a_client_s_name_stays_text() {
        let client = |helo: &str| v1::TlsRefusal { helo: helo.to_owned(), ..Default::default() };
        let search = Search { q: "PRINTER".to_owned(), ..Search::default() };
        let clients = vec![client("<script>Printer"), client("fax")];
        let page = RefusalsPage::new(v1::ListTlsRefusalsReply { clients, omitted: 0 }, search);
        assert_eq!(page.rows.len(), 1);
        assert!(!page.to_string().contains("<script>"));
    }
}
