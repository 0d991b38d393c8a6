// Tests how the dashboard shows dangers and asks for consent.

import { expect, test } from "vitest";
import { expectText, navigate } from "./chromium.ts";
import { expectUsableAtAllSizes } from "./screenshots.ts";
import { createShopOpener } from "./shop.ts";

const openShop = createShopOpener();

test("a plan shows its dangers, and a later rollback asks in a dialog before it goes further", async () => {
  const { page, main, backend, client } = await openShop();
  const { nodeStatus } = backend.model.state;
  for (const status of nodeStatus.values()) nodeStatus.set(status.id, { ...status, hasPublicAddress: true });
  const deploy = async (services: string, button: string, planText: string): Promise<void> => {
    await navigate(page, "deploy");
    await page.getByLabel("Compose file").fill(`name: blog\nservices: {${services}}\nvolumes: {data: {}}`);
    await page.getByRole("button", { name: "Show the plan" }).click();
    await expectText(main, planText);
    await page.getByRole("button", { name: button, exact: true }).click();
    await page.getByRole("link", { name: /^blog_web ./ }).waitFor();
    backend.run(60_000);
  };
  const names = async () => (await client("GET /v1/services", { stack: "blog" })).map(({ name }) => name);
  await deploy("web: {image: web}", "Deploy blog", "Plan for blog");
  const withDatabase = "web: {image: web}, db: {image: db, ports: ['5432:5432'], volumes: ['data:/d']}";
  await deploy(withDatabase, "Deploy blog anyway", "Danger: blog_db would open its PostgreSQL port");

  await navigate(page, "stacks/blog/deployments");
  await page.getByRole("button", { name: "Roll back" }).click();
  const rollBack = page.getByRole("dialog").getByRole("button", { name: "Roll back" });
  const question = page.getByRole("dialog", { name: "Nothing has changed yet" });
  await rollBack.click();
  await expectText(question, "must also remove blog_db, which has data");
  await expectUsableAtAllSizes(page, "danger");
  await page.keyboard.press("Enter");
  await expectText(page.getByRole("alert"), "nothing was changed");
  expect(await names()).toEqual(["blog_db", "blog_web"]);
  await rollBack.click();
  await question.getByRole("button", { name: "Go on anyway" }).click();
  await expectText(main, "rollback to 1");
  expect(await names()).toEqual(["blog_web"]);
});
