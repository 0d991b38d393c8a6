// Tests the two promises to users. The data of each release loads completely, and redeploying its Compose file changes
// nothing. The commands, API and metrics of the last release still exist, unless the changelog has an upgrade step for
// them. record.ts creates the folder of a release.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { loadCompose } from "#cli/operations/load/compose-files.ts";
import type { DeployView } from "#contract/services/stacks.ts";
import { BUNDLE_FOLDER } from "#core/model/functions/function.ts";
import { isListKind } from "#core/model/lists.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { decodeFolder } from "#core/model/volumes/folder-contents.ts";
import { Harness } from "#test/cli/harness.ts";
import { type Document, lostFields } from "./lost-fields.ts";
import { openRecorded, type RecordingInfo, recordedJson } from "./opened.ts";
import { SECRETS } from "./recorded-files.ts";

const RELEASES = readdirSync(import.meta.dirname, { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .map((entry) => entry.name);

/**
 * The first release that has each record kind added after 0.1.0. Add every new kind here, with the upcoming release.
 * A list may be empty, and test/store/lists.test.ts has an entry for each.
 */
const FIRST_RELEASE: Readonly<Record<string, string>> = {
  removedNode: "0.2.0",
  volumeDeletion: "0.2.0",
  secret: "0.2.0",
  secretValue: "0.2.0",
  volumeTransfer: "0.2.0",
  volumeBackup: "0.2.0",
  volumeReplica: "0.2.0",
  image: "0.2.0",
  deployment: "0.6.0",
};

const CHANGELOG = readFileSync(join(import.meta.dirname, "..", "..", "CHANGELOG.md"), "utf8");
const LAST_RELEASE = RELEASES.toSorted(Bun.semver.order).at(-1) ?? "";
const UPGRADE_STEPS = CHANGELOG.slice(0, CHANGELOG.indexOf(`\n## ${LAST_RELEASE}\n`));

/** Leaves out the losses whose last name, such as a flag or a field, the next release's changelog has as code. */
function withoutUpgradeStep(losses: readonly string[]): readonly string[] {
  return losses.filter((loss) => !UPGRADE_STEPS.includes(`\`${loss.match(/[\w-]+/g)?.at(-1)}\``));
}

function hasKind(release: string, kind: string): boolean {
  return !isListKind(kind) && Bun.semver.order(release, FIRST_RELEASE[kind] ?? "0.1.0") >= 0;
}

/** Fields that are not compared: messages for humans, and values that depend on the time of the request. */
const VARIES = /(^|\.)(message|reason|waiting|revision|epoch|hint|wayOut|lastUsedAt|uptimeSeconds|connectionFailure)$/;

/** Returns the places where `after` lacks or changes a value of `before`. Additional fields are allowed. */
function differences(before: unknown, after: unknown, at: string): readonly string[] {
  if (VARIES.test(at)) return [];
  if (typeof before !== "object" || before === null)
    return Object.is(before, after) ? [] : [`${at}: ${JSON.stringify(before)} → ${JSON.stringify(after)}`];
  if (typeof after !== "object" || after === null) return [`${at}: it is gone`];
  return Object.entries(before).flatMap(([key, value]) =>
    differences(value, (after as Readonly<Record<string, unknown>>)[key], `${at}.${key}`),
  );
}

/** The decompressed files of a function's bundle. `dataOf` returns a config's contents in Base64. */
function codeOf(spec: ServiceSpec | undefined, dataOf: (id: string) => string | undefined): unknown {
  const mount = spec?.template.container.mounts.find(({ target }) => target === BUNDLE_FOLDER);
  if (mount?.kind !== "folder") return expect.fail(`${spec?.name} is no function`);
  return decodeFolder(Buffer.concat(mount.parts.map((id) => Buffer.from(dataOf(id) ?? "", "base64"))))
    .filter((entry) => entry.kind === "file")
    .map(({ path, data }) => [path, Bun.zstdDecompressSync(Buffer.from(data, "base64")).toString()]);
}

test("every release in the changelog has recorded data for the compatibility tests", () => {
  const named = CHANGELOG.match(/(?<=^## )[\d.]+$/gm) ?? [];
  expect(named[0]).toBe(LAST_RELEASE);
  expect(RELEASES).toEqual(expect.arrayContaining(named));
});

describe.each(RELEASES)("release %s", (release) => {
  test("data from an earlier release loads completely, and every API response still contains the values that this release returned", async () => {
    const { socketPath, state } = await openRecorded(release);
    const empty = Object.entries(state).filter(([kind, records]) => records.size === 0 && hasKind(release, kind));
    expect(empty.map(([kind]) => kind)).toEqual([]);
    const answers = Object.entries(recordedJson(release, "answers.json") as Readonly<Record<string, unknown>>);
    const found: string[] = [];
    for (const [path, before] of answers) {
      const answer = await fetch(`http://davit${path}`, { unix: socketPath });
      found.push(...differences(before, await answer.json(), `GET ${path}`));
    }
    expect(found).toEqual([]);
  });

  test("redeploying a Compose file that an earlier release deployed changes nothing but the compression of functions", async () => {
    const { client, state } = await openRecorded(release);
    const { registry } = recordedJson(release, "recorded.json") as RecordingInfo;
    const cwd = join(import.meta.dirname, release, "project");
    const cli = new Harness({ client, cwd, env: { REGISTRY: registry } });
    expect(await cli.run("deploy", "--env-file", "shop.env", "--dry-run", "--json"), cli.stderr).toBe(0);
    const { steps } = JSON.parse(cli.stdout) as DeployView;
    expect(steps.length).toBeGreaterThan(7);
    const { stack = expect.fail("the project does not load") } = await loadCompose(cli.context(), {
      envFile: ["shop.env"],
    });
    const storedSpecs = [...state.serviceVersion.values()].map(({ spec }) => spec);
    // Another Bun compresses the same code of a function to other bytes. That must be the only difference, apart
    // from a variable that only the previous release's command line reads.
    for (const { description, subject } of steps.filter((step) => step.kind !== "unchanged")) {
      expect(description).toMatch(/^(environment [+~]DAVIT_FUNCTION_OMITS_IGNORED, )?code of \S+ changed$/);
      const [stored, loaded] = [storedSpecs, stack.services].map((all) =>
        all.findLast(({ name }) => name === subject.name),
      );
      expect(codeOf(loaded, (id) => stack.configs?.find((config) => config.id === id)?.data)).toEqual(
        codeOf(stored, (id) => state.configFile.get(id)?.data),
      );
    }
  });
});

describe.each([LAST_RELEASE])("programs for release %s", (release) => {
  test("all CLI commands and flags of the last release still exist", async () => {
    const commands = recordedJson(release, "commands.json") as Readonly<Record<string, readonly string[]>>;
    expect(Object.keys(commands).length).toBeGreaterThan(50);
    const lost: string[] = [];
    for (const [command, flags] of Object.entries(commands)) {
      // The help of `davit up` is produced differently, and the tests of the binary cover it.
      if (command === "up") continue;
      const cli = new Harness();
      if ((await cli.run(...command.split(" ").filter(Boolean), "--help")) !== 0) lost.push(command);
      lost.push(...flags.filter((flag) => !cli.stdout.includes(flag)).map((flag) => `${command} ${flag}`));
    }
    expect(withoutUpgradeStep(lost)).toEqual([]);
  });

  test("all API operations and fields of the last release still exist", async () => {
    const { socketPath } = await openRecorded(release);
    const answer = await fetch("http://davit/v1/openapi.json", { unix: socketPath });
    const document = (await answer.json()) as Document;
    expect(withoutUpgradeStep(lostFields(recordedJson(release, "openapi.json") as Document, document))).toEqual([]);
  });

  test("all metrics of the last release still exist with the same types", async () => {
    const { socketPath } = await openRecorded(release);
    const metrics = await (await fetch("http://davit/v1/metrics", { unix: socketPath })).text();
    const lost = (recordedJson(release, "metrics.json") as readonly string[]).filter(
      (metric) => !metrics.includes(`# TYPE ${metric}\n`),
    );
    expect(withoutUpgradeStep(lost)).toEqual([]);
  });
});

describe.each(RELEASES.filter((release) => hasKind(release, "secret")))("release %s", (release) => {
  test("secrets stored by an earlier release still decrypt to their values", async () => {
    const { state, decrypt } = await openRecorded(release);
    const values = [...state.secret.values()].map(({ name, value }) => {
      return [name, atob(decrypt(state.secretValue.get(value)?.sealed ?? ""))];
    });
    expect(Object.fromEntries(values)).toEqual({
      shop_db_password: SECRETS.db_password,
      smtp_password: SECRETS.smtp_password,
      volume_backup_password: expect.stringMatching(/^.{16,}$/),
    });
  });

  test("volumes created by an earlier release keep their replicas and backups, and an unfinished volume move is preserved", async () => {
    const { client } = await openRecorded(release);
    const volumes = Object.fromEntries((await client("GET /v1/volumes")).map((volume) => [volume.name, volume]));
    const copy = { node: expect.any(String), at: expect.any(String) };
    expect(volumes).toMatchObject({
      shop_data: { transfer: { to: expect.any(String) } },
      shop_db: { copy },
      shop_dumps: { copy, backup: { repository: "n2:/srv/backups", lastAt: expect.any(String) } },
      "shop_shard.2": { nodes: [expect.any(String)] },
    });
  });

  test("images pushed with an earlier release are still listed, with complete layers and with the services that use them", async () => {
    const { client } = await openRecorded(release);
    expect(await client("GET /v1/images")).toMatchObject([
      { name: "app:1", isCurrent: true, services: ["shop_pushed"] },
      { name: "notes:1", isCurrent: true, isComplete: true },
    ]);
  });

  test("a function deployed with an earlier release is still listed with its address and its scheduled job", async () => {
    const cli = new Harness({ client: (await openRecorded(release)).client });
    expect(await cli.run("function", "ls"), cli.stderr).toBe(0);
    expect(cli.stdout).toMatch(/https:\/\/hello\.example\.com.* shop_hello +shop_hello-scheduled/);
  });
});

describe.each(RELEASES.filter((release) => Bun.semver.order(release, "0.3.0") >= 0))("release %s", (release) => {
  test("a cluster of an earlier release keeps its standby and its edge node", async () => {
    const { client, pairRecord } = await openRecorded(release);
    const nodes = Object.fromEntries((await client("GET /v1/nodes")).map((node) => [node.name, node]));
    expect(pairRecord).toMatchObject({ primary: nodes["n1"]?.id, standby: nodes["n2"]?.id });
    expect(nodes["e1"]?.edge).toBeDefined();
  });

  test.each([
    ["confined token", ["token", "ls"], /blog-ci .*confined/],
    ["grant", ["grant", "ls"], /blog .*blog\.example\.com/],
    ["old data", ["volume", "inspect", "blog_posts", "--json"], /"oldOn"/],
    ["program", ["service", "ls"], /shop_worker .*program/],
  ])("the %s of an earlier release is still listed", async (_, argv, line) => {
    const cli = new Harness({ client: (await openRecorded(release)).client });
    expect(await cli.run(...argv), cli.stderr).toBe(0);
    expect(cli.stdout).toMatch(line);
  });
});
