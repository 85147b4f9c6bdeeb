//! The YAML form of a route's login: a password, or an OAuth 2 client.
use crate::yaml::{ConversionError, wrong};
use schemars::JsonSchema;
use sealane_records::v1::{self, oauth_client::Grant};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Login {
    /// The login name.
    username: String,
    /// The password for the next hop. It is never shown again. If omitted, the stored one is kept.
    #[serde(default, skip_serializing)]
    password: Option<String>,
    /// The OAuth 2 client whose access tokens take the place of a password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    oauth: Option<Oauth>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Oauth {
    /// The https URL of the token endpoint. Its certificate must come from a CA that Mozilla
    /// trusts, or from the relay node's `trustedCas`.
    token_url: String,
    /// The client's id, which is sent in the body of the request.
    client_id: String,
    /// The client's secret, which is sent in the body of the request. It is never shown again. If
    /// omitted, the stored one is kept. A public client has a `refreshToken` and no secret.
    #[serde(default, skip_serializing)]
    client_secret: Option<String>,
    /// The scopes to request, separated by spaces.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    scope: String,
    /// The grant type. Default: `refreshToken` if one is given, else `clientCredentials`.
    #[serde(default)]
    grant: Option<YamlGrant>,
    /// A refresh token that you have obtained from the provider. It is never shown again. If
    /// omitted with `grant: refreshToken`, the stored one is kept.
    #[serde(default, skip_serializing)]
    refresh_token: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
enum YamlGrant {
    ClientCredentials,
    RefreshToken,
}

/// Refuses an empty secret, which probably comes from a template whose variable was not set.
fn not_empty(field: &str, secret: Option<String>) -> Result<Option<String>, ConversionError> {
    if secret.as_ref().is_some_and(String::is_empty) {
        return wrong(field, "is empty: leave the line out to keep the stored one");
    }
    Ok(secret)
}

impl Login {
    pub(super) fn into_wire(self) -> Result<v1::RouteLogin, ConversionError> {
        Ok(v1::RouteLogin {
            username: self.username,
            password: not_empty("route.login.password", self.password)?.unwrap_or_default(),
            oauth: self.oauth.map(Oauth::into_wire).transpose()?,
        })
    }

    pub(super) fn readable(login: &v1::RouteLogin) -> Self {
        Self { username: login.username.clone(), password: None, oauth: login.oauth.as_ref().map(Oauth::readable) }
    }
}

impl Oauth {
    fn into_wire(self) -> Result<v1::OauthClient, ConversionError> {
        let refresh_token = not_empty("route.login.oauth.refreshToken", self.refresh_token)?;
        let grant = match (self.grant, &refresh_token) {
            (Some(YamlGrant::RefreshToken), _) | (None, Some(_)) => Grant::RefreshToken,
            (Some(YamlGrant::ClientCredentials), _) | (None, None) => Grant::ClientCredentials,
        };
        Ok(v1::OauthClient {
            token_url: self.token_url,
            client_id: self.client_id,
            client_secret: not_empty("route.login.oauth.clientSecret", self.client_secret)?,
            scope: self.scope,
            grant: grant.into(),
            refresh_token: refresh_token.unwrap_or_default(),
        })
    }

    /// Converts a client to its YAML form. It always names the grant, because the refresh token,
    /// which would imply it, is not shown.
    fn readable(client: &v1::OauthClient) -> Self {
        Self {
            token_url: client.token_url.clone(),
            client_id: client.client_id.clone(),
            client_secret: None,
            scope: client.scope.clone(),
            grant: Some(match client.grant() {
                Grant::ClientCredentials => YamlGrant::ClientCredentials,
                Grant::RefreshToken => YamlGrant::RefreshToken,
            }),
            refresh_token: None,
        }
    }
}
