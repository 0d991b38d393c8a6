// What worked with a release works with the code of today: its data opens whole, its Compose file changes nothing, and its commands, API and
// metrics are all there. record.ts makes the folder of a release.

import { readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import type { DeployView } from "../../src/contract/stacks.ts";
import { Harness } from "../cli/harness.ts";
import { type Document, lostFields } from "./lost-fields.ts";
import { openRecorded, type Recorded, recordedJson } from "./opened.ts";

const RELEASES = readdirSync(import.meta.dirname, { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .map((entry) => entry.name);

/** Kinds of records that came after the first release. */
const LATER = new Set([
  "removedNode",
  "volumeDeletion",
  "secret",
  "secretValue",
  "volumeTransfer",
  "volumeBackup",
  "volumeCopy",
  "image",
]);

/** Sentences for people, and what depends on the moment of the question. */
const VARIES = /(^|\.)(message|reason|waiting|revision|epoch|wayOut|lastUsedAt|uptimeSeconds)$/;

/** Where `after` lacks something of `before` or says something else. More is welcome. */
function differences(before: unknown, after: unknown, at: string): readonly string[] {
  if (VARIES.test(at)) return [];
  if (typeof before !== "object" || before === null)
    return Object.is(before, after) ? [] : [`${at}: ${JSON.stringify(before)} → ${JSON.stringify(after)}`];
  if (typeof after !== "object" || after === null) return [`${at}: it is gone`];
  return Object.entries(before).flatMap(([key, value]) =>
    differences(value, (after as Readonly<Record<string, unknown>>)[key], `${at}.${key}`),
  );
}

test("there is a recorded release", () => {
  expect(RELEASES).toContain("0.1.0");
});

describe.each(RELEASES)("release %s", (release) => {
  test("has data that opens whole: each answer has all that it had", async () => {
    const { socketPath, state } = await openRecorded(release);
    const empty = Object.entries(state).filter(([kind, records]) => records.size === 0 && !LATER.has(kind));
    expect(empty.map(([kind]) => kind)).toEqual([]);
    const answers = Object.entries(recordedJson(release, "answers.json") as Readonly<Record<string, unknown>>);
    const found: string[] = [];
    for (const [path, before] of answers) {
      const answer = await fetch(`http://davit${path}`, { unix: socketPath });
      found.push(...differences(before, await answer.json(), `GET ${path}`));
    }
    expect(found).toEqual([]);
  });

  test("has a Compose file that changes nothing when it is deployed again", async () => {
    const { client } = await openRecorded(release);
    const { registry } = recordedJson(release, "recorded.json") as Recorded;
    const cwd = join(import.meta.dirname, release, "project");
    const cli = new Harness({ client, cwd, env: { REGISTRY: registry } });
    expect(await cli.run("deploy", "--env-file", "shop.env", "--dry-run", "--json"), cli.stderr).toBe(0);
    const { steps } = JSON.parse(cli.stdout) as DeployView;
    expect(steps.length).toBeGreaterThan(7);
    expect(steps.filter((step) => step.kind !== "unchanged")).toEqual([]);
  });

  test("has commands and flags that are all still there", async () => {
    const commands = recordedJson(release, "commands.json") as Readonly<Record<string, readonly string[]>>;
    expect(Object.keys(commands).length).toBeGreaterThan(50);
    const lost: string[] = [];
    for (const [command, flags] of Object.entries(commands)) {
      // the coordinator's own help is not of the same making: the binary's tests see it
      if (command === "up") continue;
      const cli = new Harness();
      if ((await cli.run(...command.split(" ").filter(Boolean), "--help")) !== 0) lost.push(command);
      lost.push(...flags.filter((flag) => !cli.stdout.includes(flag)).map((flag) => `${command} ${flag}`));
    }
    expect(lost).toEqual([]);
  });

  test("has an API whose operations and fields are all still there", async () => {
    const { socketPath } = await openRecorded(release);
    const answer = await fetch("http://davit/v1/openapi.json", { unix: socketPath });
    const document = (await answer.json()) as Document;
    expect(lostFields(recordedJson(release, "openapi.json") as Document, document)).toEqual([]);
  });

  test("has metrics that are all still there, with their types", async () => {
    const { socketPath } = await openRecorded(release);
    const metrics = await (await fetch("http://davit/v1/metrics", { unix: socketPath })).text();
    const lost = (recordedJson(release, "metrics.json") as readonly string[]).filter(
      (metric) => !metrics.includes(`# TYPE ${metric}\n`),
    );
    expect(lost).toEqual([]);
  });
});
