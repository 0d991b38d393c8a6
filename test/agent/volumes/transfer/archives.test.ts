// Tests volume imports and exports from the coordinator's client to the agent's operations, with the real tar. The
// tests change owners and mount a small disk, so they need root.

import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { describe, expect, test, vi } from "vitest";
import type { VolumeAssignment } from "#core/model/assignments.ts";
import { type Lineage, nextLineage } from "#core/model/volumes/data-history.ts";
import { validateTarStream } from "#core/volumes/tar-validation.ts";
import { tarOf } from "#test/tar-archive.ts";
import { KnownMounts } from "#workers/agent/volumes/base/known-mounts.ts";
import { createVolumeDisk } from "#workers/agent/volumes/store/volume-disk.ts";
import { VolumeStore } from "#workers/agent/volumes/store/volume-store.ts";
import { CONTAINER, contentsOf, DATA, INCOMING, mountDisk, useTwoNodes, VOLUME } from "./two-nodes.ts";

const { from, to, volumes, write, failReads, fill } = useTwoNodes();

async function* chunksOf(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let offset = 0; offset < bytes.length; offset += 65_536) yield bytes.subarray(offset, offset + 65_536);
}

describe("an export", () => {
  test("exporting and importing a volume preserves sparse files, extended attributes, and the numeric IDs in ACLs", async () => {
    fill();
    write("truncate -s 50M sparse");
    const archive = Buffer.concat(
      await Array.fromAsync(volumes.exportArchive(from.node, { volume: VOLUME.name, mayPause: true })),
    );
    expect([archive.length < 1_000_000, archive.includes("user:33:r--")]).toEqual([true, true]);
    await volumes.importArchive(to.node, VOLUME, validateTarStream("import", chunksOf(archive)));
    expect([contentsOf(to, INCOMING), to.sh(`stat -c %b ${INCOMING}/sparse`)]).toEqual([contentsOf(from, DATA), "0"]);
  });

  test("a volume export fails if a file cannot be read, and both tar and a volume import reject the partial archive", async () => {
    write("head -c 100000 /dev/urandom > 0; cp 0 z");
    // tar would skip the default file, because it looks like one hole. Nobody can open this one for reading.
    failReads("/proc/sys/vm/drop_caches");
    const chunks: Uint8Array[] = [];
    const read = async (): Promise<void> => {
      for await (const chunk of volumes.exportArchive(from.node, { volume: VOLUME.name, mayPause: true }))
        chunks.push(chunk);
    };
    await expect(read()).rejects.toThrow("a/large: Cannot open");
    const archive = Buffer.concat(chunks);
    expect(spawnSync("tar", ["-t"], { input: archive }).status).toBe(2);
    await expect(Array.fromAsync(validateTarStream("import", chunksOf(archive)))).rejects.toThrow("cut off");
  });
});

describe("an import", () => {
  test.each([
    ["file", "2750"],
    [".", "711"],
  ])(
    "importing an archive of %s into a volume counts the replaced files, and gives the top folder the mode %s",
    async (path, mode) => {
      write("chmod 2750 .");
      const archive = chunksOf(tarOf("chmod 711 .; touch file", path));
      expect(await volumes.importArchive(from.node, VOLUME, archive)).toMatchObject({ replacedFiles: 2 });
      expect(from.sh(`stat -c %a ${INCOMING}; ls ${INCOMING}`)).toBe(`${mode}\nfile`);
    },
  );

  test("a volume import changes nothing if the old and new data do not both fit, unless the user allows deleting the unused old data", async () => {
    mountDisk(to, "size=60m");
    to.sh(`mkdir -p ${DATA}; head -c 50M /dev/zero > ${DATA}/old; head -c 12M /dev/zero > new; tar -cf new.tar new`);
    const receive = (mayDelete: boolean): Promise<unknown> =>
      volumes.importArchive(
        to.node,
        VOLUME,
        chunksOf(readFileSync(`${to.root}/new.tar`)),
        mayDelete ? { neededBytes: 13e6 } : undefined,
      );
    await expect(receive(false)).rejects.toMatchObject({
      kind: "no_space",
      hint: expect.stringContaining("--delete-previous"),
    });
    to.users = [{ ...CONTAINER, labels: { "davit.task": "t" } }];
    await expect(receive(true)).rejects.toThrow("container db uses it");
    expect(to.sh(`ls volumes; ls ${DATA}`)).toBe("data\nold");
    to.users = [];
    expect(await receive(true)).toEqual({ replacedFiles: 1, isPreviousDataDeleted: true });
    expect(to.sh(`ls ${DATA}; ls ${INCOMING}`)).toBe("new");
  });

  test("a volume import does not delete the previous data if a task has had it during the upload", async () => {
    mountDisk(to, "size=60m");
    to.sh(`mkdir -p ${DATA}; head -c 50M /dev/zero > ${DATA}/old; head -c 12M /dev/zero > new; tar -cf new.tar new`);
    let nowMs = 1;
    const ports = {
      volumes: to.volumes,
      disk: createVolumeDisk(),
      mounts: new KnownMounts(to.root),
      clock: { nowMs: () => nowMs++ },
      newId: () => "id",
    };
    const store = new VolumeStore({ ...ports, clusterId: "c" });
    await store.assignRole({ volume: "data", assignment: { role: "primary" } });
    const archive = readFileSync(`${to.root}/new.tar`);
    async function* upload(): AsyncGenerator<Uint8Array> {
      yield archive.subarray(0, 512);
      await vi.waitFor(() => to.sh(`ls ${INCOMING}`), { timeout: 30_000 });
      await store.releaseTask([{ name: "data" } as VolumeAssignment]);
      yield* chunksOf(archive.subarray(512));
    }
    await expect(volumes.importArchive(to.node, VOLUME, upload(), { neededBytes: 13e6 })).rejects.toMatchObject({
      kind: "data_changed",
    });
    expect(to.sh(`ls volumes; ls ${DATA}`)).toBe("data\nold");
  });

  test("when a volume import fails after deleting the previous data, the error says that this data was deleted", async () => {
    mountDisk(to, "size=60m");
    to.sh(`mkdir -p ${DATA}; head -c 54M /dev/zero > ${DATA}/old; head -c 20M /dev/zero > new; tar -cf new.tar new`);
    const ports = {
      volumes: to.volumes,
      disk: createVolumeDisk(),
      mounts: new KnownMounts(to.root),
      clock: { nowMs: () => 1 },
      newId: () => "id",
    };
    const store = new VolumeStore({ ...ports, clusterId: "c" });
    const FIRST = nextLineage("g1");
    const admit = (lineage: Lineage): Promise<unknown> =>
      store.assignRole({ volume: "data", assignment: { role: "primary", lineage } });
    await admit(FIRST);
    const cutOff = validateTarStream("import", chunksOf(readFileSync(`${to.root}/new.tar`).subarray(0, 16_000_000)));
    await expect(volumes.importArchive(to.node, VOLUME, cutOff, { neededBytes: 21e6 })).rejects.toThrow(
      /cut off.*the volume is empty/,
    );
    expect(await store.list()).toEqual([]);
    await expect(admit(FIRST)).rejects.toThrow("--delete-previous that has not finished");
    await admit(nextLineage("g2", FIRST));
    expect(await store.list()).toHaveLength(1);
  });

  test("a volume import deletes nothing for an archive that cannot fit even without the previous data", async () => {
    mountDisk(to, "size=60m");
    to.sh(`mkdir -p ${DATA}; head -c 54M /dev/zero > ${DATA}/old; head -c 20M /dev/zero > new; tar -cf new.tar new`);
    const archive = chunksOf(readFileSync(`${to.root}/new.tar`));
    await expect(volumes.importArchive(to.node, VOLUME, archive, { neededBytes: 70e6 })).rejects.toThrow(
      "nothing was changed",
    );
    expect(to.sh(`ls ${DATA}`)).toBe("old");
  });
});

test("an import is refused at once if a container that davit does not manage uses the volume", async () => {
  to.users = [CONTAINER];
  const archive = chunksOf(new Uint8Array(1_024));
  await expect(volumes.importArchive(to.node, VOLUME, archive)).rejects.toThrow("davit does not manage that container");
});

test("an archive that tar cannot unpack does not count as an outage", async () => {
  to.sh("touch a; tar -cf bad.tar a; rm a; mkdir a; touch a/b; tar -rf bad.tar a/b; rm -r a");
  const archive = chunksOf(readFileSync(`${to.root}/bad.tar`));
  await expect(volumes.importArchive(to.node, VOLUME, archive)).rejects.toMatchObject({ code: "conflict" });
});
