// Tests volume imports, exports, moves and replicas with the real tar, with disk errors and with files that change.

import { spawnSync } from "node:child_process";
import { afterAll, beforeEach, expect, test } from "vitest";
import { createVolumeReplicaClient } from "../../../src/coordinator/volumes/volume-replica-client.ts";
import { createVolumeClient } from "../../../src/coordinator/volumes/volume-client.ts";
import { validateTarStream } from "../../../src/core/protocol/tar-validation.ts";
import { LIST } from "../../ssh/script-host.ts";
import { tarOf } from "../../tar-archive.ts";
import { localHosts, LocalNode, VOLUME } from "./local-hosts.ts";

const [from, to] = [new LocalNode("n1"), new LocalNode("n2")];
const volumes = createVolumeClient(localHosts(from, to));
const copies = createVolumeReplicaClient(localHosts(from, to));
const DATA = "volumes/data/_data";
const PLACING = { transferId: "t1", replaces: true };

beforeEach(() => {
  for (const host of [from, to]) host.reset();
  from.sh(`mkdir -p ${DATA}/a; cd ${DATA}; head -c 100000 /dev/zero | tr '\\0' '\\252' > a/large; echo 1 > small`);
});
afterAll(() => {
  for (const host of [from, to]) host.remove();
});

/** Replaces a program on the first node with `script`, in which `$real` is the original program. */
function wrap(program: string, script: string): void {
  from.program(program, `#!/bin/bash\nreal=${from.sh(`command -v ${program}`)}\n${script}\n`);
}

/**
 * Simulates read errors. The message, zero bytes and exit codes match GNU tar 1.34 and 1.35 under `strace -e
 * inject=read:error=EIO`.
 */
function failReads(): void {
  wrap(
    "tar",
    `echo 'tar: ./a/large: Warning: Read error at byte 0, while reading 10240 bytes: Input/output error' >&2
$real "$@" | LC_ALL=C tr '\\252' '\\0'
[[ $* == *--ignore-failed-read* ]] || exit 2`,
  );
}

const READ_ERROR = /a\/large: Read error .* Input\/output error/;
const listOf = (host: LocalNode): string => host.sh(`cd ${DATA}; ${LIST}`);

test.each([false, true])(
  "when a file cannot be read, a volume move fails, and the next attempt sends that file again (final copy pass: %s)",
  async (isLast) => {
    failReads();
    await expect(volumes.copy(from.node, to.node, VOLUME, isLast)).rejects.toThrow(READ_ERROR);
    from.sh("rm bin/tar");
    await volumes.copy(from.node, to.node, VOLUME, true);
    await volumes.activate(to.node, VOLUME, PLACING);
    expect(listOf(to)).toBe(listOf(from));
  },
);

test("a new volume move does not reuse the files that a failed move left on the target node", async () => {
  failReads();
  await expect(volumes.copy(from.node, to.node, VOLUME, false)).rejects.toThrow(READ_ERROR);
  from.sh("rm bin/tar");
  await volumes.cleanUpSource(from.node, VOLUME);
  await volumes.copy(from.node, to.node, VOLUME, true);
  await volumes.activate(to.node, VOLUME, PLACING);
  expect(listOf(to)).toBe(listOf(from));
});

test("when a file cannot be read, syncing a volume replica fails, and only the next sync sends that file again", async () => {
  await copies.sync(from.node, to.node, VOLUME, false);
  await copies.activate(to.node, VOLUME, PLACING);
  // The file is sent under a new path, although its content has not changed.
  from.sh(`mv ${DATA}/a ${DATA}/b`);
  failReads();
  await expect(copies.sync(from.node, to.node, VOLUME, false)).rejects.toThrow(READ_ERROR);
  from.sh("rm bin/tar");
  await copies.sync(from.node, to.node, VOLUME, false);
  await copies.activate(to.node, VOLUME, PLACING);
  expect(listOf(to)).toBe(listOf(from));
  expect(await copies.sync(from.node, to.node, VOLUME, false)).toBe(false);
});

test("syncing a volume replica fails when a folder cannot be listed", async () => {
  wrap("find", `$real "$@"; echo "find: './a': Input/output error" >&2; exit 1`);
  await expect(copies.sync(from.node, to.node, VOLUME, false)).rejects.toThrow("'./a': Input/output error");
});

test("when a file vanishes during a volume move, only the final copy pass treats that as an error", async () => {
  wrap("tar", `rm ${from.root}/${DATA}/brief; exec $real "$@"`);
  from.sh(`touch ${DATA}/brief`);
  await volumes.copy(from.node, to.node, VOLUME, false);
  from.sh(`touch ${DATA}/brief`);
  await expect(volumes.copy(from.node, to.node, VOLUME, true)).rejects.toThrow("brief: Cannot stat");
});

test("copying data for a volume move fails when tar is killed", async () => {
  wrap("tar", `$real "$@"; exit 137`);
  await expect(volumes.copy(from.node, to.node, VOLUME, false)).rejects.toThrow("Command failed");
});

test("when a file cannot be read, a volume export fails, and both tar and `volume import` reject the partial archive", async () => {
  failReads();
  const pieces: Uint8Array[] = [];
  const read = async (): Promise<void> => {
    for await (const piece of volumes.read(from.node, VOLUME)) pieces.push(piece);
  };
  await expect(read()).rejects.toThrow(READ_ERROR);
  const input = Buffer.concat(pieces);
  expect(spawnSync("tar", ["-t"], { input }).status).toBe(2);
  await expect(Array.fromAsync(validateTarStream("import", once(input)))).rejects.toThrow("cut off");
});

async function* once(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  yield bytes;
}

test.each([
  ["file", "2750"],
  [".", "711"],
])(
  "a volume import counts the files that it replaces, and importing an archive of %s sets the mode of the volume's folder to %s",
  async (words, mode) => {
    from.sh(`chmod 2750 ${DATA}`);
    expect(await volumes.receive(from.node, VOLUME, once(tarOf("chmod 711 .; touch file", words)))).toBe(2);
    await volumes.activate(from.node, VOLUME, PLACING);
    expect(from.sh(`stat -c %a ${DATA}; ls ${DATA}`)).toBe(`${mode}\nfile`);
  },
);
