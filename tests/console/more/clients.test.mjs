// The client pages, and the hints about misspelled names.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { accessibilityViolations } from "../browser.mjs";
import { listen } from "../client.mjs";
import { searchBox, startFixture } from "../user_actions.mjs";

let world;
const polls = new AbortController();
before(async () => {
  world = await startFixture();
  await world.server.publish("vets.yml", "a: 1", { type: "yaml" });
});
after(() => {
  polls.abort();
  return world?.end();
});

async function listenToMissing(application, dataId, namespace = "public") {
  const { server } = world;
  const headers = { accessToken: await server.logIn(), "Client-AppName": application, "Long-Pulling-Timeout": "120000" };
  const body = new URLSearchParams({ "Listening-Configs": `${dataId}\u0002DEFAULT_GROUP\u0002\u0002${namespace}\u0001` });
  const request = { method: "POST", headers, body, signal: polls.signal };
  fetch(`${server.address}/nacos/v1/cs/configs/listener`, request).catch(() => undefined);
}

test("a listener of a misspelled data ID is reported with the closest match", async () => {
  await listenToMissing("<b>web</b>", "vets.yaml");
  const { page, close } = await world.enter("/console/clients?problems=1", { bypassCSP: true });
  await page.getByRole("row", { name: "Did you mean vets.yml?" }).getByRole("link", { name: "<b>web</b>" }).click();
  await page.getByRole("row", { name: "vets.yaml" }).getByText("vets.yaml does not exist").waitFor();
  assert.deepEqual(await accessibilityViolations(page), []);
  for (const tab of ["clients", "content"]) {
    await page.goto(`/console/config?group=DEFAULT_GROUP&id=vets.yaml&tab=${tab}`);
    await page.getByRole("link", { name: "Did you mean vets.yml?" }).waitFor();
    assert.equal(await page.locator(".page .dot.good").count(), 0);
  }
  await close();
});

test("a bookmark of Nacos's listener query shows the clients at that address", async () => {
  const clients = await Promise.all(["10.6.0.1", "10.6.0.11"].map((it) => listen(world.server, "vets.yml", it)));
  const { page, close } = await world.enter("/nacos/#/listeningToQuery?ip=10.6.0.1:51234");
  await page.getByRole("row", { name: "vets.yml" }).getByText(/Revision \d+ · Listens/).waitFor();
  assert.equal(await page.getByText("10.6.0.11").count(), 0);
  await close();
  await Promise.all(clients.map((it) => it.stop()));
});

test("a display name that is used as a namespace ID is marked", async () => {
  const { server } = world;
  await server.request("POST", "/v3/console/core/namespace", { customNamespaceId: "eu", namespaceName: "Europe" });
  await server.publish("stray.txt", "text", { namespaceId: "Europe" });
  await listenToMissing("shouting", "vets.yml", "PUBLIC");
  const { page, close } = await world.enter("/console/namespaces");
  await page.getByRole("row", { name: "IDs are case-sensitive. Use the ID public." }).waitFor();
  await page.getByRole("row", { name: "Europe is a display name. Use the ID eu." }).waitFor();
  for (const path of ["overview", "search"]) {
    await page.goto(`/console/${path}`);
    if (path === "search") await searchBox(page).fill("stray");
    await page.getByText("Europe (not created)").first().waitFor();
  }
  await close();
});
