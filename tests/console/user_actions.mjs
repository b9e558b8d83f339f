// Common user actions: open a page, log in, edit content and publish.

import { launch, logIn, open } from "./browser.mjs";
import { NAME, PASSWORD, start } from "./server.mjs";

/** Starts the browser and servers for one test file. The flags apply to every node, whose data is in `parent`. */
export async function startFixture(size = 1, flags = [], parent = undefined) {
  const [browser, server] = await Promise.all([launch(), start(size, [], flags, parent)]);
  return {
    browser,
    server,
    /** Opens a console page and logs in. */
    async enter(place, options) {
      const opened = await open(browser, server.address, options);
      await opened.page.goto(place);
      await logIn(opened.page, NAME, PASSWORD);
      return opened;
    },
    async live(dataId, more = {}) {
      const params = { dataId, groupName: "DEFAULT_GROUP", ...more };
      return JSON.parse(await server.request("GET", "/v3/console/cs/config", params)).data;
    },
    async end() {
      await browser.close();
      await server.stop();
    },
  };
}

export const editor = (page, name) => page.getByRole("textbox", { name: `Content of ${name}` });
export const review = (page) =>
  page.getByRole("dialog", { name: /^(Publish|Roll back|(Start|Edit|Promote) gray release) / });

export const searchBox = (page) => page.getByRole("searchbox", { name: "Search by name" });

/** Replaces the editor's content by pasting. */
export async function write(page, box, text) {
  await box.click();
  await page.keyboard.press("Control+A");
  await box.evaluate((element, pasted) => {
    const clipboardData = new DataTransfer();
    clipboardData.setData("text/plain", pasted);
    element.dispatchEvent(new ClipboardEvent("paste", { clipboardData, bubbles: true, cancelable: true }));
  }, text);
}

/** Starts counting the clicks on a page. */
export async function countClicks(page) {
  await page.evaluate(() => {
    globalThis.clicks = 0;
    addEventListener("click", (event) => (globalThis.clicks += event.isTrusted && event.detail > 0 ? 1 : 0), true);
  });
  return () => page.evaluate(() => globalThis.clicks);
}
