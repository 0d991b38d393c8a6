// Tests how the first and later deployments handle folders next to a Compose file. Uses real files and a test API
// server.

import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { DeployView } from "../../src/contract/stacks.ts";
import { serve } from "../api/serving.ts";
import { Harness } from "./harness.ts";

type Project = {
  readonly folder: string;
  /** Deploys the project and returns the steps that change something. */
  readonly deploy: () => Promise<readonly string[]>;
  readonly cli: Harness;
};

async function projectWith(volumes: string): Promise<Project> {
  const { client } = await serve();
  const folder = mkdtempSync(join(tmpdir(), "davit-folders-"));
  writeFileSync(join(folder, "compose.yaml"), `services: {web: {image: web:v1, volumes: ${volumes}}}`);
  const cli = new Harness({ client, cwd: folder });
  async function deploy(): Promise<readonly string[]> {
    cli.stdout = "";
    expect(await cli.run("deploy", "--name", "shop", "--detach", "--json"), cli.stderr).toBe(0);
    const { steps } = JSON.parse(cli.stdout) as DeployView;
    return steps
      .filter(({ kind }) => kind !== "unchanged")
      .map(({ kind, subject, description }) => `${kind} ${subject.name}: ${description}`);
  }
  return { folder, deploy, cli };
}

function fill(folder: string, files: number): void {
  mkdirSync(folder, { recursive: true });
  for (let at = 0; at < files; at++) writeFileSync(join(folder, `${at}`), `${at}`);
}

test("a local folder mounted as writable becomes a volume at the first deployment, and later local changes have no effect, however large", async () => {
  const { folder, deploy, cli } = await projectWith("['./data:/data']");
  expect(await deploy()).toContain("create shop_data: driver local");
  for (const files of [3, 300]) {
    fill(join(folder, "data"), files);
    expect(await deploy(), `${files} files`).toEqual([]);
  }
  expect(await cli.run("deploy", "--name", "other", "--dry-run")).toBe(2);
  expect(cli.stderr).toContain("'./data' has more than 200 files, too many to copy to the nodes");
});

test("changing a local folder mounted with :ro updates the service, and switching a writable mount to :ro reads the local folder again", async () => {
  const { folder, deploy, cli } = await projectWith("['./site:/site:ro']");
  fill(join(folder, "site"), 1);
  await deploy();
  expect(await deploy()).toEqual([]);
  fill(join(folder, "site"), 2);
  expect(await deploy()).toEqual(["update shop_web: folder ./site changed"]);

  writeFileSync(join(folder, "compose.yaml"), "services: {web: {image: web:v1, volumes: ['./site:/site']}}");
  expect(await deploy()).toEqual(["create shop_site: driver local", "update shop_web: mounts ~/site"]);
  writeFileSync(join(folder, "compose.yaml"), "services: {web: {image: web:v1, volumes: ['./site:/site:ro']}}");
  expect(await deploy()).toEqual(["update shop_web: mounts ~/site"]);
  expect(cli.stderr).toContain("volume shop_site is no longer in the stack; its data stays");
});
