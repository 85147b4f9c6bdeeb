//! The sections of the console. One table makes both the routes and the navigation.
mod cluster;
mod messages;
mod queue;

use crate::{page::StatusPage, router::SignedIn};
use axum::{Extension, Router, response::Redirect, routing::get};
use sealane_admin::access::{Ability, may};
use sealane_runtime::identity::Person;

pub(crate) struct Section {
    /// The path of its first page, with which those of all its pages begin.
    pub(crate) path: &'static str,
    pub(crate) label: &'static str,
    /// A symbol in `templates/ui/icons.html`.
    pub(crate) icon: &'static str,
    /// What a person needs to be shown the link.
    ability: Ability,
    /// Its pages. A section without any is not shown.
    routes: Option<fn() -> Router>,
}

static SECTIONS: [Section; 7] = [
    Section {
        path: "/overview",
        label: "Overview",
        icon: "overview",
        ability: Ability::SeeCluster,
        routes: None,
    },
    Section {
        path: "/messages",
        label: "Messages",
        icon: "messages",
        ability: Ability::SeeMessage,
        routes: Some(messages::routes),
    },
    Section {
        path: "/queue",
        label: "Queue",
        icon: "queue",
        ability: Ability::SeeQueue,
        routes: Some(queue::routes),
    },
    Section {
        path: "/tls",
        label: "TLS",
        icon: "tls",
        ability: Ability::SeeTls,
        routes: None,
    },
    Section {
        path: "/policy",
        label: "Policy",
        icon: "policy",
        ability: Ability::SeePolicy,
        routes: None,
    },
    Section {
        path: "/domains",
        label: "Domains",
        icon: "domains",
        ability: Ability::SeePolicy,
        routes: None,
    },
    Section {
        path: "/cluster",
        label: "Cluster",
        icon: "cluster",
        ability: Ability::SeeCluster,
        routes: Some(cluster::routes),
    },
];

pub(crate) fn routes() -> Router {
    let sections = SECTIONS.iter().filter_map(|section| section.routes);
    let home = Router::new().route("/", get(home));
    sections.fold(home, |router, routes| router.merge(routes()))
}

/// Returns the sections that `person` may see, in the order of the navigation.
pub(crate) fn sections(person: &Person) -> impl Iterator<Item = &'static Section> {
    let routed = SECTIONS.iter().filter(|section| section.routes.is_some());
    routed.filter(move |section| may(person.role(), person.scope(), section.ability))
}

/// Leads to the person's first section.
async fn home(Extension(signed_in): Extension<SignedIn>) -> Result<Redirect, StatusPage> {
    let first = sections(&signed_in.session.person).next();
    let first = first.ok_or_else(|| StatusPage::forbidden("No page is open to your role."))?;
    Ok(Redirect::to(first.path))
}
