//! Turns settings and tables into documents. Each step records the outcome of what it reads, and
//! `remaining` accounts for the rest.
mod access;
mod canonical;
mod flow;
mod listeners;
mod matching;
mod relay_configuration;
mod remaining;
mod routing;
mod site;
mod sockets;

use crate::{
    Passwords,
    config::Postfix,
    yaml::{Fields, PolicyFile},
};
use listeners::Listeners;
use routing::{Domains, Router};
use site::Site;

/// Returns the policy and the relay configuration.
pub(crate) fn translate(postfix: &Postfix<'_>, passwords: Passwords) -> (PolicyFile, Fields) {
    let main = postfix.main();
    let site = Site::read(main);
    let listeners = Listeners::find(main);
    let mut policy = PolicyFile::default();

    let router = Router::new(main, passwords);
    let domains = Domains::read(&site, &listeners, &router, &mut policy);
    let clients = access::Clients::read(&site, &listeners, &domains, &router);
    domains.write(&router, clients.verifies_recipients, &mut policy);
    routing::write_destinations(&router, &domains, &mut policy);
    clients.write(&mut policy);
    flow::write(&site, &listeners, &domains, &router, &mut policy);
    let relay_configuration = relay_configuration::translate(main, &listeners, &clients.delegations);

    router.report_unused();
    remaining::report(main, &listeners, &router);
    (policy, relay_configuration)
}
