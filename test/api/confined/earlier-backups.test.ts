// Tests that an admin is not advised to restore backups that may be another stack's into a confined token's volume.

import { expect, test } from "vitest";
import { checkForeignBackups } from "#core/backups/ownership.ts";
import { asId } from "#core/base/ids.ts";
import { unclaimedVolume } from "#core/commands/backups/backup-sources.ts";
import type { Snapshot } from "#core/model/volumes/volume-backup.ts";
import { withPresentShape } from "#migrations/0017_causes.ts";
import { grant, setUp } from "./set-up.ts";

test.each(["a cause", "only a text"])(
  "the status advises a restore of earlier backups only if that cannot give a token another stack's data (the failure has %s)",
  async (form) => {
    const serving = await setUp();
    const { volume, volumeBackup } = serving.backend.model.state;
    for (const [name, stack] of Object.entries({ ci_d: "ci", ci_a_d: "ci", shop_a_d: "shop" })) {
      const id = asId<"volume">(name);
      const message = checkForeignBackups({ id }, { volume: name, repository: "/b" }, [{ id: "1" } as Snapshot]) ?? "";
      const text =
        form === "a cause"
          ? { message: `run davit volume restore ${name}`, hasEarlierBackups: true as const }
          : { message };
      volume.set(id, { ...unclaimedVolume(name, id, 0), stack, index: 1 });
      const lastFailures = { backup: { atMs: 0, ...text, cause: "refused" as const } };
      volumeBackup.set(id, withPresentShape("volumeBackup", { id, repository: "/b", lastFailures }));
    }
    serving.backend.notifyChange();
    const advised = async () =>
      JSON.stringify(await serving.client("GET /v1/status"))
        .match(/(?<=volume restore )\w+/g)
        ?.sort();
    // Both the reason and the remedy name the command.
    expect(await advised()).toEqual(["ci_d", "ci_d", "shop_a_d", "shop_a_d"]);
    await grant(serving, "ci", "volume=ci_a_d");
    expect(await advised()).toContain("ci_a_d");
  },
);
