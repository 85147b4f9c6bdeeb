// An OpenID provider with one client, over HTTPS on loopback. Its only argument is a JSON file that
// team_console.py writes. The protocol is all oidc-provider's; this file adds accounts and a login form.
"use strict";

const { generateKeyPairSync, randomUUID } = require("node:crypto");
const { readFileSync } = require("node:fs");
const { createServer } = require("node:https");
const { text } = require("node:stream/consumers");

const { issuer, certificate, key, client, accounts } = JSON.parse(readFileSync(process.argv[2]));

const LOGIN_FORM = `<!doctype html><title>Provider</title>
<form method="post"><input name="account"><button>Log in</button></form>`;

async function logIn(provider, request, response) {
  const { params } = await provider.interactionDetails(request, response);
  if (request.method !== "POST") {
    response.writeHead(200, { "content-type": "text/html" }).end(LOGIN_FORM);
    return;
  }
  const accountId = new URLSearchParams(await text(request)).get("account");
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  await provider.interactionFinished(request, response, result);
}

// `require` follows NODE_PATH, and `import` does not.
import(require.resolve("oidc-provider")).then(({ default: Provider }) => {
  const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const provider = new Provider(issuer, {
    clients: [client],
    jwks: { keys: [privateKey.export({ format: "jwk" })] },
    cookies: { keys: [randomUUID()] },
    claims: { email: ["email", "email_verified"], groups: ["groups"] },
    pkce: { required: () => true },
    // The built-in login form loads a font from the Internet.
    features: { devInteractions: { enabled: false } },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email_verified: true, ...accounts[sub] }) }),
  });
  const protocol = provider.callback();
  const tls = { cert: readFileSync(certificate), key: readFileSync(key) };
  const { hostname, port } = new URL(issuer);
  createServer(tls, (request, response) => {
    if (!request.url.startsWith("/interaction/")) return protocol(request, response);
    logIn(provider, request, response).catch((error) => response.writeHead(400).end(`${error}`));
  }).listen(port, hostname);
});
