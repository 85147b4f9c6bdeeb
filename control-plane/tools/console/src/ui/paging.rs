//! Divides a list that the console has fetched whole into numbered pages.
use super::{Count, url};
use askama::{Template, filters::HtmlSafe};

const PAGE_SIZE: usize = 100;

/// The foot of one page of a list.
#[derive(Debug, Template)]
#[template(path = "ui/paging.html")]
pub struct Paging {
    summary: String,
    previous: Option<String>,
    next: Option<String>,
}

impl Paging {
    /// Reduces `items` to those on `page`, which counts from 1, or on the nearest page that exists.
    /// The links lead to `path`, with the `filters` and the parameter `page`.
    pub fn cut<T>(items: &mut Vec<T>, page: Option<usize>, path: &str, filters: &[(&str, &str)]) -> Self {
        let total = items.len();
        let last = total.div_ceil(PAGE_SIZE).max(1);
        let page = page.unwrap_or(1).clamp(1, last);
        let skipped = (page - 1) * PAGE_SIZE;
        items.drain(..skipped);
        items.truncate(PAGE_SIZE);
        let link = |page: usize| {
            let number = page.to_string();
            let mut parameters = filters.to_vec();
            parameters.push(("page", number.as_str()));
            url(path, &parameters)
        };
        let [from, to, total] = [skipped + 1, skipped + items.len(), total].map(|n| Count(n as u64));
        Self {
            summary: format!("{from} to {to} of {total}"),
            previous: (page > 1).then(|| link(page - 1)),
            next: (page < last).then(|| link(page + 1)),
        }
    }
}

impl HtmlSafe for Paging {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_beyond_the_end_is_the_last_and_links_keep_the_filters() {
        let mut items: Vec<u32> = (0..250).collect();
        let paging = Paging::cut(&mut items, Some(usize::MAX), "/p", &[("q", "a&b")]);
        assert_eq!(items, (200..250).collect::<Vec<u32>>());
        assert_eq!(paging.summary, "201 to 250 of 250");
        assert_eq!(paging.previous.as_deref(), Some("/p?q=a%26b&page=2"));
        assert_eq!(paging.next, None);
    }
}
