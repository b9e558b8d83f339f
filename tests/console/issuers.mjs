// Local OIDC providers: a certified implementation, and a mock with configurable responses.

import { createHmac, generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";

const installed = createRequire(new URL("../../crates/server/console/package.json", import.meta.url));

/** Starts an HTTP server on loopback. Returns its URL and a function that stops it. */
async function listen(handle) {
  const server = createServer((request, response) => handle(request, response)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const stop = () => {
    server.close();
    server.closeAllConnections();
  };
  return { url: `http://127.0.0.1:${server.address().port}`, stop };
}

function generateKey(kid) {
  const { privateKey, publicKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  return { kid, privateKey, publicKey, jwk: { ...publicKey.export({ format: "jwk" }), kid, use: "sig", alg: "RS256" } };
}

export const CLIENT = "quorate-console";
export const CLIENT_SECRET = "a-secret+of/the=console%41";

/** Starts a provider with one user, `ada`, in group `shop`. It responds once it is given the console's address. */
export async function startProvider() {
  const { default: Provider } = await import(pathToFileURL(installed.resolve("oidc-provider")));
  let callback;
  const { url, stop } = await listen((request, response) => callback(request, response));
  const open = (consoleUrl) => {
    callback = createHandler(Provider, url, consoleUrl);
  };
  return { url, open, stop };
}

function createHandler(Provider, url, consoleUrl) {
  const { privateKey, jwk } = generateKey("first");
  const scopes = "openid profile groups";
  const provider = new Provider(url, {
    clients: [{ client_id: CLIENT, client_secret: CLIENT_SECRET, redirect_uris: [`${consoleUrl}/console/login`], scope: scopes }],
    scopes: scopes.split(" "),
    claims: { openid: ["sub"], profile: ["preferred_username"], groups: ["groups"] },
    findAccount: (_, accountId) => ({
      accountId,
      claims: () => ({ sub: accountId, preferred_username: "ada", groups: ["all", "shop"] }),
    }),
    jwks: { keys: [{ ...privateKey.export({ format: "jwk" }), ...jwk }] },
    cookies: { keys: ["test cookie key"] },
    // The provider's built-in login pages load fonts from an external host.
    features: { devInteractions: { enabled: false } },
    interactions: { url: (_, { uid }) => `/sign-in/${uid}` },
    async loadExistingGrant({ oidc }) {
      const { client, session } = oidc;
      const grant = new oidc.provider.Grant({ clientId: client.clientId, accountId: session.accountId });
      grant.addOIDCScope(scopes);
      await grant.save();
      return grant;
    },
  });
  return async (request, response) => {
    if (!request.url.startsWith("/sign-in/")) return provider.callback()(request, response);
    if (request.method === "POST") {
      return provider.interactionFinished(request, response, { login: { accountId: "248289761001" } });
    }
    response.setHeader("Content-Type", "text/html");
    return response.end(`<form method="post"><button>Sign in as ada</button></form>`);
  };
}

const encodeJson = (value) => Buffer.from(JSON.stringify(value)).toString("base64url");

/** Starts a mock provider whose responses the test controls. Each path is a separate issuer. */
export async function startMock() {
  const known = generateKey("known");
  const unknown = generateKey("unknown");
  const impostor = { ...unknown, kid: "known" };
  const mock = { faults: {}, claims: () => ({}), signer: "known", token: undefined, elsewhere: 0, shown: [] };
  const elsewhere = await listen((_, response) => {
    mock.elsewhere++;
    response.end("{}");
  });
  const signed = (claims) => {
    const key = { known, unknown, impostor }[mock.signer];
    const head = { alg: key === undefined ? mock.signer : "RS256", kid: key?.kid ?? "known", typ: "JWT" };
    const body = `${encodeJson(head)}.${encodeJson(claims)}`;
    if (head.alg === "none") return `${body}.`;
    // Uses a publicly known value as the HMAC secret.
    const pem = known.publicKey.export({ format: "pem", type: "spki" });
    if (head.alg === "HS256") return `${body}.${createHmac("sha256", pem).update(body).digest("base64url")}`;
    return `${body}.${sign("sha256", Buffer.from(body), key.privateKey).toString("base64url")}`;
  };
  const { url, stop } = await listen((request, response) => {
    const [, issuer, ...rest] = request.url.split("?")[0].split("/");
    const [issuerUrl, path] = [`${url}/${issuer}`, rest.join("/")];
    const fault = mock.faults[issuer] ?? mock.faults[`${issuer}/${path}`];
    if (fault !== undefined) return fault(response, elsewhere.url);
    const responses = {
      ".well-known/openid-configuration": () => ({
        issuer: issuerUrl,
        jwks_uri: `${issuerUrl}/keys`,
        authorization_endpoint: `${issuerUrl}/authorize`,
        token_endpoint: `${issuerUrl}/token`,
        ...mock.about,
      }),
      keys: () => ({ keys: [known.jwk] }),
      token: () => {
        mock.shown.push(request.headers.authorization);
        const now = Math.floor(Date.now() / 1000);
        const claims = { iss: issuerUrl, aud: CLIENT, sub: "7", groups: ["shop"], iat: now, exp: now + 300, ...mock.claims(now) };
        return { id_token: mock.token ?? signed(claims), access_token: "x", token_type: "Bearer" };
      },
    };
    response.setHeader("Content-Type", "application/json");
    return response.end(JSON.stringify(responses[path]?.() ?? {}));
  });
  mock.url = url;
  mock.stop = () => {
    stop();
    elsewhere.stop();
  };
  return mock;
}
