// Tests in a real browser that the pages about volumes know the backups of the whole cluster too.

import { expect, test } from "vitest";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { recordRunFailure } from "#core/commands/backups/backup-results.ts";
import { startDueRun } from "#core/commands/backups/cluster-run-results.ts";
import { deploy, type Serving } from "#test/api/serving.ts";
import { composeStack, on } from "#test/fakes/backed-up-cluster.ts";
import { expectText, navigate, submitDialog } from "./chromium.ts";
import { requestedRun, useCurrentAgents } from "./resources.ts";
import { createShopOpener } from "./shop.ts";

const REPOSITORY = "n4:/srv/backups";

const openShop = createShopOpener();

async function backUp({ client, backend }: Serving): Promise<void> {
  backend.model.nowMs += 1_000;
  await client("POST /v1/cluster-backup/runs", { body: {} });
  backend.clusterRepository.work();
  await client("PATCH /v1/cluster-backup", { body: {} });
}

/** The stack wiki has its data on n1. */
async function openBackedUp(): ReturnType<typeof openShop> {
  const shop = await openShop();
  const { client, backend } = shop;
  useCurrentAgents(shop);
  const app = on("n1", "pages:/pages", "cache:/cache", "/srv/wiki:/wiki", "/srv/films:/films");
  await deploy(client, composeStack("wiki", { app }));
  backend.run(60_000);
  backend.clusterRepository.createVolumes();
  backend.clusterRepository.bytes.set("/srv/films", 1e12);
  await client("PATCH /v1/cluster-backup", { body: { repository: REPOSITORY, exclude: ["wiki_cache"] } });
  await backend.mutate((state, context) => startDueRun(context)(state));
  await backUp(shop);
  await navigate(shop.page, "backups");
  return shop;
}

test("the list of backups has all data with the nightly run, and turns red when that fails", async () => {
  const shop = await openBackedUp();
  const { page, main, backend } = shop;
  const rows = page.getByRole("row");
  await expectText(rows, /^wiki_pagesbacked up.*4\.0 KiBin \d+.*n4:\/srv\/backups/);
  await expectText(rows, /^\/srv\/wiki on n1backed up.*4\.0 KiB/);
  await expectText(rows, /^\/srv\/films on n1left out.*larger than 10 GiB/);
  await expectText(rows, /^wiki_cacheleft out.*it is excluded/);
  backend.clusterRepository.error = "the folder is gone";
  await backUp(shop);
  await expectText(main.getByRole("article"), /could not back up the cluster.*the folder is gone/);
  for (const name of ["wiki_pages", "/srv/wiki on n1"])
    await expectText(rows, new RegExp(`^${name}backup failed.*the folder is gone.*4\\.0 KiB`));
});

test("a volume that only the cluster's backup has is backed up and tested without a question", async () => {
  const shop = await openBackedUp();
  const { page, main, client, backend } = shop;
  await navigate(page, "volumes/wiki_pages");
  await expectText(page.getByRole("row"), /complete.*4\.0 KiB/);
  await submitDialog(main, "Back up now");
  expect((await client("GET /v1/cluster-backup")).run).toBeDefined();
  await submitDialog(main, "Test the last backup");
  const { id } = await requestedRun(shop);
  expect(backend.model.state.volumeBackup.get(id)?.run).toMatchObject({
    kind: "verify",
    source: { isOfCluster: true },
  });
});

test("a mistyped repository hides no snapshot and can be corrected, and a later good backup counts", async () => {
  const shop = await openBackedUp();
  const { page, main, client, backend } = shop;
  await client("POST /v1/volumes/{ref}/backup", { ref: "wiki_pages", body: { repository: "n2:/typo" } });
  await backend.mutate(recordRunFailure(await requestedRun(shop), "no such disk", true));
  backend.snapshotsOf = () => {
    throw new DavitError("unavailable", "no such disk");
  };
  await expectText(page.getByRole("row"), /^wiki_pagesbackup failed/);
  await backUp(shop);
  await expectText(page.getByRole("row"), /^wiki_pagesbacked upThe backup to n2:\/typo failed: no such disk/);
  await navigate(page, "volumes/wiki_pages");
  await expectText(main, "the backups in n2:/typo cannot be listed");
  expect(await main.getByRole("button", { name: "Restore" }).count()).toBe(2);
  await main.getByRole("button", { name: "Back up now" }).click();
  await page.getByRole("dialog").getByLabel("Repository").fill("n9:/srv/own");
  await page.keyboard.press("Enter");
  await expectText(page.getByRole("dialog"), "there is no node n9");
  await page.getByRole("dialog").getByLabel("Repository").fill("n2:/srv/own");
  await page.keyboard.press("Enter");
  await expectText(main, /n2:\/srv\/own.*The backup is running/);
});

test("if such a volume's node is lost, the list offers its backups, and its page names the loss", async () => {
  const { page, main, backend } = await openBackedUp();
  backend.model.lose(asId("n1"));
  backend.run(3_000);
  await navigate(page, "volumes");
  await page.getByRole("row", { name: "wiki_pages" }).getByRole("link", { name: "Choose a backup" }).click();
  await expectText(main, "Its data is out of reach: n1 is lost");
  await main.getByRole("button", { name: "Restore" }).click();
  await expectText(page.getByRole("dialog"), "Restore it to");
});
