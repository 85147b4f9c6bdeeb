//! The section Domains: each DNS record that is wanted, beside what is published.
//!
//! The page of one domain is the only one of the console that queries DNS.
use super::policy::current;
use crate::{
    page::{Query, StatusPage, Visit, matcher},
    ui::{Paging, Tone, url},
};
use askama::Template;
use axum::{Router, response::Response, routing::get};
use http::StatusCode;
use sealane_admin_client::{acme, dns};
use sealane_cluster_admin::access::Ability;
use sealane_doctor::{Comparison, Severity, Verdict, compare_records};
use serde::Deserialize;

const LIST_PATH: &str = "/domains";
const RECORDS_PATH: &str = "/domains/records";

pub(super) fn routes() -> Router {
    Router::new().route(LIST_PATH, get(list)).route(RECORDS_PATH, get(records))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Search {
    q: String,
    page: Option<usize>,
}

#[derive(Template)]
#[template(path = "domains/list.html")]
struct ListPage {
    words: String,
    domains: Vec<Domain>,
    paging: Paging,
}

struct Domain {
    href: String,
    name: String,
}

#[derive(Deserialize)]
struct Named {
    name: String,
}

#[derive(Template)]
#[template(path = "domains/records.html")]
struct RecordsPage {
    domain: String,
    href: String,
    has_hosts: bool,
    rows: Vec<Row>,
}

struct Row {
    purpose: &'static str,
    name: String,
    type_name: &'static str,
    tone: Tone,
    state: &'static str,
    wanted: String,
    note: &'static str,
    /// The published records, or the error of the lookup.
    published: Vec<String>,
}

fn records_url(domain: &str) -> String {
    url(RECORDS_PATH, &[("name", domain)])
}

async fn list(visit: Visit, Query(search): Query<Search>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeePolicy)?;
    let mut names = dns::domains(&current(&visit).await?);
    let is_match = matcher(&search.q);
    names.retain(|name| is_match(name));
    let paging = Paging::cut(&mut names, search.page, LIST_PATH, &[("q", search.q.as_str())]);
    let domains = names.into_iter().map(|name| Domain { href: records_url(&name), name });
    let page = ListPage { words: search.q, domains: domains.collect(), paging };
    Ok(visit.page("Domains", &page))
}

async fn records(visit: Visit, Query(named): Query<Named>) -> Result<Response, StatusPage> {
    visit.require(Ability::SeePolicy)?;
    let domain = dns::stored(&named.name);
    let policy = current(&visit).await?;
    // Otherwise a link could make the console look up any name.
    if !dns::has_records(&policy, &domain) {
        let detail = format!("The policy has no Domain or DkimKey document for {domain}.");
        return Err(StatusPage::not_found(detail).with_link("All domains", LIST_PATH));
    }
    let settings = visit.dns_settings();
    let acme = Box::pin(acme::in_use(&visit.cluster, acme::Usage::Unknown)).await?;
    let names = settings.hostnames.iter().map(|name| name.0.clone()).collect();
    let hosts = dns::hosts(names, None, acme.as_ref());
    let compared = Box::pin(compare_records(settings.name_server, &hosts, &domain, &policy)).await;
    let page = RecordsPage {
        href: records_url(&domain),
        domain,
        has_hosts: !hosts.is_empty(),
        rows: compared.map_err(no_name_server)?.into_iter().map(row).collect(),
    };
    Ok(visit.page(&page.domain, &page))
}

fn no_name_server(cause: String) -> StatusPage {
    let title = "The console has no name server";
    let advice = "Start it with --name-server, or set nameServer in its configuration.";
    StatusPage::new(StatusCode::BAD_GATEWAY, title, advice).with_detail(cause)
}

fn row(comparison: Comparison) -> Row {
    let is_acceptable = comparison.severity() == Severity::Ok;
    let record = comparison.record;
    let mut published = comparison.published;
    let (tone, state) = match comparison.verdict {
        Verdict::Published => (Tone::Good, "published"),
        Verdict::Missing if is_acceptable => (Tone::Neutral, "optional"),
        Verdict::Missing => (Tone::Warning, "missing"),
        Verdict::Differs => (Tone::Warning, "differs"),
        Verdict::Undecided => (Tone::Info, "check it yourself"),
        Verdict::LookupFailed(cause) => {
            published.push(cause);
            (Tone::Bad, "lookup failed")
        }
    };
    Row {
        purpose: record.purpose.as_str(),
        type_name: record.data.type_name(),
        wanted: record.data.to_string(),
        name: record.name,
        note: record.note,
        tone,
        state,
        published,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sealane_dns_records::{Data, Purpose, Record};

    #[test]
    fn a_failed_lookup_and_an_optional_record_are_not_called_missing() {
        let compared = |purpose, verdict| {
            let record = Record { purpose, name: "a.example.".to_owned(), data: Data::Txt("v=1".to_owned()), note: "" };
            row(Comparison { record, published: Vec::new(), verdict })
        };
        assert_eq!(compared(Purpose::Spf, Verdict::Missing).state, "missing");
        assert_eq!(compared(Purpose::TlsReports, Verdict::Missing).state, "optional");
        let failed = compared(Purpose::Spf, Verdict::LookupFailed("timeout".to_owned()));
        assert_eq!(failed.state, "lookup failed");
        assert_eq!(failed.published, ["timeout"]);
    }
}
