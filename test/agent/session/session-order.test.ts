// Tests two overlapping coordinator sessions, as on a host that was suspended. The older session's last update is still
// being written when the newer session's update arrives. The newer update must win, in memory and on disk.

import { describe, expect, test } from "vitest";
import { createHasher } from "#system/hasher.ts";
import { settle } from "#test/fakes/fake-clock.ts";
import { MemoryDisk } from "#test/fakes/memory-disk.ts";
import { IssuerKeys } from "#workers/agent/session/issuer.ts";
import { AssignmentStore } from "#workers/agent/state/assignment-store.ts";
import { RoutesStore } from "#workers/agent/state/routes-store.ts";

const OLDER = { epoch: 5, generation: 20 };
const NEWER = { epoch: 16, generation: 89 };

/** A disk that blocks its first write until `endFirst` is called, so that later writes can overtake it. */
class SlowFirstWriteDisk extends MemoryDisk {
  override async write(name: string, text: string): Promise<void> {
    const isFirst = this.#asked === 0;
    this.#asked += 1;
    if (isFirst) await this.#slow.promise;
    await super.write(name, text);
  }

  #asked = 0;
  readonly #slow = Promise.withResolvers<void>();

  endFirst(): void {
    this.#slow.resolve();
  }
}

describe("writes of overlapping sessions", () => {
  test.each([
    ["work.json", (disk: MemoryDisk) => AssignmentStore.load(disk)],
    ["routes.json", (disk: MemoryDisk) => RoutesStore.load(disk, createHasher())],
  ])(
    "when two coordinator sessions overlap, the file %s ends up with the newer session's data, even if the older session writes more slowly",
    async (name, load) => {
      const disk = new SlowFirstWriteDisk();
      const held = await load(disk);
      const older = held.receive({ ...OLDER, put: {}, drop: [] });
      const newer = held.receive({ ...NEWER, put: {}, drop: [] });
      await settle();
      disk.endFirst();
      await Promise.all([older, newer]);
      expect(held.version).toEqual(NEWER);
      expect(JSON.parse(disk.durable.get(name) ?? "")).toMatchObject({ position: NEWER });
    },
  );

  test("when two coordinator sessions save token verification keys concurrently, the newer session's keys are kept even if the older session writes more slowly", async () => {
    const disk = new SlowFirstWriteDisk();
    const keys = await IssuerKeys.load(disk, ["joined"]);
    const older = keys.replace(["old"]);
    const newer = keys.replace(["new"]);
    await settle();
    disk.endFirst();
    await Promise.all([older, newer]);
    expect(keys.all).toEqual(["new"]);
    expect(JSON.parse(disk.durable.get("issuers.json") ?? "")).toMatchObject({ keys: ["new"] });
  });

  test("the agent rejects an older update from the coordinator as stale if it arrives right after a newer one", async () => {
    const held = await AssignmentStore.load(new MemoryDisk());
    const newer = held.receive({ ...NEWER, put: {}, drop: [] });
    const older = held.receive({ ...OLDER, put: {}, drop: [] });
    expect((await newer).kind).toBe("stored");
    expect((await older).kind).toBe("stale");
  });

  test("a failed write of assignments does not block the next write", async () => {
    const disk = new MemoryDisk();
    const held = await AssignmentStore.load(disk);
    disk.refusal = "no space left";
    await expect(held.receive({ ...OLDER, put: {}, drop: [] })).rejects.toThrow("no space left");
    disk.refusal = undefined;
    expect((await held.receive({ ...NEWER, put: {}, drop: [] })).kind).toBe("stored");
  });
});
