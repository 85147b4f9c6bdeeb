//! An entry of a directory, and the filters that find one by an address or a name.
use ldap3::ldap_escape;
use sealane_policy::{CanonicalAddress, DeliverTo, Directory};
use sealane_types::Mailbox;

/// The attribute with the security identifier of a user or a group in Active Directory.
pub(crate) const OBJECT_SID: &str = "objectSid";
const PRIMARY_PREFIX: &str = "SMTP:";

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) dn: String,
    /// Each attribute's description, which may have options such as `;range=0-1499`, and values.
    pub(crate) attributes: Vec<(String, Vec<String>)>,
}

impl Entry {
    /// Returns the options and the values of each attribute of this name.
    fn find(&self, name: &str) -> impl Iterator<Item = (&str, &[String])> {
        self.attributes.iter().filter_map(move |(description, values)| {
            let (found, options) = description.split_once(';').unwrap_or((description, ""));
            found.eq_ignore_ascii_case(name).then_some((options, values.as_slice()))
        })
    }

    pub(crate) fn values(&self, name: &str) -> impl Iterator<Item = &str> {
        let values = self.find(name).flat_map(|(_, values)| values);
        values.map(String::as_str)
    }

    /// Returns the index of the first value of this attribute that the server has withheld. Active
    /// Directory returns 1,500 values at a time, as `member;range=0-1499`, and ends the last range
    /// with `*`.
    pub(crate) fn next_range(&self, name: &str) -> Option<usize> {
        self.find(name).find_map(|(options, _)| {
            let options = options.to_ascii_lowercase();
            let range = options.split(';').find_map(|o| o.strip_prefix("range="))?;
            range.split_once('-')?.1.parse::<usize>().ok()?.checked_add(1)
        })
    }

    /// Returns the domain and the relative identifier of the entry's security identifier.
    pub(crate) fn sid(&self) -> Option<(&str, &str)> {
        self.values(OBJECT_SID).next()?.rsplit_once('-')
    }

    /// Returns the mail addresses, the primary one first. Other values are left out.
    pub(crate) fn addresses(&self, directory: &Directory) -> Vec<Mailbox> {
        let mut texts = Vec::new();
        for name in &directory.address_attributes {
            let mut values: Vec<&str> = self.values(name).collect();
            if name.eq_ignore_ascii_case(Directory::PROXY_ADDRESSES) {
                values.sort_by_key(|value| !value.starts_with(PRIMARY_PREFIX));
                texts.extend(values.into_iter().filter_map(without_smtp_prefix));
            } else {
                texts.extend(values);
            }
        }
        if directory.deliver_to == DeliverTo::PrimarySmtp {
            let mut values = self.values(Directory::PROXY_ADDRESSES);
            let primary = values.find_map(|value| value.strip_prefix(PRIMARY_PREFIX));
            texts.sort_by_key(|text| Some(*text) != primary);
        }
        texts.into_iter().filter_map(mailbox).collect()
    }

    /// Whether the entry has `address`, which is in canonical form. A server may match more loosely
    /// than rules do, for example by ignoring accents, and its verdict would lead around them.
    pub(crate) fn has_address(&self, directory: &Directory, address: &str) -> bool {
        contains(&self.addresses(directory), address)
    }

    /// Returns the addresses that belong to the entry. If `SMTP:` selects its primary address, these
    /// are only its proxy addresses, because `mail` may then be a private or a colleague's address.
    pub(crate) fn own_addresses(&self, directory: &Directory) -> Vec<Mailbox> {
        let proxies = || self.values(Directory::PROXY_ADDRESSES);
        let has_primary = proxies().any(|value| value.starts_with(PRIMARY_PREFIX));
        if directory.deliver_to == DeliverTo::PrimarySmtp && has_primary {
            let texts = proxies().filter_map(without_smtp_prefix);
            return texts.filter_map(mailbox).collect();
        }
        self.addresses(directory)
    }

    /// Whether `address`, which is in canonical form, is one of [`Self::own_addresses`].
    pub(crate) fn owns(&self, directory: &Directory, address: &str) -> bool {
        contains(&self.own_addresses(directory), address)
    }
}

fn contains(addresses: &[Mailbox], address: &str) -> bool {
    let canonical = |own: &Mailbox| CanonicalAddress::without_extensions(own).text();
    addresses.iter().any(|own| canonical(own) == address)
}

fn without_smtp_prefix(value: &str) -> Option<&str> {
    let (prefix, address) = value.split_at_checked(PRIMARY_PREFIX.len())?;
    prefix.eq_ignore_ascii_case(PRIMARY_PREFIX).then_some(address)
}

/// Parses a value as an address with a domain.
pub(crate) fn mailbox(value: &str) -> Option<Mailbox> {
    let mailbox = Mailbox::parse(value.trim()).ok()?;
    mailbox.domain().is_some().then_some(mailbox)
}

/// Returns an address in canonical form, and also with U-labels if its domain has any.
pub(crate) fn spellings(address: &str) -> Vec<String> {
    let mut spellings = vec![address.to_owned()];
    if let Some((local_part, domain)) = address.rsplit_once('@') {
        let (unicode, _) = idna::domain_to_unicode(domain);
        spellings.extend((unicode != domain).then(|| format!("{local_part}@{unicode}")));
    }
    spellings
}

/// Returns a filter for the entries that match `condition` and have `address`, which is in
/// canonical form.
pub(crate) fn address_filter(directory: &Directory, condition: &str, address: &str) -> String {
    let spellings = spellings(address);
    let terms = directory.address_attributes.iter().flat_map(|name| {
        let is_typed = name.eq_ignore_ascii_case(Directory::PROXY_ADDRESSES);
        let prefix = if is_typed { "smtp:" } else { "" };
        spellings.iter().map(move |text| equality(name, &format!("{prefix}{text}")))
    });
    any_of(condition, terms)
}

/// Returns a filter for the entries that match `condition` and have this login name.
pub(crate) fn name_filter(directory: &Directory, condition: &str, name: &str) -> String {
    let attributes = directory.login_attributes.iter();
    any_of(condition, attributes.map(|a| equality(a, name)))
}

/// Returns a filter for the entries that receive mail and have this primary group.
pub(crate) fn primary_group_filter(directory: &Directory, relative_id: &str) -> String {
    let condition = equality("primaryGroupID", relative_id) + &directory.recipient_filter;
    let attributes = directory.address_attributes.iter();
    any_of(&condition, attributes.map(|name| format!("({name}=*)")))
}

/// Returns an equality filter. The value is escaped (RFC 4515 section 3), so it stays a value.
fn equality(attribute: &str, value: &str) -> String {
    format!("({attribute}={})", ldap_escape(value))
}

fn any_of(condition: &str, terms: impl Iterator<Item = String>) -> String {
    format!("(&{condition}(|{}))", terms.collect::<String>())
}
