//! Targets for the view of a message on the pick-up page, and the form below it.
use sealane_pickup_view::{AnswerForm, Conversation, MessageView};

pub(crate) const HTML: &[&[u8]] = &[
    b"<style>@media screen { .old, td > b { text-decoration: line-through } } p { background: url(x) }</style>\
      <table><tr><td class=old colspan=2>20 mg<td style='color: red'>10<sup>5</sup></table><img src=cid:a>",
    b"<svg><style><a title='</style><script>x</script>'></svg><math><mi><form><a href=javascript:x>&lt;<!-- -->",
];

pub(crate) fn message(bytes: &[u8]) {
    let document = MessageView::of(bytes).document.unwrap_or_default();
    assert!(!document.contains("<script"));
    MessageView::file(bytes, 0);
    Conversation::of(bytes);
}

pub(crate) fn html(bytes: &[u8]) {
    message(&[b"Content-Type: text/html\r\n\r\n", bytes].concat());
}

pub(crate) const FORMS: &[&[u8]] = &[b"--b\r\nContent-Disposition: form-data; name=\"text\"\r\n\r\nThank you\r\n\
      --b\r\nContent-Disposition: form-data; name=\"files\"; filename=\"a%22\\\"\xc3\xa4.pdf\"\r\n\
      Content-Type: application/pdf; x=y\r\n\r\n%PDF\r\n--b--\r\n"];

pub(crate) fn answer(bytes: &[u8]) {
    let form = AnswerForm::parse("multipart/form-data; boundary=b", bytes.to_vec().into());
    for file in form.unwrap_or_default().files {
        assert!(!file.name.is_empty() && !file.name.contains(['\r', '\n', '"', '/']));
    }
}
