//! Targets for the view of a message on the pick-up page.
use sealane_pickup_view::MessageView;

pub(crate) const HTML: &[&[u8]] = &[
    b"<style>@media screen { .old, td > b { text-decoration: line-through } } p { background: url(x) }</style>\
      <table><tr><td class=old colspan=2>20 mg<td style='color: red'>10<sup>5</sup></table><img src=cid:a>",
    b"<svg><style><a title='</style><script>x</script>'></svg><math><mi><form><a href=javascript:x>&lt;<!-- -->",
];

pub(crate) fn message(bytes: &[u8]) {
    let document = MessageView::of(bytes).document.unwrap_or_default();
    assert!(!document.contains("<script"));
    MessageView::file(bytes, 0);
}

pub(crate) fn html(bytes: &[u8]) {
    message(&[b"Content-Type: text/html\r\n\r\n", bytes].concat());
}
