use super::*;
use data_encoding::BASE64;
use flate2::{Compression, write::DeflateEncoder};
use rawzip::{CompressionMethod, ZipArchiveWriter};
use sealane_records::v1::{DmarcAuthResult, DmarcPolicy, DmarcRow, ReceivedDmarcReport};
use std::io::Write;

const RECORD: &str = "<record><row><source_ip>192.0.2.1</source_ip><count>3</count><policy_evaluated>\
    <disposition>none</disposition><dkim>pass</dkim><spf>fail</spf></policy_evaluated></row>\
    <identifiers><header_from>a.example</header_from></identifiers><auth_results>\
    <dkim><domain>a.example</domain><selector>s1</selector><result>pass</result></dkim>\
    <spf><domain>esp.example</domain><result>fail</result></spf></auth_results></record>";

fn document(records: &str) -> String {
    format!(
        "<?xml version=\"1.0\"?>\n<feedback><report_metadata><org_name>B &amp; Co</org_name>\
         <email>r@b.example</email><report_id>7</report_id><date_range><begin>1728000000</begin>\
         <end>1728086399</end></date_range></report_metadata><policy_published>\
         <domain>a.example</domain><p>none</p></policy_published>{records}</feedback>"
    )
}

fn part(media_type: &str, content: &[u8]) -> String {
    let content = BASE64.encode(content);
    format!("Content-Type: {media_type}\r\nContent-Transfer-Encoding: base64\r\n\r\n{content}\r\n")
}

fn zip(files: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut archive = ZipArchiveWriter::new(&mut bytes);
    for (number, file) in files.iter().enumerate() {
        let name = format!("{number}.xml");
        let builder = archive.new_file(name.as_str()).compression_method(CompressionMethod::DEFLATE);
        let (mut entry, config) = builder.start().unwrap();
        let mut writer = config.wrap(DeflateEncoder::new(&mut entry, Compression::fast()));
        writer.write_all(file.as_bytes()).unwrap();
        let (encoder, descriptor) = writer.finish().unwrap();
        encoder.finish().unwrap();
        entry.finish(descriptor).unwrap();
    }
    archive.finish().unwrap();
    bytes
}

fn only(mut results: Vec<Result<ReceivedDmarcReport, ReadError>>) -> Result<ReceivedDmarcReport, ReadError> {
    assert_eq!(results.len(), 1, "{results:?}");
    results.remove(0)
}

fn clean() -> ReceivedDmarcReport {
    only(read_file(document(RECORD).as_bytes())).unwrap()
}

#[test]
fn the_content_decides_what_a_part_is_and_not_its_media_type() {
    let xml = document(RECORD);
    let expected = clean();
    assert_eq!((&*expected.organization, expected.day()), ("B & Co", 20_000));
    assert!(expected.rows[0].is_dkim_aligned && expected.rows[0].messages == 3);
    let trailing = [gzip(&xml).unwrap(), b"\r\n".to_vec()].concat();
    let utf16 = format!("\u{feff}{xml}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [xml.clone().into_bytes(), trailing, zip(&["notes", &xml]), utf16] {
        assert_eq!(only(read_file(&content)).unwrap(), expected);
        for media_type in ["application/gzip", "application/zip", "text/plain", "image/png"] {
            let alone = part(media_type, &content);
            let nested = format!(
                "Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n{}--b\r\n{alone}--b--\r\n",
                part("text/html", b"<p>Your feedback report</p>")
            );
            assert_eq!(only(read(alone.as_bytes())).unwrap(), expected);
            assert_eq!(only(read_file(nested.as_bytes())).unwrap(), expected);
        }
    }
}

#[test]
fn the_slips_of_real_reporters_change_nothing() {
    let extension = "<x:row xmlns:x='urn:x'><x:more><count>9</count></x:more></x:row></record>";
    let helo = "<spf><domain>mx.example</domain><scope>helo</scope><result>pass</result></spf></auth_results>";
    for (clean_text, slip) in [
        ("<feedback>", "<feedback xmlns=\"urn:ietf:params:xml:ns:dmarc-2.0\"><version>1.0</version>"),
        ("<feedback>", "<xs:schema><!-- a > b --><feedback>"),
        ("feedback>", "d:feedback>"),
        ("<?xml", "\u{feff}\r\n <?xml"),
        ("r@b.example", "<r@b.example>"),
        ("B &amp; Co", "B & Co"),
        ("B &amp; Co", "<![CDATA[B & Co]]>"),
        (">pass<", ">\n  Pass\n<"),
        ("<result>fail", "<result>hardfail"),
        ("192.0.2.1", "::ffff:192.0.2.1"),
        ("a.example", "A.Example"),
        ("1728000000", "1728000000000"),
        ("1728000000", "2024-10-04T00:00:00Z"),
        ("</record>", extension),
        ("</record>", "</record><record><row><source_ip/><count/></row></record>"),
        ("</policy_evaluated>", "<reason><type></type></reason></policy_evaluated>"),
        ("</auth_results>", helo),
        ("</feedback>", "</feedback>\0\0"),
    ] {
        let text = document(RECORD).replace(clean_text, slip);
        assert_eq!(only(read_file(text.as_bytes())), Ok(clean()), "{slip}");
    }
}

#[test]
fn an_entity_is_not_expanded() {
    let declarations = "<!DOCTYPE feedback [<!ENTITY a \"aaaa\"><!ENTITY b \"&a;&a;&a;\">\
                        <!ENTITY c SYSTEM \"file:///etc/hostname\">]><feedback>";
    let text = document(RECORD).replace("<feedback>", declarations);
    let text = text.replace("B &amp; Co", "&b;&c;&#27;");
    assert_eq!(only(read_file(text.as_bytes())).unwrap().organization, "&b;&c;?");
}

#[test]
fn what_cannot_be_read_has_a_cause() {
    let xml = document(RECORD);
    let packed = gzip(&xml).unwrap();
    let bomb = gzip(&format!("<feedback>{}", " ".repeat(33 << 20))).unwrap();
    let replaced = |old, new| xml.replace(old, new).into_bytes();
    for (content, expected) in [
        (b"Hello".to_vec(), Cause::NoReport),
        (gzip("{}").unwrap(), Cause::NoReport),
        (packed[..packed.len() / 2].to_vec(), Cause::Damaged),
        (zip(&[&xml])[..100].to_vec(), Cause::Damaged),
        (replaced("</feedback>", ""), Cause::Invalid),
        (replaced("<count>3", "<count>-3"), Cause::Invalid),
        (replaced("<domain>a.example</domain><p>", "<p>"), Cause::Invalid),
        (replaced("1728086399", "5"), Cause::Invalid),
        (document(&"<a>".repeat(100_000)).into_bytes(), Cause::Invalid),
        (document(&"<record/>".repeat(MAX_RECORDS + 1)).into_bytes(), Cause::TooLarge),
        (zip(&[""; MAX_REPORTS + 1]), Cause::TooLarge),
        (bomb, Cause::TooLarge),
    ] {
        let error = only(read(part("application/gzip", &content).as_bytes())).unwrap_err();
        assert_eq!(cause(&error), expected, "{error}");
    }
}

#[test]
fn one_bad_report_in_an_archive_does_not_cost_the_others() {
    let results = read_file(&zip(&["<feedback></feedback>", &document(RECORD)]));
    assert!(results[0].is_err() && results[1] == Ok(clean()), "{results:?}");
}

#[test]
fn a_damaged_attachment_does_not_cost_the_next_one() {
    let packed = gzip(&document(RECORD)).unwrap();
    let parts = [&packed[..packed.len() / 2], &packed].map(|content| part("application/gzip", content));
    let message =
        format!("Content-Type: multipart/mixed; boundary=b\r\n\r\n--b\r\n{}\r\n--b--\r\n", parts.join("\r\n--b\r\n"));
    let results = read(message.as_bytes());
    assert!(results[0].is_err() && results[1] == Ok(clean()), "{results:?}");
}

#[test]
fn a_complete_report_is_read_however_it_is_packed_or_ends() {
    let xml = document(RECORD);
    let mut twice = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::Write::write_all(&mut twice, &gzip(&xml).unwrap()).unwrap();
    let (start, end) = xml.split_at(100);
    let members = [gzip(start).unwrap(), gzip(end).unwrap(), b"\r\n".to_vec()].concat();
    let cut = xml.replace("</feedback>", "</feedback\r\n").into_bytes();
    for content in [twice.finish().unwrap(), members, cut] {
        assert_eq!(only(read_file(&content)), Ok(clean()));
    }
}

#[test]
fn a_report_with_a_known_id_is_a_repeat_only_if_it_has_the_same_rows() {
    let other = RECORD.replace("<count>3", "<count>4");
    let of = |records: &[&str]| only(read_file(document(&records.concat()).as_bytes())).unwrap();
    assert!(of(&[RECORD, &other]).repeats(&of(&[&other, RECORD])));
    assert!(!of(&[RECORD]).repeats(&of(&[&other])));
    let stored_without_digest = ReceivedDmarcReport { digest: Vec::new().into(), ..clean() };
    assert!(of(&[RECORD]).repeats(&stored_without_digest) && !of(&[&other]).repeats(&stored_without_digest));
}

#[test]
fn our_report_reads_back_and_keeps_text_as_text() {
    let row = DmarcRow {
        reason: "local_policy".into(),
        dkim: vec![DmarcAuthResult {
            domain: "a.example".into(),
            selector: "</selector><b>&".into(),
            result: "pass".into(),
        }],
        ..clean().rows[0].clone()
    };
    let counts = DmarcCounts {
        domain: "a.example".into(),
        policy: Some(DmarcPolicy::default()),
        rows: vec![row.clone(), row.clone().without_source()],
        ..Default::default()
    };
    let report = Report { counts: &counts, day: 20_000, id: "abc", submitter: "b.example" };
    let text = message(&report, &[], 0).unwrap();
    assert!(text.contains("filename=\"b.example!a.example!1728000000!1728086399!abc.xml.gz\""));
    let subject = text.split_once("Subject:").unwrap().1;
    assert!(is_report_subject(subject.as_bytes()));
    let read = only(read(text.as_bytes())).unwrap();
    assert_eq!((&*read.report_id, read.day(), read.rows), ("abc@b.example", 20_000, vec![row]));
    assert!(write::text(&report).contains("<error>3 messages from further sources"));
}
