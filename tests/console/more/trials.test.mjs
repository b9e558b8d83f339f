// Gray releases with concurrent publishes: no version is overwritten without a review.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { listen } from "../client.mjs";
import { begin, editor, review, write } from "../person.mjs";

let world;
before(async () => (world = await begin()));
after(() => world?.end());

/** Prepares a gray release for one of two clients, without publishing it. */
async function asked(id, content, change = async () => undefined) {
  await world.server.publish(id, "a: 1\nb: 1\n", { type: "text", desc: "old words", configTags: "t1" });
  const clients = [await listen(world.server, id, "10.4.0.1"), await listen(world.server, id, "10.4.0.2")];
  const { page, close } = await world.enter(`/console/config?group=DEFAULT_GROUP&id=${id}`);
  await change(page);
  await write(page, editor(page, id), content);
  await page.getByRole("button", { name: "Review and publish" }).click();
  await review(page).getByLabel("For some clients first").check();
  await review(page).getByLabel("10.4.0.1").check();
  const end = () => Promise.all([close(), ...clients.map((it) => it.stop())]);
  return { page, clients, end };
}

const publish = (page) => review(page).getByRole("button", { name: "Publish" }).click();
const theirs = (id, content) =>
  world.server.publish(id, content, { type: "text", desc: "old words", configTags: "t1" });

test("promotion shows a version published during the gray release", async () => {
  const { page, clients, end } = await asked("tried.yaml", "a: 2\nb: 1\n", async (to) => {
    await to.getByLabel("Format").selectOption("yaml");
    await to.getByLabel("Description").fill("new words");
  });
  await publish(page);
  await page.getByText("Clients that have another version: 1 (10.4.0.1)").waitFor();
  await clients[0].has("a: 2\nb: 1\n");
  await theirs("tried.yaml", "a: 1\nb: COLLEAGUE\n");
  await page.getByText("somebody has published since").waitFor();
  await page.getByRole("button", { name: "Give it to all" }).click();
  await review(page).getByText("published another version").waitFor();
  await review(page).getByText("b: COLLEAGUE").waitFor();
  // Metadata edits, which a gray release cannot hold, are included.
  await review(page).getByText("new words").waitFor();
  // The other user publishes again while the review is open.
  await theirs("tried.yaml", "a: 1\nb: AGAIN\n");
  await publish(page);
  await review(page).getByText("b: AGAIN").waitFor();
  assert.equal((await world.live("tried.yaml")).content, "a: 1\nb: AGAIN\n");
  await publish(page);
  await review(page).waitFor({ state: "detached" });
  await clients[1].has("a: 2\nb: 1\n");
  await page.getByText("Clients that have another version").waitFor({ state: "detached" });
  const { type, desc, configTags } = await world.live("tried.yaml");
  assert.deepEqual([type, desc, configTags], ["yaml", "new words", "t1"]);
  assert.equal(await page.getByRole("button", { name: "Review and publish" }).count(), 0);
  // Undo opens a review against the current live version.
  await theirs("tried.yaml", "a: 3\n");
  await page.getByRole("button", { name: "Undo" }).click();
  await review(page).getByText("published another version").waitFor();
  await end();
});

test("a gray release does not start after an unreviewed concurrent publish", async () => {
  const { page, clients, end } = await asked("unseen.txt", "mine");
  await review(page).getByText("mine").waitFor();
  await theirs("unseen.txt", "theirs");
  await publish(page);
  await review(page).getByText("published another version").waitFor();
  await review(page).getByText("theirs", { exact: true }).waitFor();
  assert.equal(clients[0].content(), "theirs");
  await end();
});

test("a gray release that was replaced after review is neither stopped nor promoted", async () => {
  const { page, end } = await asked("replaced.txt", "mine");
  await publish(page);
  await page.getByRole("button", { name: "End it" }).click();
  const place = { dataId: "replaced.txt", groupName: "DEFAULT_GROUP" };
  const release = (content) =>
    world.server.ask("POST", "/v3/console/cs/config", { ...place, content }, { betaIps: "10.4.0.1" });
  await release("of a colleague");
  const question = page.getByRole("dialog", { name: "End it" });
  await question.getByRole("button", { name: "End it" }).click();
  await question.getByText("It has been changed since").waitFor();
  await question.getByRole("button", { name: "Cancel" }).click();
  await page.getByRole("button", { name: "Give it to all" }).click();
  await review(page).getByText("of a colleague").waitFor();
  await release("of another");
  await publish(page);
  await review(page).getByText("It has been changed since").waitFor();
  assert.equal((await world.live("replaced.txt")).content, "a: 1\nb: 1\n");
  await end();
});

test("gray release clients are not counted as having the live version", async () => {
  const { page, clients, end } = await asked("counted.txt", "trial");
  await publish(page);
  await clients[0].has("trial");
  await page.getByRole("link", { name: "Clients" }).click();
  await page.getByText("1 of 2 have what is live").waitFor();
  await page.getByRole("row", { name: "10.4.0.1" }).getByText("Gray release").waitFor();
  await page.getByRole("row", { name: "10.4.0.2" }).getByText("current").waitFor();
  await page.getByRole("link", { name: "Content", exact: true }).click();
  await write(page, editor(page, "counted.txt"), "for the others");
  await page.getByRole("button", { name: "Review and publish" }).click();
  await review(page).getByText("Clients that will be told: 1 (10.4.0.2").waitFor();
  await publish(page);
  await clients[1].has("for the others");
  await page.getByRole("button", { name: "Undo" }).waitFor();
  await page.getByText("1 of 1 clients have it.").waitFor();
  assert.equal(clients[0].content(), "trial");
  await end();
});
