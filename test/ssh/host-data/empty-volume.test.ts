// Tests the script that deletes a volume's files, in a folder like Docker's and with a program that answers for Docker.

import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";

const SCRIPT = join(import.meta.dirname, "../../../src/ssh/host-data/empty-volume.sh");
const ALL = ["_data", "_data/photo", "davit-history.json"];

test.each([
  ["an unused volume, with what an interrupted run has left", {}, 0, ["_data"]],
  ["a volume that a container has just got", { ps: "echo abc" }, 1, ALL],
  ["a volume that a container would write to", { ps: "touch _data/new; echo abc" }, 1, ALL],
  ["a volume whose containers are unknown", { ps: "exit 1" }, 1, ALL],
  ["a volume with options or another driver", { isLocal: false }, 0, ALL],
  ["a volume whose folder is a link", { isLink: true }, 0, ALL],
])(
  "only files that nobody can need are deleted: %s",
  (_what, { ps = "true", isLocal = true, isLink = false }: Record<string, string | boolean>, code, rest) => {
    const root = mkdtempSync(join(tmpdir(), "davit-empty-"));
    onTestFinished(() => rmSync(root, { recursive: true }));
    const [volume, data] = [join(root, "my-data"), join(root, "my-data/_data")];
    mkdirSync(join(volume, rest === ALL ? "" : "davit-deleted.old/_data"), { recursive: true });
    if (isLink) symlinkSync(mkdtempSync(join(root, "elsewhere-")), data);
    else mkdirSync(data);
    for (const file of ALL.slice(1)) writeFileSync(join(volume, file), "");
    const docker = `#!/bin/sh\nif [ "$1" = ps ]; then ${ps}; else echo ${isLocal ? data : ""}; fi\n`;
    writeFileSync(join(root, "docker"), docker, { mode: 0o755 });
    const { exitCode } = Bun.spawnSync(["sh", SCRIPT, "my-data"], { env: { PATH: `${root}:${process.env["PATH"]}` } });
    const left = [...readdirSync(volume), ...readdirSync(data).map((name) => `_data/${name}`)];
    expect([exitCode, left.toSorted()]).toEqual([code, rest]);
  },
);
