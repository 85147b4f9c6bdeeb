//! What surrounds the content of every page.
use crate::{assets, pages, router::SignedIn, session::Notice, ui};
use askama::Template;
use axum::response::{Html, IntoResponse, Response};

#[derive(Template)]
#[template(path = "layout.html")]
struct Layout<'a> {
    title: &'a str,
    version: &'a str,
    sidebar: Option<Sidebar<'a>>,
    notice: Option<Notice>,
    /// The output of a template.
    content: String,
}

struct Sidebar<'a> {
    cluster_name: &'a str,
    links: Vec<Link>,
    name: &'a str,
    /// The person's role and limits.
    access: String,
    csrf: &'a str,
}

struct Link {
    path: &'static str,
    label: &'static str,
    icon: &'static str,
    is_current: bool,
}

/// Returns a whole page. It has the navigation only for somebody who has signed in.
pub(crate) fn page(signed_in: Option<&SignedIn>, title: &str, content: &impl Template) -> Response {
    let layout = Layout {
        title,
        version: assets::VERSION.as_str(),
        sidebar: signed_in.map(sidebar),
        notice: signed_in.and_then(|signed_in| signed_in.session.take_notice()),
        content: content.to_string(),
    };
    Html(ui::render(&layout)).into_response()
}

fn sidebar(signed_in: &SignedIn) -> Sidebar<'_> {
    let person = &signed_in.session.person;
    let links = pages::sections(person).map(|section| Link {
        path: section.path,
        label: section.label,
        icon: section.icon,
        is_current: signed_in.path.starts_with(section.path),
    });
    Sidebar {
        cluster_name: signed_in.console.members.cluster_name(),
        links: links.collect(),
        name: person.name(),
        access: format!("{} · {}", person.role().as_str(), person.scope()),
        csrf: signed_in.session.csrf.as_str(),
    }
}
