// Runs oidc-provider (MIT) on 127.0.0.1 for the tests of single sign-on. The argument is a JSON file
// with the port, the TLS files, the client and the accounts. Any account signs in without a password.

import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import Provider from "oidc-provider";

const read = () => JSON.parse(readFileSync(process.argv[2]));
const { port, certificate, key, client } = read();
const issuer = `https://127.0.0.1:${port}`;

const provider = new Provider(issuer, {
  clients: [client],
  claims: { groups: ["groups"], email: ["email", "email_verified"] },
  pkce: { required: () => true },
  findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, ...read().accounts[id] }) }),
  renderError: (context, error) => (context.body = error),
  features: {
    devInteractions: { enabled: false },
    rpInitiatedLogout: {
      logoutSource(context, form) {
        context.body = `${form}<button form="op.logoutForm" name="logout" value="yes">Leave</button>`;
      },
    },
  },
});

async function interact(request, response) {
  const accountId = new URL(request.url, issuer).searchParams.get("account");
  if (accountId === null) {
    response.setHeader("content-type", "text/html");
    return response.end('<form><input name="account" aria-label="Account"></form>');
  }
  let result = { error: "access_denied", error_description: "there is no such account" };
  if (accountId in read().accounts) {
    const grant = new provider.Grant({ accountId, clientId: client.client_id });
    grant.addOIDCScope((await provider.interactionDetails(request, response)).params.scope);
    result = { login: { accountId }, consent: { grantId: await grant.save() } };
  }
  await provider.interactionFinished(request, response, result);
}

const serve = provider.callback();
createServer({ cert: readFileSync(certificate), key: readFileSync(key) }, (request, response) =>
  (request.url.startsWith("/interaction/") ? interact : serve)(request, response),
).listen(port, "127.0.0.1", () => console.log("listening"));
