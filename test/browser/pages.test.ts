// Tests that every dashboard page is accessible and no wider than the window, at four sizes and in dark mode. Saves a
// screenshot of each page in dist/screenshots.

import axe from "axe-core";
import { expect, test } from "vitest";
import { addChannels } from "./channels.ts";
import { expectText, navigate, terminalOf } from "./chromium.ts";
import { addResources } from "./resources.ts";
import { expectUsable } from "./screenshots.ts";
import { createShopOpener } from "./shop.ts";

const openShop = createShopOpener();
/** Maps each path to a text that appears when the page has loaded. */
const PAGES = {
  "": "shop_mail does not run",
  stacks: "shop.example.com",
  "stacks/shop": "shop_report",
  "stacks/shop/deployments": "failed: shop_mail",
  services: /^Services.*shop_worker/,
  "services/shop_web": "peak",
  "services/shop_web/logs": "8 lines",
  "services/shop_api/versions": "+ image: api:3.2",
  "services/shop_mail/placement": "Change labels",
  "services/shop_web/settings": "environment.PASSWORD••••••",
  nodes: "Docker",
  "nodes/n1": "peak",
  tasks: "shop_worker.3",
  jobs: "0 0 29 2 *",
  "jobs/shop_report": "There are no runs",
  volumes: "Second copy",
  "volumes/shop_data": /The backup is complete.*Restore/,
  backups: "Back up now",
  secrets: "smtp_password",
  images: "tools:1",
  certificates: "shop.example.com",
  notifications: "delivered ops",
  events: "service.created",
  audit: "stack.deploy",
  deploy: "Show the plan",
};

/** For each dialog: its page, the button that opens it, and a text that appears when it has loaded. */
const DIALOGS = {
  "environment-dialog": ["services/shop_web", "Change environment", "Remove"],
  "channel-dialog": ["notifications", "Add channel", "For example"],
  "secret-dialog": ["secrets", "Create secret", "from a file"],
  "restore-dialog": ["volumes/shop_data", "Restore", "old data"],
} as const;

test.each([
  ["desktop", "light", 1_280, 800],
  ["wide screen", "dark", 1_920, 1_080],
  ["tablet", "dark", 768, 1_024],
  ["phone", "light", 375, 812],
] as const)(
  "every dashboard page is accessible and fits on a %s in %s mode",
  async (device, colorScheme, width, height) => {
    const shop = await openShop();
    const { page, main } = shop;
    await addResources(shop);
    await addChannels(shop);
    const look = `${device.replace(" ", "-")}-${colorScheme}`;
    await page.setViewportSize({ width, height });
    await page.emulateMedia({ colorScheme });
    await page.evaluate(axe.source);
    for (const [path, text] of Object.entries(PAGES)) {
      await navigate(page, path);
      await expectText(main, text);
      await expectUsable(page, `${look}/${path.replaceAll("/", "-") || "overview"}`);
    }
    await page.getByLabel("Compose file").fill("name: shop\nservices:\n  web:\n    image: web:v2\n");
    await page.getByRole("button", { name: "Show the plan" }).click();
    await expectText(main, "This removes");
    await expectUsable(page, `${look}/plan`);
    for (const [name, [path, button, text]] of Object.entries(DIALOGS)) {
      await navigate(page, path);
      await page.getByRole("button", { name: button }).click();
      await expectText(page.getByRole("dialog"), text);
      await expectUsable(page, `${look}/${name}`);
      await page.keyboard.press("Escape");
    }
    await navigate(page, "services/shop_web");
    await page.getByLabel("Shell in shop_web.1").click();
    await expectText(terminalOf(page), "/app");
    await expectUsable(page, `${look}/shell`);
  },
);

test("the files of the dashboard's first page total at most 30 KB", async () => {
  const { page } = await openShop();
  const sizes = await page.evaluate<readonly number[]>(
    "performance.getEntries().flatMap((entry) => entry.encodedBodySize || [])",
  );
  const sum = sizes.reduce((total, size) => total + size);
  process.stdout.write(`the first page: ${sum} bytes in ${sizes.length} answers\n`);
  expect(sizes.length).toBeGreaterThan(3);
  expect(sum).toBeLessThanOrEqual(30_000);
});
