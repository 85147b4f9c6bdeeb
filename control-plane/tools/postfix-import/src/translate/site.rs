//! The machine's own names, with which Postfix completes addresses.
use crate::{
    config::{Key, Scope, elements},
    names,
};

/// The characters that a Domain's `recipientDelimiter` can be.
const DELIMITERS: &str = "#$&*+-/=?^_`{|}~";

pub(super) struct Site<'a> {
    pub(super) main: Scope<'a>,
    /// The domain that is appended to a bare user name.
    pub(super) origin: Option<String>,
    /// The domains in which a table's key may be a bare user name.
    pub(super) own_domains: Vec<String>,
    pub(super) delimiter: Option<char>,
    /// The domain that is appended to a host name without a dot.
    search_domain: Option<String>,
}

impl<'a> Site<'a> {
    pub(super) fn read(main: Scope<'a>) -> Self {
        let note = "It completes the addresses in tables.";
        let origin = origin(main).filter(|_| main.get("append_at_myorigin").is_yes());
        let mydestination = main.get("mydestination");
        let local = elements(main.postfix, &mydestination.origin, &mydestination.value);
        let local = local.into_iter().filter_map(|element| match element.key {
            Some(Key::Exact(name)) if !element.is_excluded => names::domain(&name),
            _ => None,
        });
        let mut own_domains: Vec<String> = origin.iter().cloned().chain(local).collect();
        own_domains.retain(|name| !is_placeholder(name));
        own_domains.sort();
        own_domains.dedup();
        let appends_domain = main.get("append_dot_mydomain").is_yes();
        Self {
            main,
            origin,
            own_domains,
            delimiter: delimiter(main),
            search_domain: appends_domain.then(|| main.take("mydomain", note).value),
        }
    }

    /// Returns the addresses that a bare user name stands for as the key of a table.
    pub(super) fn own_addresses(&self, user: &str) -> impl Iterator<Item = String> {
        self.own_domains.iter().filter_map(move |domain| names::address(&format!("{user}@{domain}")))
    }

    /// Returns the full address for the result of a table, which may lack its domain.
    pub(super) fn qualify(&self, text: &str) -> Option<String> {
        let text = text.trim_start_matches('<').trim_end_matches('>');
        match (text.rsplit_once('@'), &self.search_domain) {
            (None, _) => names::address(&format!("{text}@{}", self.origin.as_ref()?)),
            (Some((_, host)), Some(domain)) if !host.contains('.') => names::address(&format!("{text}.{domain}")),
            _ => names::address(text),
        }
    }
}

/// Whether a name means nothing outside the machine itself.
pub(super) fn is_placeholder(name: &str) -> bool {
    !name.contains('.') || name.starts_with("localhost.")
}

fn origin(main: Scope<'_>) -> Option<String> {
    let note = "It is the defaultDomain of Submitters, and completes the addresses in tables.";
    let myorigin = main.take("myorigin", note);
    // Debian's Postfix reads the name from a file, usually /etc/mailname.
    let name =
        if myorigin.value.starts_with('/') { main.postfix.text(&myorigin.value) } else { Ok(myorigin.value.clone()) };
    let origin = name.and_then(|text| {
        let name = names::domain(text.lines().next().unwrap_or_default().trim());
        let name = name.filter(|name| !is_placeholder(name));
        name.ok_or_else(|| "It is not a full domain name".to_owned())
    });
    let report = |why: &String| {
        let note = format!("{why}. Set myorigin to your domain, and import again.");
        main.report.not_possible(&myorigin.origin, &note);
    };
    origin.inspect_err(report).ok()
}

fn delimiter(main: Scope<'_>) -> Option<char> {
    let note = "recipientDelimiter of each Domain.";
    let setting = main.take("recipient_delimiter", note);
    let delimiter = setting.value.chars().find(|c| DELIMITERS.contains(*c));
    if setting.value.len() > usize::from(delimiter.is_some()) {
        let note = "A Domain has one delimiter, such as + or -. List other spellings as aliases.";
        main.report.not_possible(&setting.origin, note);
    }
    delimiter
}
