// Tests the davit rollout commands: their output, how long they wait, and their exit codes.

import { describe, expect, test } from "vitest";
import { renderHistory } from "#cli/commands/services/rollout.ts";
import type { UpdateStrategy } from "#core/model/services/update-policy.ts";
import { deploy, serve, type Serving, until } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";

const CANARY: UpdateStrategy = { kind: "canary", canaries: { tasks: 1 }, weight: 10 };
const GREEN: UpdateStrategy = { kind: "blue-green", holdMs: 0, keepMs: 600_000 };

async function deployWeb(strategy: UpdateStrategy): Promise<Serving & { readonly cli: Harness }> {
  const serving = await serve();
  const { model } = serving.backend;
  for (const name of ["n1", "n2"]) model.node(name);
  const spec = serviceOf("shop", "web");
  await deploy(serving.client, stackOf("shop", [{ ...spec, update: { ...spec.update, strategy } }]));
  serving.backend.run(20_000);
  return { ...serving, cli: new Harness({ client: serving.client, nowMs: model.nowMs }) };
}

describe("canary and blue-green rollouts", () => {
  test("when a canary awaits promotion, `service update` suggests the next commands and exits; `rollout promote` then waits for the service to converge", async () => {
    const { backend, cli } = await deployWeb(CANARY);
    const done = cli.run("service", "update", "shop_web", "--image", "web:v2");
    await until(() => cli.hasProgress);
    backend.run(5_000);
    expect(await done).toBe(0);
    expect(cli.stderr).toContain(
      "shop_web: the new task is healthy; it waits to be promoted. To continue, run davit rollout promote shop_web; to return to the old version, davit rollout abort shop_web\n",
    );
    expect(await cli.run("rollout", "ls")).toBe(0);
    expect(cli.stdout).toMatch(
      /shop_web {2}v1 → v2 {2}canary +trial +1\/1 +\d+ m?s ago +the new task is healthy; it waits .*: davit rollout promote shop_web/,
    );
    const promoted = cli.run("rollout", "promote", "shop_web");
    await until(() => cli.stdout.includes("promoted version 2 of shop_web"));
    await until(() => cli.hasProgress);
    backend.run(20_000);
    expect(await promoted).toBe(0);
    expect(cli.stderr).toContain("✓ shop_web  2 of 2 healthy");
  });

  test("after a blue-green switch the CLI explains how to roll back, and `rollout abort` creates no new tasks", async () => {
    const { backend, cli } = await deployWeb(GREEN);
    const done = cli.run("service", "update", "shop_web", "--image", "web:v2");
    await until(() => cli.hasProgress);
    backend.run(15_000);
    expect(await done).toBe(0);
    expect(cli.stderr).toContain(
      "the old tasks are kept for 10 min. To return to the old tasks, run davit rollout abort shop_web",
    );
    const told = backend.model.told.length;
    const aborted = cli.run("rollout", "abort", "shop_web");
    await until(() => cli.stdout.includes("shop_web returns to version 1"));
    backend.run(10_000);
    expect(await aborted).toBe(0);
    expect(backend.model.told.slice(told).filter((line) => line.startsWith("create"))).toEqual([]);
  });
});

describe("paused rollouts", () => {
  test("a paused rollout cannot be promoted until it is resumed", async () => {
    const { backend, cli } = await deployWeb(CANARY);
    await cli.run("service", "update", "shop_web", "--image", "web:v2", "--detach");
    backend.run(5_000);
    expect(await cli.run("rollout", "resume", "shop_web")).toBe(4);
    expect(cli.stderr).toMatch(/not paused, but on trial\n.*davit rollout promote shop_web/);
    expect(await cli.run("rollout", "pause", "shop_web")).toBe(0);
    expect(cli.stdout).toContain("paused the rollout of shop_web; davit rollout resume shop_web continues it");
    backend.run(5_000);
    expect(await cli.run("rollout", "promote", "shop_web")).toBe(4);
    expect(cli.stderr).toContain("it is paused: paused by a user while it was on trial");
    expect(await cli.run("rollout", "resume", "shop_web", "--detach")).toBe(0);
    backend.run(5_000);
    expect(await cli.run("rollout", "promote", "shop_web", "--detach")).toBe(0);
    backend.run(20_000);
    expect(await cli.run("rollout", "resume", "shop_web")).toBe(4);
    expect(cli.stderr).toContain("it is not paused, but completed");
  });
});

describe("rollout lists", () => {
  test("rollout ls prints a message when there are no rollouts", async () => {
    const { cli } = await deployWeb(CANARY);
    expect(await cli.run("rollout", "ls")).toBe(0);
    expect(cli.stdout).toBe("there are no rollouts: no service has changed since it was first deployed\n");
  });

  test("on a terminal, rollout history names a running change once", async () => {
    const { backend, cli } = await deployWeb(GREEN);
    await cli.run("service", "update", "shop_web", "--image", "web:v2", "--detach");
    backend.run(100);
    cli.stdout = "";
    await cli.run("rollout", "history", "shop_web", "--json");
    const versions = JSON.parse(cli.stdout);
    const count = (width?: number) => renderHistory(versions, 0, width).split("web:v1 → web:v2").length - 1;
    expect([count(), count(80)]).toEqual([2, 1]);
  });

  test("rollout history shows each version with its author, changes and outcome, as a table or as JSON", async () => {
    const { backend, cli } = await deployWeb(CANARY);
    await cli.run("service", "update", "shop_web", "--image", "web:v2", "--detach");
    backend.run(5_000);
    await cli.run("rollout", "abort", "shop_web", "--detach");
    backend.run(10_000);
    cli.stdout = "";
    expect(await cli.run("rollout", "history", "shop_web")).toBe(0);
    const [, second, first] = cli.stdout.split("\n");
    expect(second).toMatch(
      /^ {2}2 .* local user +rolled back +image web:v1 → web:v2 +rolled back by request: version 2 → 1 \(rollout/,
    );
    expect(first).toMatch(/^\* 1 .* local user +stable +restored +image web:v1/);
    cli.stdout = "";
    await cli.run("rollout", "history", "shop_web", "--json");
    expect((JSON.parse(cli.stdout) as unknown[]).length).toBe(2);
  });
});
