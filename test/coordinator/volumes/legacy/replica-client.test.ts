// Tests replicas on agents of 0.2.0 with the real tar, and with disk errors.

import { afterAll, beforeEach, expect, test } from "vitest";
import { createVolumeReplicaClient } from "#coordinator/volumes/volume-replica-client.ts";
import { LIST } from "#test/ssh/script-host.ts";
import { localHosts, LocalNode, VOLUME } from "../local-hosts.ts";

const [from, to] = [new LocalNode("n1"), new LocalNode("n2")];
const copies = createVolumeReplicaClient(localHosts(from, to));
const DATA = "volumes/data/_data";
const PLACING = { transferId: "t1", mayOverwrite: true };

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
