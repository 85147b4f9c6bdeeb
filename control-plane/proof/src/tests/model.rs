//! Every order of events for a letter, through the state machine, the statement, the receipt and the page.
//!
//! `facts` records what happens without any code of the product, and `cluster` makes it happen. The
//! search is breadth first, and tries every event in every situation until it finds no new one. Orders
//! that lead to the same facts and the same state of the letter are continued only once.
mod cluster;
mod facts;

use super::page_with;
use crate::{Statement, verify};
use cluster::{Cluster, at_ms};
use facts::{EVENTS, Facts, Story, Way};
use sealane_evidence::statement::date;
use std::collections::{BTreeSet, HashSet, VecDeque};

fn check_statement(text: &str, story: &Story) {
    let stated = &Statement::parse(text).recipients[0];
    let time = |hour: u64| date(at_ms(hour));
    let facts = &story.facts;
    let opened = story.steps.iter().find(|(_, what)| what == "opened");
    let deadline = facts.hours_to_deadline().map(|hours| time(story.hour + hours));
    for (name, expected) in [
        ("letter", Some(facts.outcome().to_owned())),
        ("letter-opened", opened.map(|(hour, _)| time(*hour))),
        ("letter-deadline", deadline),
    ] {
        assert_eq!(stated.get(name), expected.unwrap_or_default(), "{name}: {story:?}");
    }
    assert!(facts.had_obstacle(stated.get("letter-obstacle")), "{story:?}\n{text}");
    let had = match story.free_hours {
        0 => "0s".to_owned(),
        hours => format!("{hours}h"),
    };
    assert!(["", &had].contains(&stated.get("letter-time")), "{story:?}\n{text}");

    let steps = stated.all("step");
    assert_eq!(steps.len(), story.steps.len(), "{story:?}\n{text}");
    for (step, (hour, what)) in steps.iter().zip(&story.steps) {
        assert!(step.starts_with(&format!("{} {what}", time(*hour))), "{story:?}\n{text}");
    }
    assert_eq!(stated.all("step-reply"), story.replies, "{story:?}");
}

fn check_page(text: &str, cluster: &Cluster, story: &Story) {
    let page = page_with(text, &[], cluster.receipt().as_slice());
    let facts = &story.facts;
    for (words, count) in [
        (&*format!("<h1>Proof of {}</h1>", facts.title()), 1),
        (&format!("<th>Outcome</th><td>{}</td>", facts.outcome()), 1),
        ("<th>Step</th>", story.steps.len()),
        ("server</th><td>mx.b.example</td>", story.replies.len()),
        ("encrypted with</th><td>TLSv1.3</td>", story.replies.len()),
        ("<th>First opened</th>", facts.is_opened.into()),
        ("<th>Delivered at</th>", facts.is_in_mailbox().into()),
        ("<th>Answer to the offer</th><td>accepted<", facts.is_accepted().into()),
    ] {
        assert_eq!(page.matches(words).count(), count, "{words}: {story:?}\n{page}");
    }
    assert_eq!(page.contains("not answered"), facts.outcome() == "not answered");
    // The model restores only the letter, and not the evidence log.
    if facts.way != Way::Pickup && !facts.is_restored {
        let answers = verify(page.as_bytes(), None).unwrap().answers;
        assert_eq!(answers[0].outcome.word(), facts.receipt(), "{story:?}");
    }
}

/// Returns the number of different outcomes that were stated.
fn explore(way: Way) -> usize {
    let mut seen = HashSet::<(Facts, _)>::new();
    let mut outcomes = BTreeSet::new();
    let mut pending = VecDeque::from([(Story::new(way), Cluster::new(way))]);
    while let Some((before, cluster)) = pending.pop_front() {
        for event in EVENTS.into_iter().filter(|e| before.facts.allows(*e)) {
            let mut story = before.clone();
            let mut cluster = cluster.clone();
            story.add(event);
            cluster.run(event, &story);
            let (text, letter) = cluster.statement(&story.facts);
            check_statement(&text, &story);
            let elapsed = letter.is_open().then_some(letter.elapsed_ms);
            if seen.insert((story.facts, (letter.state, letter.awaited_mail, elapsed))) {
                check_page(&text, &cluster, &story);
                outcomes.insert(story.facts.outcome());
                pending.push_back((story, cluster));
            }
        }
    }
    println!("{} situations, with the outcomes {outcomes:?}", seen.len());
    outcomes.len()
}

#[test]
fn every_order_of_events_gives_a_true_proof_of_certified_mail() {
    assert_eq!(explore(Way::Certified), 12);
}

#[test]
fn every_order_of_events_gives_a_true_proof_of_a_pickup() {
    assert_eq!(explore(Way::Pickup), 8);
}

#[test]
fn every_order_of_events_gives_a_true_proof_of_certified_mail_with_pickup() {
    assert_eq!(explore(Way::Both), 14);
}
