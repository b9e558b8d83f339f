// The confirmations that name the rollouts which a change to a policy or to access would start or stop.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";

import { navigateTo, reviewEdit } from "../config_pages.mjs";
import {
  assertAccessible,
  button,
  createNamespace,
  createUser,
  field,
  postAs,
  postJson,
  selectAction,
  submit,
} from "../management.mjs";
import { editor, startFixture, write } from "../user_actions.mjs";

const policyOf = (...rules) => JSON.stringify({ rules });
const LOOSE = policyOf({ group: "OTHER", approvals: 1 });
const policyUrl = (namespace) => `/console/config?ns=${namespace}&group=QUORATE&id=policy.json`;

let world;
let server;
before(async () => {
  world = await startFixture(1, ["--rollout-check-interval", "250ms"]);
  server = world.server;
});
after(() => world?.end());

/** Creates a namespace, a developer of the same name, and a request of that developer. Returns the request's ID. */
async function prepare(namespace, approvals = 1) {
  await createNamespace(server, namespace);
  await createUser(server, namespace, { [`${namespace}:DEFAULT_GROUP:config/*`]: "rw" });
  for (const content of [LOOSE, policyOf({ approvals })]) {
    const publish = { namespace, group: "QUORATE", dataId: "policy.json", content, type: "json" };
    await postJson(server, "/quorate/v1/changes", { changes: [{ publish }], emergency: "setup" });
  }
  const publish = { namespace, group: "DEFAULT_GROUP", dataId: "app.yaml", content: "pool: 1" };
  return (await postAs(server, namespace, "/quorate/v1/rollouts", { changes: [{ publish }] })).id;
}

const warning = (page, text) => page.getByRole("dialog").getByRole("alert").filter({ hasText: text });
const cancel = (page) => submit(page.getByRole("dialog"), "Cancel");

/** Each function opens a confirmation that removes or loosens the policy of a namespace. */
const POLICY_CHANGES = {
  async form(page, namespace) {
    await page.goto(`/console/policy?ns=${namespace}`);
    await button(page, "Edit policy").click();
    await write(page, editor(page, "policy.json"), LOOSE);
    await button(page, "Review and publish").click();
  },
  async deletion(page, namespace) {
    await page.goto(policyUrl(namespace));
    await button(page, "Delete").click();
  },
  async rollback(page, namespace) {
    await page.goto(`/console/changes?ns=${namespace}`);
    await button(page, "Roll back").click();
  },
  async namespace(page, namespace) {
    await page.goto("/console/namespaces");
    await selectAction(page, namespace, "Delete");
  },
  async editor(page, namespace) {
    await page.goto(policyUrl(namespace));
    await reviewEdit(page, "policy.json", LOOSE);
  },
  /** Publishes the draft that `editor` has left. */
  async batch(page) {
    await navigateTo(page, "Changes");
    await page.getByRole("button", { name: /^Review and publish/ }).click();
  },
};

test("every way to remove or loosen a policy names the request that would start", async () => {
  const id = await prepare("loosened");
  const { page, close } = await world.enter("/console/help");
  await page.getByRole("heading", { name: "Help" }).waitFor();
  for (const open of Object.values(POLICY_CHANGES)) {
    await open(page, "loosened");
    await warning(page, new RegExp(`rollout #?${id} no longer needs approval`, "i")).waitFor();
    await cancel(page);
    if (open === POLICY_CHANGES.form) await button(page, "Cancel").click();
  }
  assert.equal(JSON.parse(await server.request("GET", `/quorate/v1/rollouts/${id}`)).state, "pending");
  await button(page, "中文").click();
  await page.getByRole("button", { name: /^检查并发布/ }).click();
  await warning(page, `发布单 #${id} 将无需审批`).waitFor();
  await close();
});

test("an emergency that would start an unapproved request needs Publish anyway", async () => {
  await prepare("bypassed");
  const { page, close } = await world.enter(policyUrl("bypassed"));
  const form = await reviewEdit(page, "policy.json", LOOSE);
  await button(form, "Request approval").click({ trial: true });
  await form.getByRole("radio", { name: /^Emergency/ }).check();
  await field(form, "Reason for the emergency").fill("migration");
  assert.ok(await button(form, "Publish as emergency").isDisabled());
  await form.getByRole("checkbox", { name: "Publish anyway" }).check();
  await submit(form, "Publish as emergency");
  await close();
});

test("a stricter policy has no warning", async () => {
  await prepare("stricter");
  const { page, close } = await world.enter(policyUrl("stricter"));
  const form = await reviewEdit(page, "policy.json", policyOf({ approvals: 2 }));
  await button(form, "Request approval").click({ trial: true });
  assert.equal(await form.getByText(/rollout #?\d|effect on open rollouts/i).count(), 0);
  await close();
});

test("withdrawing access names the rollouts that stop or lose an approval", async () => {
  const id = await prepare("leaver", 2);
  await createUser(server, "approver", { "leaver:*:config/*": "vm" });
  await createUser(server, "bystander", { "leaver:*:config/*": "rw" });
  await postAs(server, "approver", `/quorate/v1/rollouts/${id}/approve`, {});
  const { page, close } = await world.enter("/console/access", { bypassCSP: true });
  const stopped = warning(page, `Rollout #${id} will not start`);
  for (const action of ["Disable", "Delete user"]) {
    await selectAction(page, "leaver", action);
    await stopped.waitFor();
    await assertAccessible(page);
    await cancel(page);
  }
  await page.getByRole("row", { name: /^approver/ }).getByRole("button", { name: "Edit roles" }).click();
  await field(page.getByRole("dialog"), "approver").uncheck();
  await warning(page, `Rollout #${id} loses the approval of approver`).waitFor();
  await cancel(page);
  await selectAction(page, "bystander", "Delete user");
  await button(page.getByRole("dialog"), "Delete user").click({ trial: true });
  assert.equal(await page.getByRole("dialog").getByText(/rollout/i).count(), 0);
  await cancel(page);

  await page.locator(".tabs").getByRole("link", { name: "Roles" }).click();
  await page.getByRole("button", { name: /^Revoke .*leaver:DEFAULT_GROUP/ }).click();
  await stopped.waitFor();
  await cancel(page);
  await selectAction(page, "leaver", "Delete role");
  await stopped.waitFor();
  await close();
});

test("access can be withdrawn if the preview fails", async () => {
  await createUser(server, "unchecked");
  const { page, close } = await world.enter("/console/access");
  await page.route("**/quorate/v1/access/preview", (route) => route.fulfill({ status: 500, json: {} }));
  await selectAction(page, "unchecked", "Delete user");
  await page.getByText("The effect on open rollouts is unknown.").waitFor();
  await submit(page.getByRole("dialog"), "Delete user");
  await close();
});
