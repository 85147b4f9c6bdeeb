//! Pages through the suppression lists, in the order of submitters and addresses.
use super::canonical;
use data_encoding::BASE64URL_NOPAD;
use sealane_state_machine::{ReadTables, TableError, policy::suppressions};
use sealane_types::AccessScope;
use sealane_wire::{FieldError, v1};

const DEFAULT_LIMIT: usize = 100;
const MAX_LIMIT: usize = 1000;
/// The number of entries that are read at once.
const SCAN_ENTRIES: usize = 1000;
/// The number of entries after which a page ends, however few of them have matched.
const MAX_EXAMINED: usize = 20_000;

/// Whether a caller with this scope may see and change a submitter's list. A scope of domains does
/// not suffice, because an entry does not say from which domain the mail was sent.
pub(crate) fn is_in_scope(scope: &AccessScope, submitter: &str) -> bool {
    !scope.is_limited() || scope.submitters().any(|own| own == submitter)
}

/// A validated request for one page.
#[derive(Debug)]
pub(crate) struct Listing {
    request: v1::ListSuppressionsRequest,
    /// The canonical form of the request's address.
    address: Option<String>,
    limit: usize,
    /// The submitter and the address of the last entry that the previous page examined.
    after: (String, String),
}

impl Listing {
    pub(crate) fn new(request: v1::ListSuppressionsRequest) -> Result<Self, FieldError> {
        let address = canonical(&request.address);
        if address.is_none() && !request.address.is_empty() {
            let why = "give one whole address, such as ann@example.org";
            return Err(FieldError::new("address", why));
        }
        let after = match request.page_token.as_str() {
            "" => Default::default(),
            token => parse_token(token).ok_or_else(|| FieldError::new("page_token", "is not from a previous page"))?,
        };
        let limit = match request.limit {
            0 => DEFAULT_LIMIT,
            limit => MAX_LIMIT.min(limit as usize),
        };
        Ok(Self { request, address, limit, after })
    }

    /// Returns the page, from the lists that are in `scope`.
    pub(crate) fn page(
        &self,
        tables: &impl ReadTables,
        scope: &AccessScope,
    ) -> Result<v1::SuppressionPage, TableError> {
        let mut names = suppressions::submitters(tables)?;
        let wanted = &self.request.submitter;
        names.retain(|name| (wanted.is_empty() || name == wanted) && is_in_scope(scope, name));
        let mut page = v1::SuppressionPage::default();
        let mut examined = 0;
        let mut last = self.after.clone();
        for name in names.iter().filter(|name| **name >= self.after.0) {
            loop {
                let after = if last.0 == *name { last.1.as_str() } else { "" };
                let entries = self.entries_after(tables, name, after)?;
                if entries.is_empty() {
                    break;
                }
                for entry in entries {
                    let is_match = self.matches(&entry);
                    if examined == MAX_EXAMINED || (is_match && page.entries.len() == self.limit) {
                        let position = format!("{}\0{}", last.0, last.1);
                        page.next_page_token = BASE64URL_NOPAD.encode(position.as_bytes());
                        return Ok(page);
                    }
                    examined += 1;
                    last = (name.clone(), entry.address.clone());
                    page.entries.extend(is_match.then_some(entry));
                }
            }
        }
        Ok(page)
    }

    fn entries_after(
        &self,
        tables: &impl ReadTables,
        submitter: &str,
        after: &str,
    ) -> Result<Vec<v1::Suppression>, TableError> {
        match self.address.as_deref() {
            None => suppressions::entries(tables, submitter, after, SCAN_ENTRIES),
            Some(address) if address > after => suppressions::entry(tables, submitter, address).map(Vec::from_iter),
            Some(_) => Ok(Vec::new()),
        }
    }

    fn matches(&self, entry: &v1::Suppression) -> bool {
        let asked = &self.request;
        (asked.reasons.is_empty() || asked.reasons.contains(&entry.reason))
            && entry.at_ms >= asked.since_ms
            && (asked.until_ms == 0 || entry.at_ms < asked.until_ms)
    }
}

fn parse_token(token: &str) -> Option<(String, String)> {
    let text = String::from_utf8(BASE64URL_NOPAD.decode(token.as_bytes()).ok()?).ok()?;
    let (submitter, address) = text.split_once('\0')?;
    Some((submitter.to_owned(), address.to_owned()))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use prost::Message;
    use sealane_state_machine::MemoryTables;
    use sealane_types::GroupId;
    use v1::{command::Op, suppression::Reason, suppression_op::Change};

    /// Lists a, b and c for the submitters bank and shop. Only b has complained.
    fn tables() -> MemoryTables {
        let mut entries = Vec::new();
        for submitter in ["bank", "shop"] {
            for (at_ms, local) in (1..).zip(["a", "b", "c"]) {
                let reason = match local {
                    "b" => Reason::Complaint,
                    _ => Reason::Bounce,
                };
                entries.push(v1::Suppression {
                    submitter: submitter.into(),
                    address: format!("{local}@b.example"),
                    reason: reason.into(),
                    at_ms,
                    ..Default::default()
                });
            }
        }
        let command = v1::Command {
            op: Some(Op::Suppression(v1::SuppressionOp {
                change: Some(Change::Add(v1::SuppressionEntries { entries })),
                actor: String::new(),
            })),
            ..Default::default()
        };
        let mut tables = MemoryTables::default();
        let header = command.encode_to_vec();
        sealane_state_machine::apply(&mut tables, GroupId::META, 1, &header, 0, &mut Vec::new()).unwrap();
        tables
    }

    /// Returns all pages, separated by "|".
    fn pages(scope: &AccessScope, change: fn(&mut v1::ListSuppressionsRequest)) -> String {
        let tables = tables();
        let mut pages = Vec::new();
        let mut request = v1::ListSuppressionsRequest::default();
        change(&mut request);
        loop {
            let listing = Listing::new(request.clone()).unwrap();
            let page = listing.page(&tables, scope).unwrap();
            let short = |e: &v1::Suppression| format!("{}:{}", e.submitter, &e.address[..1]);
            pages.push(page.entries.iter().map(short).collect::<Vec<_>>().join(" "));
            if page.next_page_token.is_empty() {
                return pages.join("|");
            }
            request.page_token = page.next_page_token;
        }
    }

    #[test]
    fn pages_cover_every_entry_once_and_the_last_has_no_token() {
        assert_eq!(pages(&AccessScope::UNLIMITED, |r| r.limit = 2), "bank:a bank:b|bank:c shop:a|shop:b shop:c");
    }

    #[test]
    fn filters_select_by_submitter_address_reason_and_time() {
        let all = AccessScope::UNLIMITED;
        let of_shop = pages(&all, |r| r.submitter = "shop".into());
        assert_eq!(of_shop, "shop:a shop:b shop:c");
        let of_c = pages(&all, |r| (r.address, r.limit) = ("<C@B.example>".into(), 1));
        assert_eq!(of_c, "bank:c|shop:c");
        let complaints = pages(&all, |r| r.push_reasons(Reason::Complaint));
        assert_eq!(complaints, "bank:b shop:b");
        assert_eq!(pages(&all, |r| (r.since_ms, r.until_ms) = (2, 3)), complaints);
    }

    #[test]
    fn a_limited_caller_sees_only_the_lists_of_its_submitters() {
        let team = AccessScope::new(["b.example"], ["shop"]).unwrap();
        assert_eq!(pages(&team, |_| {}), "shop:a shop:b shop:c");
        assert_eq!(pages(&team, |r| r.submitter = "bank".into()), "");
    }

    #[test]
    fn a_bad_token_and_a_part_of_an_address_are_refused() {
        for (address, page_token) in [("b.example", ""), ("", "?"), ("", "YQ")] {
            let request = v1::ListSuppressionsRequest {
                address: address.into(),
                page_token: page_token.into(),
                ..Default::default()
            };
            assert!(Listing::new(request).is_err(), "{address} {page_token}");
        }
    }
}
