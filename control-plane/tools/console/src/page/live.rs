//! Keeps a region of a page current, with server-sent events.
//!
//! The event `content` has the region's whole HTML, and `problem` says why there is none. Either is
//! sent only if it differs from the event before it. `assets/console.js` is the other end.
use super::{StatusPage, Visit};
use crate::{router::SignedIn, ui};
use askama::Template;
use axum::response::{
    IntoResponse, Response,
    sse::{Event, KeepAlive, Sse},
};
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream};
use std::{convert::Infallible, time::Duration};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, sleep, timeout},
};

/// How long a stream lasts. The browser then opens the next one.
const STREAM_LIFETIME: Duration = Duration::from_secs(300);
/// Timeout for the calls of one update.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(30);

type Renderer = Box<dyn Fn(Visit) -> BoxFuture<'static, Result<String, StatusPage>> + Send>;

struct Updates {
    signed_in: SignedIn,
    render: Renderer,
    interval: Duration,
    /// The name and the data of the last event.
    last: Option<(&'static str, String)>,
    /// The stream's slots in its session and in the console.
    _slots: [OwnedSemaphorePermit; 2],
}

impl Visit {
    /// Returns the stream for the macro `ui::live`. It calls `region` at once, and again `interval`
    /// after each result. It ends with the session, and does not keep the session from expiring.
    pub fn live<T, F>(
        self,
        interval: Duration,
        region: impl Fn(Self) -> F + Send + 'static,
    ) -> Result<Response, StatusPage>
    where
        T: Template + 'static,
        F: Future<Output = Result<T, StatusPage>> + Send + 'static,
    {
        let signed_in = self.signed_in;
        let own = signed_in.session.streams.clone().try_acquire_owned();
        let shared = signed_in.console.streams.clone().try_acquire_owned();
        let (Ok(own), Ok(shared)) = (own, shared) else {
            return Err(StatusPage::busy("Too many pages are updating themselves."));
        };
        let stop = signed_in.console.stop.clone();
        let render: Renderer = Box::new(move |visit| {
            let html = region(visit).map(|result| result.map(|content| ui::render(&content)));
            html.boxed()
        });
        let updates = Updates { signed_in, render, interval, last: None, _slots: [own, shared] };
        let events = stream::unfold(updates, Updates::next_event);
        let events = events.take_until(stop.run_until_cancelled_owned(sleep(STREAM_LIFETIME)));
        let events = Sse::new(events.boxed()).keep_alive(KeepAlive::default());
        // The header keeps nginx from buffering the events.
        Ok(([("x-accel-buffering", "no")], events).into_response())
    }
}

impl Updates {
    /// Waits until the region has changed. Returns `None` when the session has ended.
    async fn next_event(mut self) -> Option<(Result<Event, Infallible>, Self)> {
        loop {
            if self.last.is_some() {
                sleep(self.interval).await;
            }
            let visit = Visit::new(self.signed_in.clone()).await;
            let rendering = timeout(UPDATE_TIMEOUT, (self.render)(visit));
            let update = match rendering.await {
                Ok(Ok(html)) => ("content", html),
                Ok(Err(page)) => ("problem", page.title().to_owned()),
                Err(_) => ("problem", StatusPage::timed_out().title().to_owned()),
            };
            if !self.signed_in.session.is_valid(Instant::now()) {
                return None;
            }
            if self.last.as_ref() != Some(&update) {
                let event = Event::default().event(update.0).data(&update.1);
                self.last = Some(update);
                return Some((Ok(event), self));
            }
        }
    }
}
