// Tests how a nested folder is mounted by a Docker that cannot mount a part of a volume.

import { mkdtempSync, readdirSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import { prepareSubpaths } from "#workers/agent/engine/subpaths.ts";

test("a nested folder is created and mounted by its host path, but never through a link or for a confined stack", async () => {
  const root = mkdtempSync(join(tmpdir(), "davit-subpaths-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const prepare = (subpath: string, isConfined?: true) => {
    const mounts = [{ kind: "volume", volume: "data", target: "/data", readOnly: false, subpath }];
    const task = { container: { mounts }, volumes: [{ name: "data", isLocalPath: true }], isConfined };
    return prepareSubpaths(task as unknown as TaskAssignment, { supportsSubpaths: false, pathOf: async () => root });
  };
  expect((await prepare("a/b"))[0]).toMatchObject({ kind: "bind", source: `${root}/a/b` });
  expect(await prepare("a/b", true)).toMatchObject([{ kind: "volume" }]);
  symlinkSync("a", join(root, "link"));
  for (const path of ["link", "link/c", "a/../a"]) await expect(prepare(path)).rejects.toThrow("cannot mount");
  expect(readdirSync(join(root, "a"))).toEqual(["b"]);
});
