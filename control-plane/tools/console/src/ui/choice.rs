//! The options of the macro `ui::select`.

/// An option of a list in a form.
pub(crate) struct Choice {
    pub(crate) value: String,
    pub(crate) label: &'static str,
    pub(crate) is_selected: bool,
}

impl Choice {
    pub(crate) fn new(value: &str, label: &'static str, selected: &str) -> Self {
        Self { value: value.to_owned(), label, is_selected: value.eq_ignore_ascii_case(selected) }
    }
}
