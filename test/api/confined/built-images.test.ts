// Tests that a confined token cannot run the copy of another stack's image that a build has left in a node's Docker.

import { expect, test } from "vitest";
import { addImage } from "#core/commands/images/images.ts";
import { confine } from "#core/confinement/confine.ts";
import { deploy, refusal } from "../serving.ts";
import { confinedTo, forbidden, grant, setUp, stack } from "./set-up.ts";

const CONTENT = { config: { digest: `sha256:${"1".repeat(64)}`, sizeBytes: 1 }, layers: [], platform: "linux/amd64" };
const push = (name: string, stackName: string) => addImage({ name, stack: stackName }, CONTENT);
const PUSH_BY_OTHER_TOKEN = confine({ token: "other", pattern: "shop" }, push("app:1", "shop"));

test.each(["shop_vault", "shop_vault:latest", "docker.io/library/shop_vault", "index.docker.io/library/shop_vault"])(
  "the name %s of an image that an admin has pushed for another stack is refused",
  async (image) => {
    const { backend, ci } = await setUp();
    await backend.mutate(push("shop_vault:latest", "shop"));
    expect(await forbidden(deploy(ci, stack({ image, pull_policy: "never" })))).toMatch(/image=\S*shop_vault/);
  },
);

test("a grant allows the name of another stack's image", async () => {
  const serving = await setUp();
  await serving.backend.mutate(push("shop_vault:latest", "shop"));
  await grant(serving, "ci", "image=shop_vault");
  await expect(deploy(serving.ci, stack({ image: "shop_vault" }))).resolves.toBeDefined();
});

test("another stack's image does not block another tag of its name", async () => {
  const { backend, ci } = await setUp();
  await backend.mutate(push("app:2", "shop"));
  await expect(deploy(ci, stack({ image: "app:1" }))).resolves.toBeDefined();
});

test.each([{ pull_policy: "never" }, { pull_policy: "always" }, {}, { image: "index.docker.io/library/app:1" }])(
  "the name of an image that another confined token has pushed is refused with %o, until it is granted",
  async (keys) => {
    const serving = await setUp();
    await serving.backend.mutate(PUSH_BY_OTHER_TOKEN);
    const spec = stack({ image: "app:1", ...keys });
    for (const dryRun of [true, false])
      expect(await forbidden(deploy(serving.ci, spec, { dryRun }))).toMatch(/image=app`$/);
    await grant(serving, "ci", "image=app");
    await deploy(serving.ci, spec);
  },
);

test("a confined token's push does not block the image that Docker Hub has under that name", async () => {
  const { backend, ci } = await setUp();
  backend.registry = new Map([["app:1", `sha256:${"2".repeat(64)}`]]);
  await backend.mutate(PUSH_BY_OTHER_TOKEN);
  await deploy(ci, stack({ image: "app:1" }));
  expect(await forbidden(deploy(ci, stack({ image: "app:1", pull_policy: "never" })))).toMatch(
    /has no digest.*davit image push --stack ci /s,
  );
});

test("an image cannot be pushed for a name that no stack can have", async () => {
  const { ci } = await confinedTo(await setUp(), "pr*");
  const upload = ci("POST /v1/image-uploads", { body: { digests: [CONTENT.config.digest], stack: "pr/Branch" } });
  expect((await refusal(upload)).message).toContain("is not a valid stack name");
});

test("a stack can use its own image, although another stack has one of the same name", async () => {
  const { backend, ci } = await setUp();
  for (const name of ["shop", "ci"]) await backend.mutate(push("app:1", name));
  await expect(deploy(ci, stack({ image: "app:1" }))).resolves.toBeDefined();
});

test("a later push for another stack does not block an image that is deployed", async () => {
  const { backend, ci } = await setUp();
  await deploy(ci, stack({ image: "app:1" }));
  await backend.mutate(push("app:1", "shop"));
  await expect(deploy(ci, stack({ image: "app:1", environment: { A: "b" } }))).resolves.toBeDefined();
});
