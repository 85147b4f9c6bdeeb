use super::*;
use Omission::*;

#[test]
fn markup_that_carries_meaning_is_kept() {
    for source in [
        r#"<table><tbody><tr><td colspan="2"></td><td>1</td></tr></tbody></table>"#,
        r#"<ol start="3" type="a"><li value="7"><s>20</s> 10<sup>5</sup></li></ol>"#,
        r#"<o:p style="display:none;">a</o:p><font color="red" hidden="">b</font>"#,
        r#"<span style="font-family:Symbol;">·</span>"#,
        r#"<img src="data:image/gif;base64,R0lGODlh">"#,
    ] {
        let (document, omissions) = shown(html(source));
        assert!(document.contains(source), "{document}");
        assert_eq!(omissions, [], "{source}");
    }
    let (document, _) = shown(html("<body bgcolor=000000 dir=rtl style='COLOR:white'>a"));
    assert!(document.contains("mail-body{background:#000000;}"), "{document}");
    assert!(document.contains(r#"<mail-body dir="rtl" style="COLOR:white;">"#));
}

#[test]
fn a_style_sheet_is_confined_to_its_part_and_loads_nothing() {
    for (sheet, expected, omission) in [
        ("<!-- @list l0:level1{a:b} p.A,.body{mso-x:y;;color:red} -->", "$ p.A,$ .body{color:red;}", None),
        ("BODY>p,:root{--a:1", "$ mail-body>p,$ :is(mail-html){--a:1;}", None),
        ("@media print{p{display:none!important}}", "@media  print{$ p{display:none!important;}}", None),
        ("@media (prefers-color-scheme:dark){p{color:white}}", "", None),
        ("@font-face{src:url(x)}p{behavior:url(x)}", "$ p{}", None),
        (r"p{content:'\3c/style>'}", r#"$ p{content:"\3c /style>";}"#, None),
        (r"p{background:red \75rl(x)}", "$ p{background:red  none ;}", Some(Image)),
        ("p{--a:URL('x')}", "$ p{--a: none ;}", Some(Image)),
        ("p{content:url/**/(x)}", "$ p{content:url (x);}", None),
        ("p{content:image-set('x' 1x);top:0}", "$ p{top:0;}", Some(Style)),
        ("@import 'x';p{top:0}", "$ p{top:0;}", Some(Style)),
        ("p,/**/~ *{top:0}p,{top:0}}p{top:0}", "", Some(Style)),
        (r"p{top:\3c/style>}", "$ p{}", Some(Style)),
        ("p{b{display:none}}", "$ p{}", Some(Style)),
        ("p{filter:opacity(0)}", "$ p{}", Some(Style)),
    ] {
        let (document, omissions) = shown(html(&format!("<style>{sheet}</style>a")));
        let expected = format!("<style>{}</style>", expected.replace('$', "mail-part.n0"));
        assert!(document.contains(&expected), "{sheet}: {document}");
        assert_eq!(omissions, Vec::from_iter(omission), "{sheet}");
    }
}

#[test]
fn what_is_removed_is_named_unless_no_reader_would_see_it() {
    for (source, omission) in [
        ("<script>gone</script>", Some(Object)),
        ("<form action=gone><input value=gone>", Some(Object)),
        ("<svg><text>gone</text></svg>", Some(Object)),
        ("<math><msup><mi>gone</mi></msup></math>", Some(Object)),
        ("<list>gone</list>", Some(Object)),
        ("<img src=https://a.example/gone srcset=gone>", Some(Image)),
        ("<img src=cid:gone>", Some(Image)),
        ("<img src='data:image/png;base64,gone'>", Some(Image)),
        ("<table background=gone>", Some(Image)),
        ("<p style='background:url(gone)'>", Some(Image)),
        ("<link rel=stylesheet href=gone>", Some(Style)),
        ("<mail-part class=gone>", Some(Style)),
        ("<font face=Symbol><b>m</b></font>g", Some(Characters)),
        ("<!-- all gone", Some(Damaged)),
        ("<style>.a{font-family:'Symbol'}</style>", Some(Characters)),
        ("<title>gone", Some(Damaged)),
        ("<body onload=gone><base href=gone><meta http-equiv=refresh content=gone>", None),
        ("<a href=javascript:gone><a href=/gone><a href=data:,gone ping=gone>", Some(Link)),
        ("<p title='<script>'>", None),
    ] {
        let (document, omissions) = shown(html(&format!("kept{source}")));
        assert!(document.contains("kept") && !document.contains("gone") && !document.contains("<script"), "{document}");
        assert_eq!(omissions, Vec::from_iter(omission), "{source}");
    }
}
