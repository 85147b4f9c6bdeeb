//! Parses the XML of a DMARC report, in the schemas of RFC 7489 and RFC 9990 and their drafts.
//!
//! Real reports are often not well formed: they have an unclosed element around `feedback`, an address
//! in angle brackets as text, bytes that are not UTF-8, or keywords in capitals. So values are taken by
//! their path below `feedback`, and an end tag closes whatever was left open inside its element.
//! Namespaces are ignored, and no entity is expanded but the five that XML predefines.
use crate::{
    Limit, ReadError,
    names::{domain_name, printable},
};
use jiff::Timestamp;
use quick_xml::{
    Reader,
    escape::resolve_xml_entity,
    events::{BytesRef, Event},
};
use sealane_records::v1::{DmarcAuthResult, DmarcRow, ReceivedDmarcReport};
use std::{borrow::Cow, mem::take, net::IpAddr};

/// Maximum number of records in a report.
pub(crate) const MAX_RECORDS: usize = 50_000;
/// Maximum nesting depth of elements. The schema has six levels.
pub(crate) const MAX_XML_DEPTH: usize = 16;
/// Maximum number of DKIM results that are kept for a row.
const MAX_SIGNATURES: usize = 4;
/// Maximum bytes of a value that are examined.
const MAX_VALUE_BYTES: usize = 1 << 10;
/// Times from this value on are in milliseconds. In seconds, it is the year 5138.
const FIRST_MILLISECONDS: u64 = 100_000_000_000;

const DISPOSITIONS: [&str; 4] = ["none", "pass", "quarantine", "reject"];
const RESULTS: [&str; 8] = ["none", "pass", "fail", "softfail", "neutral", "policy", "temperror", "permerror"];
const REASONS: [&str; 7] =
    ["forwarded", "sampled_out", "trusted_forwarder", "mailing_list", "local_policy", "policy_test_mode", "other"];

/// Returns text that is in UTF-16 with a byte order mark, or else in UTF-8, without the mark.
pub(super) fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let (unit, rest): (fn([u8; 2]) -> u16, _) = match bytes {
        [0xff, 0xfe, rest @ ..] => (u16::from_le_bytes, rest),
        [0xfe, 0xff, rest @ ..] => (u16::from_be_bytes, rest),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => return String::from_utf8_lossy(rest),
    };
    let units = rest.as_chunks().0.iter().map(|pair| unit(*pair));
    let characters = char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER));
    characters.collect()
}

pub(super) fn parse(bytes: &[u8]) -> Result<ReceivedDmarcReport, ReadError> {
    let mut text = decode(bytes);
    // Some reporters lose the last byte, which carries no information.
    if text.trim_end().ends_with("</feedback") {
        text.to_mut().push('>');
    }
    let mut reader = Reader::from_str(&text);
    let config = reader.config_mut();
    config.check_end_names = false;
    config.allow_unmatched_ends = true;
    config.allow_dangling_amp = true;
    config.expand_empty_elements = true;
    let mut draft = Draft::default();
    let mut open = Vec::new();
    let mut value = String::new();
    loop {
        let event = reader.read_event().map_err(|e| invalid(&e.to_string()))?;
        match event {
            Event::Start(tag) => {
                let name = tag.local_name().as_ref().to_ascii_lowercase();
                if open.len() == MAX_XML_DEPTH {
                    return Err(Limit::XmlDepth.into());
                }
                if !open.is_empty() || name == "feedback" {
                    open.push(name);
                }
                value.clear();
            }
            Event::End(tag) => {
                let name = tag.local_name();
                let is_closed = |open: &String| open.eq_ignore_ascii_case(name.as_ref());
                match open.iter().rposition(is_closed) {
                    None => {}
                    Some(0) => return draft.finish(),
                    Some(depth) => {
                        let path = Vec::from_iter(open[1..=depth].iter().map(String::as_str));
                        draft.close(&path, value.trim())?;
                        open.truncate(depth);
                    }
                }
                value.clear();
            }
            Event::Text(text) => append(&mut value, &text.xml10_content()),
            Event::CData(text) => append(&mut value, &text.xml10_content()),
            Event::GeneralRef(reference) => append(&mut value, &resolve(&reference)),
            Event::Eof => return Err(invalid("it ends before </feedback>")),
            _ => {}
        }
    }
}

fn invalid(why: &str) -> ReadError {
    ReadError::Invalid(printable(why).unwrap_or_default())
}

fn append(value: &mut String, more: &str) {
    let more = if value.is_empty() { more.trim_start() } else { more };
    let room = MAX_VALUE_BYTES.saturating_sub(value.len());
    value.extend(more.chars().take(room));
}

fn resolve(reference: &BytesRef<'_>) -> String {
    let name = reference.xml10_content();
    match reference.resolve_char_ref() {
        Ok(Some(character)) => character.into(),
        _ => resolve_xml_entity(&name).map_or_else(|| format!("&{name};"), str::to_owned),
    }
}

/// A report as far as it has been read.
#[derive(Default)]
struct Draft {
    report: ReceivedDmarcReport,
    records: usize,
    row: DmarcRow,
    result: DmarcAuthResult,
    /// Whether `result` is that of SPF for the EHLO name.
    is_for_helo: bool,
}

impl Draft {
    /// Takes in the element that has ended at `path`.
    fn close(&mut self, path: &[&str], value: &str) -> Result<(), ReadError> {
        let report = &mut self.report;
        let text = || printable(value).unwrap_or_default();
        match path {
            ["report_metadata", "org_name"] => report.organization = text(),
            ["report_metadata", "report_id"] => report.report_id = text(),
            ["report_metadata", "date_range", "begin"] => report.begin_s = seconds(value)?,
            ["report_metadata", "date_range", "end"] => report.end_s = seconds(value)?,
            ["policy_published", "domain"] => report.domain = domain_name(value).unwrap_or_default(),
            ["record"] => {
                self.records += 1;
                if self.records > MAX_RECORDS {
                    return Err(Limit::Records.into());
                }
                // Some reporters write an empty record for a day without mail.
                report.rows.extend(Some(take(&mut self.row)).filter(|row| row.messages > 0));
            }
            ["record", "row", rest @ ..] => self.close_in_row(rest, value)?,
            ["record", "identifiers", "header_from"] => self.row.header_from = name(value),
            ["record", "identifiers", "envelope_from"] => self.row.envelope_from = name(value),
            ["record", "auth_results", rest @ ..] => self.close_in_results(rest, value),
            _ => {}
        }
        Ok(())
    }

    fn close_in_row(&mut self, path: &[&str], value: &str) -> Result<(), ReadError> {
        let row = &mut self.row;
        let passes = value.eq_ignore_ascii_case("pass");
        match path {
            ["source_ip"] => {
                let address = value.parse::<IpAddr>();
                row.source_ip = address.map(|a| a.to_canonical().to_string()).unwrap_or_default();
            }
            ["count"] if !value.is_empty() => {
                row.messages = value.parse().map_err(|_| invalid("a count is not a number"))?;
            }
            ["policy_evaluated", "disposition"] => row.disposition = keyword(value, &DISPOSITIONS),
            ["policy_evaluated", "dkim"] => row.is_dkim_aligned = passes,
            ["policy_evaluated", "spf"] => row.is_spf_aligned = passes,
            ["policy_evaluated", "reason", "type"] if row.reason.is_empty() => {
                row.reason = keyword(value, &REASONS);
            }
            _ => {}
        }
        Ok(())
    }

    fn close_in_results(&mut self, path: &[&str], value: &str) {
        match path {
            ["dkim" | "spf", "domain"] => self.result.domain = name(value),
            ["dkim", "selector"] => self.result.selector = printable(value).unwrap_or_default(),
            ["spf", "scope"] => self.is_for_helo = value.eq_ignore_ascii_case("helo"),
            ["dkim" | "spf", "result"] => {
                let is_hard = value.eq_ignore_ascii_case("hardfail");
                self.result.result = keyword(if is_hard { "fail" } else { value }, &RESULTS);
            }
            ["dkim"] => {
                let signatures = &mut self.row.dkim;
                signatures.extend(Some(take(&mut self.result)).filter(|r| !r.domain.is_empty()));
                signatures.sort_by_key(|signature| signature.result != "pass");
                signatures.truncate(MAX_SIGNATURES);
            }
            ["spf"] => {
                // DMARC uses the result for MAIL FROM, so one for EHLO counts only if it is alone.
                let result = take(&mut self.result);
                let is_for_helo = take(&mut self.is_for_helo);
                if self.row.spf.is_none() || !is_for_helo {
                    self.row.spf = Some(result);
                }
            }
            _ => {}
        }
    }

    fn finish(self) -> Result<ReceivedDmarcReport, ReadError> {
        let report = self.report;
        if report.domain.is_empty() {
            return Err(invalid("it names no domain in policy_published"));
        }
        if report.begin_s == 0 || report.end_s < report.begin_s {
            return Err(invalid("its date_range is missing, or ends before it begins"));
        }
        Ok(report.with_digest())
    }
}

/// Returns the keyword of `known` that `value` is, or else an empty text.
fn keyword(value: &str, known: &[&str]) -> String {
    let found = known.iter().find(|word| word.eq_ignore_ascii_case(value));
    found.map(|word| (*word).to_owned()).unwrap_or_default()
}

/// Returns a domain in lower case. Of an address, which some reporters give, only the domain is kept.
fn name(value: &str) -> String {
    let domain = value.rsplit('@').next().unwrap_or_default();
    printable(domain).unwrap_or_default().to_ascii_lowercase()
}

/// Reads a time as seconds since 1970, also from milliseconds or from the form of RFC 3339.
fn seconds(value: &str) -> Result<u64, ReadError> {
    let written = || u64::try_from(value.parse::<Timestamp>().ok()?.as_second()).ok();
    match value.parse().ok().or_else(written) {
        Some(milliseconds @ FIRST_MILLISECONDS..) => Ok(milliseconds / 1000),
        Some(seconds) => Ok(seconds),
        None => Err(invalid("its date_range is not in seconds since 1970")),
    }
}
