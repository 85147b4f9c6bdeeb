//! Domain names as SPF, DKIM and DMARC compare them.
use mail_auth::common::to_a_label;

/// The longest domain name, in bytes, without a trailing dot.
pub(crate) const MAX_NAME_BYTES: usize = 253;

/// Returns `name` in lower case, in A-labels and without a trailing dot. What IDNA cannot convert
/// is left as it is, and DNS will have no records for it.
pub(crate) fn normalize(name: &str) -> String {
    let name = name.strip_suffix('.').unwrap_or(name);
    // Skip IDNA for a name that cannot be valid even at four bytes per character, because Punycode
    // takes quadratic time.
    if name.len() > 4 * MAX_NAME_BYTES {
        return name.to_ascii_lowercase();
    }
    let mut name = to_a_label(name).to_ascii_lowercase();
    // IDNA maps other full stops, such as U+3002, to a dot.
    if name.ends_with('.') {
        name.pop();
    }
    name
}
