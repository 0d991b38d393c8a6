// Tests in a real browser that dialogs show the coordinator's plan, and that badges and histories show its state.

import type { Locator } from "playwright-core";
import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { deploy } from "#test/api/serving.ts";
import { composeStack, on } from "#test/fakes/backed-up-cluster.ts";
import { expectText, navigate, submitDialog } from "./chromium.ts";
import { createShopOpener, type Shop } from "./shop.ts";

const PLAN_CHANGED = "the plan has changed since it was shown";

const openShop = createShopOpener();

async function deployBlog({ client, backend }: Shop, services: Parameters<typeof composeStack>[1]): Promise<void> {
  await deploy(client, composeStack("blog", services));
  backend.run(15_000);
}

async function setImage({ client, backend }: Shop, ref: string, image: string, forMs = 15_000): Promise<void> {
  await client("POST /v1/services/{ref}/update", { ref, body: { image } });
  backend.run(forMs);
}

async function imageOf({ client }: Shop, ref: string): Promise<string> {
  return (await client("GET /v1/services/{ref}", { ref })).image;
}

/** Opens a dialog, and returns it with its confirm button. */
async function open({ main, page }: Shop, name: string): Promise<{ dialog: Locator; confirm: Locator }> {
  await main.getByRole("button", { name, exact: true }).first().click();
  const dialog = page.getByRole("dialog").first();
  return { dialog, confirm: dialog.getByRole("button").last() };
}

test("a drain names the services that stop, is refused if there are more by then, and the node's page lists them", async () => {
  const shop = await openShop();
  const { page, main, client, backend } = shop;
  await deployBlog(shop, { db: on("n2", "db:/db") });
  await navigate(page, "nodes/n2");
  const { dialog, confirm } = await open(shop, "Drain");
  await expectText(dialog, /It has tasks of blog_db, .*blog_db would stop, because its data is on n2/);
  await deployBlog(shop, { db: on("n2", "db:/db"), files: on("n2", "files:/files") });
  await expectText(main.getByRole("table"), "blog_files");
  await confirm.click();
  await expectText(dialog, new RegExp(`blog_files would stop.*${PLAN_CHANGED}`));
  expect((await client("GET /v1/nodes/{ref}", { ref: "n2" })).availability).toBe("active");
  await confirm.click();
  await page.getByRole("button", { name: "Go on anyway" }).click();
  await expectText(main, "drained");
  backend.run(15_000);
  for (const name of ["blog_db", "blog_files"]) await expectText(main.getByLabel(`Problem of ${name}`), "does not run");
});

test("a stack whose earlier deployments all had a broken image cannot be rolled back", async () => {
  const shop = await openShop();
  const { page, main, backend } = shop;
  backend.model.missing.add("web:bad");
  await deployBlog(shop, { web: { image: "web:bad" }, api: { image: "web:bad" } });
  await navigate(page, "stacks/blog/deployments");
  for (const [index, name] of ["blog_web", "blog_api"].entries()) {
    await setImage(shop, name, "web:v1");
    await expectText(main.getByLabel(`Deployment ${index + 2}`), "succeeded");
    expect(await main.getByRole("button", { name: "Roll back" }).count()).toBe(0);
  }
});

test("a rollback shows what it undoes and that 0 replicas stay, and is refused after an update that it has not shown", async () => {
  const shop = await openShop();
  const { page, main, backend } = shop;
  const cache = { image: "redis:7" };
  await deployBlog(shop, { web: {}, cache });
  await deployBlog(shop, { web: { image: "web:v2" }, cache });
  await navigate(page, "services/blog_web");
  const { dialog, confirm } = await open(shop, "Roll back");
  await expectText(dialog, "from version 2 to version 1");
  await setImage(shop, "blog_web", "web:v3");
  await confirm.click();
  await expectText(dialog, new RegExp(`from version 3 to version 2.*${PLAN_CHANGED}`));
  await page.keyboard.press("Escape");

  await deployBlog(shop, { web: { image: "web:v3", deploy: { replicas: 0 } }, cache });
  await submitDialog(main, "Restart");
  backend.run(1_000);
  await expectText(main, /blog_webstopped.*Last update.*no task is wanted/);
  await navigate(page, "stacks/blog/deployments");
  await expectText(main, "blogstopped: 1 of 2 services");
  await open(shop, "Roll back");
  await expectText(dialog, /numbers of replicas stay.*deployment 2.*web:v3 → web:v2.*blog_web stays stopped/);
  await setImage(shop, "blog_cache", "redis:8");
  await confirm.click();
  await expectText(dialog, new RegExp(`redis:8 → redis:7.*${PLAN_CHANGED}`));
  expect([await imageOf(shop, "blog_web"), await imageOf(shop, "blog_cache")]).toEqual(["web:v3", "redis:8"]);
  await confirm.click();
  await dialog.waitFor({ state: "detached" });
  expect(await imageOf(shop, "blog_cache")).toBe("redis:7");
});

test("overlapping deployments have their own outcomes, and deploying the running file ends their warnings", async () => {
  const shop = await openShop();
  const { page, main, backend } = shop;
  const goesBack = { deploy: { update_config: { failure_action: "rollback" } } };
  backend.model.missing.add("web:bad");
  await deployBlog(shop, { web: goesBack, api: goesBack });
  await setImage(shop, "blog_web", "hanging", 1_000);
  await setImage(shop, "blog_api", "web:bad");
  await navigate(page, "stacks/blog/deployments");
  await expectText(main, /3: .*failed: blog_api.*2: .*in progress/);
  await navigate(page, "");
  await expectText(main.getByLabel("Problem of blog_api"), "was rolled back");
  expect(await main.innerText()).not.toContain("halfway");
  const task = (await shop.client("GET /v1/tasks", { service: "blog_web" })).find(({ image }) => image === "hanging");
  backend.model.broken.add("hanging");
  backend.model.status(asId(task?.id ?? expect.fail("no new task")), { state: "failed", exitCode: 1 });
  backend.run(15_000);
  await navigate(page, "stacks/blog/deployments");
  await expectText(main, /has a problem.*3: .*failed: blog_api.*2: .*failed: blog_web/);

  const service = JSON.stringify({ image: "web:v1", ...goesBack });
  const showPlan = async (file: string): Promise<void> => {
    await page.getByLabel("Compose file").fill(file);
    await page.getByRole("button", { name: "Show the plan" }).click();
  };
  await navigate(page, "deploy");
  await page.getByLabel("Stack name").fill("blog");
  await showPlan(`name: wiki\nservices: {app: ${service}}`);
  await expectText(main, "the file is for the stack wiki, but it would be deployed as blog");
  await showPlan(`services: {web: ${service}, api: ${service}}`);
  await expectText(main, "nothing to change");
  await page.getByRole("button", { name: "Deploy blog" }).click();
  await expectText(page.getByRole("region", { name: "Stack blog" }), "Stack bloghealthy");
  await navigate(page, "deploy");
  for (const label of ["Stack name", "Compose file"]) expect(await page.getByLabel(label).inputValue()).toBe("");
});

test("a stack of jobs is on the overview, each link leads to its own run, and a run can be cancelled", async () => {
  const shop = await openShop();
  const { page, main, client, backend } = shop;
  backend.model.broken.add("web:v2");
  await deployBlog(shop, { sync: { image: "web:v2", "x-davit": { schedule: "0 0 29 2 *" } } });
  await expectText(page.getByRole("region", { name: "Stack blog" }), "only jobs");
  const runJob = (): Promise<unknown> => client("POST /v1/jobs/{ref}/run", { ref: "blog_sync" });
  await runJob();
  backend.run(1_000);
  for (const { id } of await client("GET /v1/tasks", { service: "blog_sync" }))
    backend.model.status(asId(id), { state: "failed", exitCode: 1, exhausted: true });
  backend.run(1_000);
  backend.model.broken.clear();
  await runJob();
  backend.run(1_000);
  await main.getByLabel("Problem of blog_sync").getByRole("link", { name: "Logs" }).click();
  await expectText(main, /Cancel run 2.*Logs of run 1/);
  await submitDialog(main, "Cancel run 2");
  backend.run(2_000);
  await expectText(main.getByRole("row"), /^2cancelled/);
  await submitDialog(main, "Run now");
  backend.run(1_000);
  await expectText(main, "Logs of run 3");
});

test("Back closes a dialog, and changes and refusals are worded as in a Compose file or in plain English", async () => {
  const shop = await openShop();
  const { page, main, clientOf } = shop;
  await navigate(page, "services/shop_cache");
  const { dialog, confirm } = await open(shop, "Change environment");
  await dialog.getByLabel("Name 1").fill("A=B");
  await confirm.click();
  await expectText(dialog, "the variable name 'A=B' has a '='");
  await page.goBack();
  await dialog.waitFor({ state: "detached" });

  await navigate(page, "secrets");
  await open(shop, "Create secret");
  await dialog.getByLabel("Name").fill("a".repeat(300));
  await dialog.getByLabel("Value").fill("hunter2");
  await confirm.click();
  await expectText(dialog, "invalid request: name: too long: the limit is 260 characters");

  await deployBlog(shop, { web: {} });
  await deployBlog(shop, { web: { deploy: { update_config: { failure_action: "continue", monitor: "3s" } } } });
  await navigate(page, "stacks/blog/deployments");
  await expectText(main, "update_config.failure_action automatic → continue, update_config.monitor 5 s → 3 s");
  const viewer = await clientOf("viewer");
  await expect(viewer("POST /v1/volumes/{ref}/use", { ref: "shop_data", body: {} })).rejects.toThrow("denied");
  await navigate(page, "audit");
  await expectText(main.getByRole("row"), /use volume.*refused/);
});
