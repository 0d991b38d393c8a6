// Exports realistic Compose files to Kubernetes manifests and compares them with golden files. `vitest -u` rewrites the
// golden files; review the diff as if you were about to apply it to a cluster.

import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { parse } from "yaml";
import type { ExportResult } from "#kubernetes/base/manifest.ts";
import { Harness } from "#test/cli/harness.ts";
import { ruleFaults } from "./rules.ts";
import { schemaFaults } from "./schemas.ts";

const FIXTURES = join(import.meta.dirname, "fixtures");
const names = readdirSync(FIXTURES);

/** Returns the fixture's extra command-line arguments, one per line of its `flags` file. */
function flagsOf(name: string): readonly string[] {
  const path = join(FIXTURES, name, "flags");
  return existsSync(path)
    ? readFileSync(path, "utf8")
        .split("\n")
        .filter((word) => word !== "")
    : [];
}

async function exported(name: string, ...more: string[]): Promise<Harness> {
  const cli = new Harness({ cwd: join(FIXTURES, name) });
  expect(await cli.run("export", "--kubernetes", ...flagsOf(name), ...more)).toBe(0);
  return cli;
}

describe("export of Compose files to Kubernetes manifests", () => {
  test.each(names)("the Kubernetes export of %s matches its golden file", async (name) => {
    const { stdout } = await exported(name);
    await expect(stdout).toMatchFileSnapshot(join(FIXTURES, name, "golden.yaml"));
  });

  test.each(names)(
    "the Kubernetes export of %s passes the schemas and the API server's validation rules",
    async (name) => {
      const { stdout } = await exported(name, "--json");
      const { manifests } = JSON.parse(stdout) as ExportResult;
      expect(manifests.length).toBeGreaterThan(0);
      expect([...manifests.flatMap(schemaFaults), ...ruleFaults(manifests)]).toEqual([]);
    },
  );

  test.each(names)(
    "the Kubernetes export of %s prints every note on stderr, as a comment above the manifests and in the JSON output",
    async (name) => {
      const { stdout, stderr } = await exported(name);
      const { notes } = JSON.parse((await exported(name, "--json")).stdout) as ExportResult;
      for (const { at, message } of notes) {
        expect(stdout).toContain(`# - ${at}: ${message}`);
        expect(stderr).toContain(`not converted: ${at}: ${message}`);
      }
      expect(stdout.split("\n").filter((line) => line.startsWith("# - "))).toHaveLength(notes.length);
    },
  );

  test.each(names)(
    "the exported YAML of %s parses to the same data as the JSON output, under YAML 1.1 and 1.2",
    async (name) => {
      const { manifests } = JSON.parse((await exported(name, "--json")).stdout) as ExportResult;
      const documents = (await exported(name)).stdout.split(/^---$/m).slice(1);
      for (const version of ["1.1", "1.2"] as const)
        expect(documents.map((text) => parse(text, { version }) as unknown)).toEqual(manifests);
    },
  );
});
