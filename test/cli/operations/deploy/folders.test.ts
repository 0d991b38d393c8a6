// Tests how the first and later deployments handle folders next to a Compose file. Uses real files and a test API
// server.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import type { DavitClient } from "#client/types.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

type Project = {
  readonly folder: string;
  /** Deploys the project and returns the steps that change something. */
  readonly deploy: () => Promise<readonly string[]>;
  readonly cli: Harness;
  readonly client: DavitClient;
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
  return { folder, deploy, cli, client };
}

function fill(folder: string, files: number): void {
  mkdirSync(folder, { recursive: true });
  for (let at = 0; at < files; at++) writeFileSync(join(folder, `${at}`), `${at}`);
}

test("a volume that has no data yet starts with the folder's latest files, and a checkout without them changes nothing", async () => {
  const { folder, deploy } = await projectWith("['./data:/data']");
  expect(await deploy()).toContain("create shop_data: driver local");
  for (const files of [3, 300]) {
    fill(join(folder, "data"), files);
    expect(await deploy(), `${files} files`).toEqual([
      "update shop_data: gets the edited files of './data'",
      "update shop_web: /data changed",
    ]);
    expect(await deploy()).toEqual([]);
  }
  rmSync(join(folder, "data"), { recursive: true });
  expect(await deploy()).toEqual([]);
});

test("a stack with the copies and separate volumes of davit 0.3.0 stays as it is, until --force-recreate", async () => {
  const { folder, deploy, cli, client } = await projectWith("['./0:/0', './a:/a', './a/b:/b', './a/c:/c:ro']");
  for (const path of [".", "a/b", "a/c"]) fill(join(folder, path), 1);
  // Without a cluster to ask, the loader makes the same of these mounts as that release.
  await cli.run("stack", "config", "--name", "shop", "--json");
  await client("PUT /v1/stacks/{name}", { name: "shop", body: (JSON.parse(cli.stdout) as { stack: StackSpec }).stack });
  expect(await deploy()).toEqual([]);
  await cli.run("deploy", "--name", "shop", "--detach", "--force-recreate");
  expect(cli.stdout).toContain("+ volume shop_0: a copy of './0'");
  expect(await deploy()).toEqual([]);
});

test("a volume cannot start with a large folder that was not sent for its stack", async () => {
  const { folder, deploy, cli, client } = await projectWith("['./data:/data']");
  fill(join(folder, "data"), 300);
  await deploy();
  cli.stdout = "";
  await cli.run("stack", "config", "--name", "other", "--json");
  const { stack: body } = JSON.parse(cli.stdout) as { stack: StackSpec };
  await expect(client("PUT /v1/stacks/{name}", { name: "other", body })).rejects.toThrow("was not sent for this stack");
});

test("changing a local folder mounted with :ro updates the service, and switching a writable mount to :ro reads the local folder again", async () => {
  const { folder, deploy, cli } = await projectWith("['./site:/site:ro']");
  fill(join(folder, "site"), 1);
  await deploy();
  expect(await deploy()).toEqual([]);
  fill(join(folder, "site"), 2);
  expect(await deploy()).toEqual(["update shop_web: folder ./site changed"]);

  writeFileSync(join(folder, "compose.yaml"), "services: {web: {image: web:v1, volumes: ['./site:/site']}}");
  expect(await deploy()).toEqual([
    expect.stringContaining("create shop_site: a copy of './site'"),
    "update shop_web: mounts ~/site",
  ]);
  writeFileSync(join(folder, "compose.yaml"), "services: {web: {image: web:v1, volumes: ['./site:/site:ro']}}");
  expect(await deploy()).toEqual(["update shop_web: mounts ~/site"]);
  expect(cli.stderr).toContain("volume shop_site is no longer in the stack; its data stays");
});

test.each([
  [`user: '${process.getuid?.()}:0'`, true],
  ["cap_add: [CHOWN]", true],
  ["user: '54321'", false],
  ["cap_drop: [ALL]", false],
])(
  "with %s, an empty folder is copied to a new volume: %s. It is no edit of an existing one",
  async (key, isCopied) => {
    const { folder, deploy } = await projectWith(`['./made:/made', './later:/later'], ${key}`);
    fill(join(folder, "made"), 0);
    expect((await deploy()).join().includes("create shop_made: a copy of './made'")).toBe(isCopied);
    fill(join(folder, "later"), 0);
    expect(await deploy()).toEqual([]);
  },
);
