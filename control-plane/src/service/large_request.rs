//! A wrapper that raises the request size limit for one method of a gRPC service. tonic has a
//! single limit per service, and less privileged callers must not get the large one.
use sealane_runtime::blocking;
use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll, ready},
};
use tonic::{
    codegen::{Service, http::Request},
    server::NamedService,
};

/// Two servers of the same service, each with its own limit.
#[derive(Debug, Clone)]
pub(crate) struct LargeRequestRouter<S> {
    /// The path of the method that accepts large requests.
    pub(crate) method: &'static str,
    /// The server with the large limit, which handles `method`.
    pub(crate) long: S,
    /// The server with the usual limit, which handles all other methods.
    pub(crate) usual: S,
}

impl<S: NamedService> NamedService for LargeRequestRouter<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<Request<B>> for LargeRequestRouter<S>
where
    S: Service<Request<B>>,
    S::Future: Unpin,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Call<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        ready!(self.long.poll_ready(cx))?;
        self.usual.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        if request.uri().path() == self.method {
            Call::Long(self.long.call(request))
        } else {
            Call::Usual(self.usual.call(request))
        }
    }
}

/// The future of one call. A large call is polled off the async workers, because decoding and
/// checking tens of thousands of documents can take seconds and would delay heartbeats.
#[derive(Debug)]
pub(crate) enum Call<F> {
    Long(F),
    Usual(F),
}

impl<F: Future + Unpin> Future for Call<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        match self.get_mut() {
            Self::Long(call) => blocking::in_place(|| Pin::new(call).poll(cx)),
            Self::Usual(call) => Pin::new(call).poll(cx),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;
    use std::future::{Ready, ready};

    /// A service that replies with its own name.
    struct Named(&'static str);

    impl Service<Request<()>> for Named {
        type Response = &'static str;
        type Error = std::convert::Infallible;
        type Future = Ready<Result<&'static str, Self::Error>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, _: Request<()>) -> Self::Future {
            ready(Ok(self.0))
        }
    }

    #[tokio::test]
    async fn a_long_request_is_for_one_method_only() {
        let mut service = LargeRequestRouter { method: "/s/Apply", long: Named("long"), usual: Named("usual") };
        for (path, expected) in
            [("/s/Apply", "long"), ("/s/Watch", "usual"), ("/s/Apply/", "usual"), ("/s/apply", "usual")]
        {
            let request = Request::builder().uri(path).body(()).unwrap();
            assert_eq!(service.call(request).await, Ok(expected), "{path}");
        }
    }
}
