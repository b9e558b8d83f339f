// The timeline of a service, and services that have lost their instances.

import { after, before, test } from "node:test";

import { startFixture } from "../user_actions.mjs";

let world;
before(async () => (world = await startFixture(1)));
after(() => world?.end());

test("a service that lost its instances is down, and its events outlive it", async () => {
  const service = { groupName: "DEFAULT_GROUP", serviceName: "vets" };
  const instance = { ...service, ip: "127.0.0.1", port: 8080 };
  await world.server.request("POST", "/nacos/v3/client/ns/instance", instance);
  // Without a caller, a clean shutdown is not an outage.
  await world.server.request("GET", "/nacos/v3/client/ns/instance/list", service);
  await world.server.request("DELETE", "/nacos/v3/client/ns/instance", instance);
  const { page, close } = await world.enter("/console/services");
  const row = page.getByRole("row", { name: /Down.*Deregistered/ });
  await row.getByRole("link", { name: "vets" }).click();
  await page.getByText("The service has lost all of its instances.").waitFor();
  await page.getByRole("link", { name: "Events" }).click();
  await page.getByLabel("Period").selectOption("12h");
  await page.getByRole("row", { name: /Removed.*127.0.0.1:8080.*Deregistered/ }).waitFor();
  await page.getByRole("row", { name: "Service down" }).waitFor();

  await world.server.request("DELETE", "/v3/console/ns/service", service);
  await page.getByText("Service not found").waitFor();
  await page.getByRole("row", { name: "Service deleted" }).waitFor();
  await close();
});

test("an operator's change names the user", async () => {
  for (const port of world.server.ports) {
    const instance = { serviceName: "owners", ip: "127.0.0.1", port, ephemeral: false };
    await world.server.request("POST", "/nacos/v3/admin/ns/instance", instance);
  }
  const { page, close } = await world.enter("/console/service?group=DEFAULT_GROUP&name=owners");
  await page.getByRole("button", { name: "Take offline" }).first().click();
  await page.getByRole("link", { name: "Events" }).click();
  await page.getByRole("row", { name: /Taken offline.*Operator change · nacos/ }).waitFor();
  await close();
});
