//! The parameters in a URL, and the fields of a form.
use super::StatusPage;
use axum::extract::FromRequestParts;
use http::request::Parts;
use openidconnect::url::form_urlencoded;
use sealane_admin_client::dns::stored;
use serde::de::DeserializeOwned;
use std::sync::Arc;

/// Maximum number of fields of a form.
const MAX_FIELDS: usize = 10_000;

/// The parameters in the URL, without the white space around them. Empty ones count as absent,
/// because a form sends all its fields.
#[derive(Debug)]
pub struct Query<T>(pub T);

impl<S: Send + Sync, T: DeserializeOwned> FromRequestParts<S> for Query<T> {
    type Rejection = StatusPage;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, StatusPage> {
        parse_query(parts.uri.query().unwrap_or_default()).map(Self)
    }
}

fn parse_query<T: DeserializeOwned>(query: &str) -> Result<T, StatusPage> {
    let mut given = form_urlencoded::Serializer::new(String::new());
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        if !value.trim().is_empty() {
            given.append_pair(&name, value.trim());
        }
    }
    serde_urlencoded::from_str(&given.finish()).map_err(|e| StatusPage::bad_request(e.to_string()))
}

/// Returns a test for whether a text contains the search term, in any case. A domain may be given in
/// Unicode.
pub(crate) fn matcher(term: &str) -> impl Fn(&str) -> bool + use<> {
    let terms = [term.to_lowercase(), stored(term)];
    move |text: &str| {
        let text = text.to_lowercase();
        terms.iter().any(|term| text.contains(term.as_str()))
    }
}

/// The fields of a POST request, as they were sent. A browser sends a line break as CRLF.
#[derive(Debug, Clone)]
pub struct Form(Arc<[(String, String)]>);

impl Form {
    /// Returns `None` if there are too many fields.
    pub(crate) fn parse(body: &[u8]) -> Option<Self> {
        let fields = form_urlencoded::parse(body).into_owned();
        let fields: Arc<[_]> = fields.take(MAX_FIELDS + 1).collect();
        (fields.len() <= MAX_FIELDS).then_some(Self(fields))
    }

    /// Returns the value of a field, which is empty if there is none.
    pub fn get(&self, name: &str) -> &str {
        let field = self.0.iter().find(|(found, _)| found == name);
        field.map_or("", |(_, value)| value.as_str())
    }

    /// Returns all values of a field, such as those of a selection.
    pub fn all(&self, name: &str) -> Vec<String> {
        let fields = self.0.iter().filter(|(found, _)| found == name);
        fields.map(|(_, value)| value.clone()).collect()
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Form {
    type Rejection = StatusPage;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, StatusPage> {
        let form = parts.extensions.get::<Self>().cloned();
        form.ok_or_else(|| StatusPage::bad_request("The request has no form."))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Parameters {
        to: Option<String>,
        page: Option<u32>,
    }

    #[test]
    fn parameters_are_trimmed_and_empty_ones_are_absent() {
        let to = Some("a+b@c.example".to_owned());
        let parsed: Parameters = parse_query("to=+a%2Bb@c.example%0A&page=&other=1").unwrap();
        assert_eq!(parsed, Parameters { to, page: None });
        assert!(parse_query::<Parameters>("page=two").is_err());
    }
}
