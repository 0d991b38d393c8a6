// Tests that an admin is warned of a grant for another stack's image or backup repository.

import { expect, test } from "vitest";
import { addImage } from "#core/commands/images/images.ts";
import { deploy } from "../serving.ts";
import { backup, grant, MOUNTS_D, setUp, stack } from "./set-up.ts";

const CONTENT = { config: { digest: `sha256:${"1".repeat(64)}`, sizeBytes: 1 }, layers: [], platform: "linux/amd64" };

test.each(["image=vault", "image=va*", "backup=/srv/bank", "backup=/srv/bank/"])(
  "the grant %s warns only if it reaches another stack's image or repository",
  async (added) => {
    const serving = await setUp();
    await serving.backend.mutate(addImage({ name: "vault:1", stack: "bank" }, CONTENT));
    await deploy(serving.client, stack(MOUNTS_D, backup({ repository: "/srv/bank" }), "bank"));
    expect(await grant(serving, "ci", added, "image=vault2", "backup=/srv/bank2")).toMatchObject({
      warnings: [`${added} gives ci something of another stack: bank`],
    });
    expect(JSON.stringify(await grant(serving, "bank", added))).not.toContain("another stack");
  },
);
