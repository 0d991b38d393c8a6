// Tests the login page of the dashboard that the ingress serves, in a browser over HTTPS.

import { expect, onTestFinished, test } from "vitest";
import { DASHBOARD_HOST, shareDashboard } from "#test/dashboard/shared-dashboard.ts";
import { expectText, visit } from "./chromium.ts";
import { expectUsableAtAllSizes } from "./screenshots.ts";
import { createShopOpener } from "./shop.ts";

const openShop = createShopOpener();

test("a colleague logs in by invitation or token, stays logged in over a restart, and is logged out by a revocation", async () => {
  const shop = await openShop();
  await shop.page.close();
  const { port, restart, clock } = await shareDashboard(shop, "https");
  const token = await shop.tokenOf("viewer");
  const { url } = await shop.client("POST /v1/tokens/{ref}/invitation", { ref: "viewer 1", body: {} });
  const link = url.replace(DASHBOARD_HOST, `${DASHBOARD_HOST}:${port}`);
  const { page, faults } = await visit(shop.browser, link);
  onTestFinished(() => page.context().close());
  const [main, logIn] = [page.getByRole("main"), page.getByRole("button", { name: "Log in" })];

  // Opening the link, as a preview does, does not use it up.
  await expectText(main, "You are invited");
  await page.reload();
  await logIn.click();
  await expectText(page.getByRole("banner"), "viewer 1: viewer · live");
  expect(page.url()).not.toContain("invitation");
  await expectUsableAtAllSizes(page, "logged-in");
  await restart(() => expectText(page.getByRole("alert"), "last known state"));
  await expectText(page.getByRole("banner"), "live");

  await page.goto(link);
  await logIn.click();
  await expectText(main, "this link was already used");
  await expectUsableAtAllSizes(page, "invitation");
  await page.getByRole("link", { name: "Go to the dashboard" }).click();
  await page.getByRole("button", { name: "Log out" }).click();
  await page.getByLabel("Token").fill(`${token}x`);
  await logIn.click();
  await expectText(main, "this token is wrong");
  await expectUsableAtAllSizes(page, "login");
  await page.getByLabel("Token").fill(token);
  await logIn.click();
  await expectText(main, "shop_web");

  await shop.client("DELETE /v1/tokens/{ref}", { ref: "viewer 1" });
  await clock.advance(1_000);
  await expectText(main, "Log in to davit");
  expect(await page.locator("body").innerText()).not.toContain("shop_web");
  expect(faults).toEqual([]);
});

test("the dashboard page says what to do if its script does not load", async () => {
  const { page, main } = await openShop();
  expect(await page.getByText("Loading the dashboard").count()).toBe(0);
  await page.route("**/main.js", (route) => route.abort());
  await page.reload();
  await expectText(main, "If this text stays, reload the page");
});
