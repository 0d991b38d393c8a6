// Tests the dashboard's Notifications page in a real browser, with a receiver on loopback.

import { expect, test } from "vitest";
import { addChannels, startReceiver } from "./channels.ts";
import { expectText, navigate, submitDialog } from "./chromium.ts";
import { createShopOpener } from "./shop.ts";

const openShop = createShopOpener();

test("an admin can add a webhook, copy its key, test it, read the message and remove the channel", async () => {
  const { page, main, client } = await openShop();
  const receiver = startReceiver();
  const dialog = page.getByRole("dialog");
  await page.getByRole("link", { name: "Notifications" }).click();
  await expectText(main, /There are no channels.*no messages yet/);
  await main.getByRole("button", { name: "Add channel" }).click();
  await dialog.getByLabel("Kind").selectOption("webhook");
  await dialog.getByLabel("Address").fill("no address");
  await page.keyboard.press("Enter");
  await expectText(dialog.getByRole("alert"), "write it like https:");
  await dialog.getByLabel("Address").fill(`${receiver.url}/secret-path`);
  await page.keyboard.press("Enter");
  await expectText(main.getByLabel("Signing key"), "whsec_");
  await main.getByRole("button", { name: "Hide the key" }).click();

  await submitDialog(main, "Test");
  await expectText(main.getByRole("article"), /test.*delivered webhook/i);
  expect(receiver.paths).toEqual(["/secret-path"]);
  expect(await page.content()).not.toMatch(/secret-path|whsec_/);

  receiver.status = 500;
  await main.getByRole("button", { name: "Test" }).click();
  await dialog.getByRole("button", { name: "Send" }).click();
  await expectText(dialog.getByRole("alert"), /the test of webhook failed.*500/);
  await page.keyboard.press("Escape");
  await expectText(main.getByRole("table"), /failing.*500/);

  await submitDialog(main, "Remove");
  await expectText(main, "There are no channels");
  await main.getByRole("button", { name: "Add channel" }).click();
  await dialog.getByLabel("Kind").selectOption("webhook");
  await dialog.getByLabel("Address").fill(receiver.url);
  await page.keyboard.press("Enter");
  await expectText(main.getByLabel("Signing key"), "whsec_");
  await submitDialog(main, "Remove");
  await expectText(main, "There are no channels");
  expect(await page.content()).not.toContain("whsec_");
  expect(await client("GET /v1/notification-channels")).toEqual([]);
});

test("a viewer sees channels and messages on the Notifications page, but no buttons", async () => {
  const shop = await openShop("viewer");
  await addChannels(shop);
  await navigate(shop.page, "notifications");
  await expectText(shop.main, /on-call.*delivered ops/);
  expect(await shop.main.getByRole("button").count()).toBe(0);
});
