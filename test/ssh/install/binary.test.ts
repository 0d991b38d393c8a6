// Tests the real script that uploads davit to a host. Wherever the script is killed, a working binary remains and the
// next attempt finishes.

import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { expect, test } from "vitest";
import type { HostCommands } from "#ports/host-shell.ts";
import { ensureBinary } from "#ssh/install/agent.ts";
import { PIECE_BYTES, uploadInPieces } from "#ssh/install/binary-pieces.ts";
import { uploadBinary } from "#ssh/install/binary.ts";
import { KilledHost } from "#test/fakes/killed-host.ts";

const PROGRAMS = ["mkdir", "dirname", "rm", "nice", "gzip", "sha256sum", "cut", "chmod", "sync", "ln", "mv"];
const OLD = "#!/bin/sh\n# old\n";
const NEW = "#!/bin/sh\n# new\n";
const binary = { gz: gzipSync(NEW), sha256: createHash("sha256").update(NEW).digest("hex") };

/** Creates a host with the old binary, and helpers that read the binary's folder. */
function hostWithOld() {
  const host = new KilledHost(PROGRAMS);
  const folder = join(host.folder, "lib");
  const path = join(folder, "davit");
  mkdirSync(folder);
  writeFileSync(path, OLD, { mode: 0o755 });
  const read = (name: string): string | undefined =>
    existsSync(join(folder, name)) ? readFileSync(join(folder, name), "utf8") : undefined;
  return { host, path, read, names: () => readdirSync(folder).toSorted() };
}

test("when a binary upload is killed at any step, the installed binary stays intact and the next attempt finishes", async () => {
  const whole = hostWithOld();
  await uploadBinary(whole.host.shell, whole.path, binary);
  const count = whole.host.started;
  expect(count).toBeGreaterThan(8);
  for (let at = 1; at <= count; at++) {
    const { host, path, read, names } = hostWithOld();
    host.killAt = at;
    await expect(uploadBinary(host.shell, path, binary), `killed at ${at}`).rejects.toMatchObject({
      code: "bootstrap_failed",
    });
    expect([OLD, NEW], `killed at ${at}`).toContain(read("davit"));
    host.killAt = Infinity;
    // Like the real callers, skip the upload if the new binary is already installed.
    if (read("davit") !== NEW) await uploadBinary(host.shell, path, binary);
    expect([read("davit"), read("davit.previous"), names()]).toEqual([NEW, OLD, ["davit", "davit.previous"]]);
  }
});

test("uploading the agent binary reports progress and speed, and neither compression nor upload happens when the host already has the binary", async () => {
  const notes: string[] = [];
  let atMs = 0;
  let packs = 0;
  const source = { sha256: "new", path: "", compress: async () => (packs++, new Uint8Array(6_000_000)) };
  const telling = { reportProgress: (message: string) => void notes.push(message), nowMs: () => atMs };
  const shell: HostCommands = {
    target: "n1",
    exec: async (_argv, { onSent } = {}) => {
      for (const bytes of [1_000_000, 2_000_000, 5_000_000, 6_000_000]) {
        atMs += 700;
        onSent?.(bytes);
      }
      return { exitCode: 0, stdout: "", stderr: "" };
    },
  };
  expect(await ensureBinary(shell, "new", source, telling)).toMatchObject({ value: false, skipped: true });
  expect([packs, notes]).toEqual([0, []]);
  expect(await ensureBinary(shell, "old", source, telling)).toEqual({
    value: true,
    message: "uploaded the agent (6.0 MB, 2.1 MB/s)",
  });
  expect(notes).toEqual([
    "compress the agent's binary (only once for all hosts)",
    "upload the agent: 6.0 MB",
    "upload the agent: 2.0 of 6.0 MB, 1.4 MB/s",
    "upload the agent: 6.0 of 6.0 MB, 2.1 MB/s",
  ]);
});

test.each([
  ["with another content", { ...binary, sha256: "0".repeat(64) }, "the hash differs"],
  ["cut in the middle", { ...binary, gz: binary.gz.subarray(0, 20) }, "unexpected end of file"],
])(
  "uploading a damaged agent binary fails and changes nothing on the host (case: a binary %s)",
  async (_, broken, reason) => {
    const { host, path, names, read } = hostWithOld();
    await expect(uploadBinary(host.shell, path, broken)).rejects.toThrow(reason);
    expect([read("davit"), names()]).toEqual([OLD, ["davit"]]);
  },
);

test("when the uploaded agent binary crashes with an illegal instruction, the error's hint points to the host's processor", async () => {
  const text = "#!/bin/sh\nkill -ILL $$\n";
  const { host, path } = hostWithOld();
  const dying = { gz: gzipSync(text), sha256: createHash("sha256").update(text).digest("hex") };
  await expect(uploadBinary(host.shell, path, dying)).rejects.toMatchObject({
    hint: expect.stringContaining("SSE4.2"),
  });
});

test("an upload in pieces sends only the pieces that differ, and continues after a cut in the middle of one", async () => {
  const { host, path, read, names } = hostWithOld();
  const programOf = (letters: string): string =>
    `#!/bin/sh\nexit\n${letters.replaceAll(/./g, (letter) => letter.repeat(PIECE_BYTES))}`.slice(0, -100);
  const [old, next] = [programOf("aaaaaa"), programOf("aabbb")];
  const source = { path: join(host.folder, "next"), sha256: createHash("sha256").update(next).digest("hex") };
  writeFileSync(path, old);
  writeFileSync(source.path, next);
  let pieceCount = 0;
  const shell: HostCommands = {
    target: "pi1",
    exec: (argv, { stdin = "" } = {}) =>
      host.shell.exec(argv, { stdin: stdin.length > 0 && ++pieceCount === 2 ? stdin.slice(0, 100) : stdin }),
  };
  await expect(uploadInPieces(shell, path, source, () => undefined)).rejects.toThrow("cannot copy davit to pi1");
  expect(read("davit") === old).toBe(true);
  await uploadInPieces(shell, path, source, () => undefined);
  expect([read("davit") === next, pieceCount, names()]).toEqual([true, 4, ["davit", "davit.previous"]]);
});
