//! The sections of the console. One table makes both the routes and the navigation.
mod cluster;
mod dmarc;
mod domains;
mod events;
mod messages;
mod overview;
mod policy;
mod queue;
mod suppressions;
mod tls;
mod webhooks;

use crate::{page::StatusPage, router::SignedIn};
use axum::{Extension, Router, response::Redirect, routing::get};
use sealane_cluster_admin::access::{Ability, may};
use sealane_runtime::identity::Person;

pub(crate) struct Section {
    /// The path of its first page, with which those of all its pages begin.
    pub(crate) path: &'static str,
    pub(crate) label: &'static str,
    /// A symbol in `templates/ui/icons.html`.
    pub(crate) icon: &'static str,
    /// What a person needs to be shown the link.
    ability: Ability,
    routes: fn() -> Router,
}

static SECTIONS: [Section; 11] = [
    Section {
        path: "/overview",
        label: "Overview",
        icon: "overview",
        ability: Ability::SeePolicy,
        routes: overview::routes,
    },
    Section {
        path: "/messages",
        label: "Messages",
        icon: "messages",
        ability: Ability::SeeMessage,
        routes: messages::routes,
    },
    Section { path: "/queue", label: "Queue", icon: "queue", ability: Ability::SeeQueue, routes: queue::routes },
    Section { path: "/events", label: "Events", icon: "events", ability: Ability::SeeMessage, routes: events::routes },
    Section {
        path: "/webhooks",
        label: "Webhooks",
        icon: "webhooks",
        ability: Ability::SeeWebhooks,
        routes: webhooks::routes,
    },
    Section {
        path: "/suppressions",
        label: "Suppressions",
        icon: "suppressions",
        ability: Ability::SeeSuppressions,
        routes: suppressions::routes,
    },
    Section { path: "/tls", label: "TLS", icon: "tls", ability: Ability::SeeTls, routes: tls::routes },
    Section { path: "/dmarc", label: "DMARC", icon: "dmarc", ability: Ability::SeeDmarc, routes: dmarc::routes },
    Section { path: "/policy", label: "Policy", icon: "policy", ability: Ability::SeePolicy, routes: policy::routes },
    Section {
        path: "/domains",
        label: "Domains",
        icon: "domains",
        ability: Ability::SeePolicy,
        routes: domains::routes,
    },
    Section {
        path: "/cluster",
        label: "Cluster",
        icon: "cluster",
        ability: Ability::SeeCluster,
        routes: cluster::routes,
    },
];

pub(crate) fn routes() -> Router {
    let sections = SECTIONS.iter().map(|section| section.routes);
    let home = Router::new().route("/", get(home));
    sections.fold(home, |router, routes| router.merge(routes()))
}

/// Returns the sections that `person` may see, in the order of the navigation.
pub(crate) fn sections(person: &Person) -> impl Iterator<Item = &'static Section> {
    SECTIONS.iter().filter(move |section| may(person.role(), person.scope(), section.ability))
}

/// Leads to the person's first section.
async fn home(Extension(signed_in): Extension<SignedIn>) -> Result<Redirect, StatusPage> {
    let first = sections(&signed_in.session.person).next();
    let first = first.ok_or_else(|| StatusPage::forbidden("No page is open to your role."))?;
    Ok(Redirect::to(first.path))
}
