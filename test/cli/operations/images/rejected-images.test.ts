// Tests that an image that was rolled back stays out after its service was removed.

import { expect, test } from "vitest";
import { Consent } from "#cli/base/consent.ts";
import { findRunSource } from "#cli/commands/services/run-source.ts";
import { createClient } from "#client/client.ts";
import { spareImages } from "#core/commands/images/image-space.ts";
import { pruneUnusedImages, TAGGED_IMAGE_RETENTION_MS as DAY_MS } from "#core/commands/images/images.ts";
import { stateAfter } from "#core/model/draft-state.ts";
import { localProject } from "../../local-project.ts";

async function rolledBack(services = "web: {build: .}", names = "web") {
  const project = await localProject(services);
  const { davit, write, imageOf } = project;
  await davit("deploy -d --build");
  const good = await imageOf();
  write("release", "two");
  await davit("deploy -d --build");
  const bad = await imageOf();
  for (const name of names.split(" ")) expect(await davit(`rollback -d ${name}`)).toMatchObject({ code: 0 });
  return { ...project, good, bad };
}

test.each(["down -d", "service rm -d shop_web"])(
  "after `davit %s`, only --build brings the image back",
  async (line) => {
    const { davit, imageOf, good, bad, harness } = await rolledBack();
    for (const before of [line, "ps", line]) {
      expect(await davit(before)).toMatchObject({ code: 0 });
      expect((await davit("deploy -d")).said).toContain("was rolled back");
      expect(await imageOf()).toBe(good);
      await findRunSource(
        harness().context(),
        { build: true, deployed: false },
        "web",
        new Consent(harness().context(), {}),
      );
    }
    for (const each of ["deploy -d --build", line, "deploy -d"]) await davit(each);
    expect(await imageOf()).toBe(bad);
  },
);

test("services that share an image each return with the one that they ran", async () => {
  const services = "web: {build: ., image: app}, cron: {image: app}, worker: {image: app}";
  const { davit, imageOf, good, bad } = await rolledBack(services, "web cron");
  for (const line of ["down -d", "deploy -d"]) await davit(line);
  expect(await Promise.all(["shop_web", "shop_cron", "shop_worker"].map(imageOf))).toEqual([good, good, bad]);
});

test("both images stay while the service needs them, and go a day after its removal", async () => {
  const { davit, backend } = await rolledBack();
  const countAfter = (...days: number[]): number =>
    days.reduce(
      (state, day) => stateAfter(state, pruneUnusedImages(state, day * DAY_MS).changes),
      backend.world().state,
    ).image.size;
  await davit("down -d");
  expect([countAfter(0, 0.5, 0.9), countAfter(0, 1, 1.1, 1.2)]).toEqual([2, 0]);
  await davit("deploy -d");
  expect(countAfter(0, 2, 4)).toBe(2);
  expect(spareImages(backend.world().state, Infinity)).toEqual([]);
});

test.each([
  ["its own", " --stack shop"],
  ["a shared", ""],
])("a confined token can remove its stack after a rollback from %s image", async (_, flag) => {
  const { davit, client: admin, url } = await localProject("web: {image: app}");
  for (const seed of ["one", "two"])
    for (const line of [`image push .docker/${seed}.tar${flag}`, "deploy -d"]) await davit(line);
  await davit("rollback -d");
  const body = { name: "ci", role: "deployer", stack: "shop", confined: true } as const;
  const client = createClient({ kind: "url", url, token: (await admin("POST /v1/tokens", { body })).token });
  expect(await davit("down -d", { client })).toMatchObject({ code: 0 });
});
