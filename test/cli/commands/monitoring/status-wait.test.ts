// Tests what `davit status` says about services that are starting, and when `--wait` ends.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { problemEvents } from "#core/problems/problem-events.ts";
import { deploy, type Serving } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB } from "#test/fakes/world-model.ts";
import { paste, problemsOf } from "#test/remedies/owner.ts";
import { reportTasks, serveServices } from "#test/remedies/shop.ts";
import { Harness } from "../../harness.ts";

const WEB = serviceOf("shop", "web");

/** Runs the command while nothing changes in the cluster. */
async function waitBriefly({ client }: Serving): Promise<{ readonly exitCode: number; readonly screen: string }> {
  const cli = new Harness({ client });
  return { exitCode: await cli.run("status", "--wait", "--timeout", "1s"), screen: cli.screen };
}

test("a service without a healthy task is a problem at once, makes no event, and the wait for it fails", async () => {
  const serving = await serveServices(WEB);
  reportTasks(serving, { reason: "waits until it listens on port 80" });
  const { exitCode, screen } = await waitBriefly(serving);
  expect(screen).toContain("warning: service shop_web has no healthy task yet");
  expect(screen).toContain("reason: shop_web.1: waits until it listens on port 80");
  expect([exitCode, screen]).toEqual([5, expect.stringContaining("shop_web (0 of 2 healthy)")]);
  const starts = (await problemsOf(serving)).filter(({ kind }) => kind === "service_starting");
  expect(problemEvents(new Map(), starts)).toEqual([]);
});

test("the wait ends when the tasks have become healthy, although a warning stays", async () => {
  const serving = await serveServices(WEB);
  serving.backend.model.lose(asId("n2"));
  serving.backend.run(30_000);
  reportTasks(serving, {});
  const screen = await paste(serving, "davit status --wait");
  expect(screen).toContain("waiting for shop_web (0 of 2 healthy)");
  expect(screen).toContain("node n2 is lost");
});

test("the wait goes on while one of two replicas is not healthy", async () => {
  const serving = await serveServices(WEB);
  const { taskStatus } = serving.backend.model.state;
  const [{ healthy: _healthy, ...status } = expect.fail("no task")] = taskStatus.values();
  taskStatus.set(status.id, status);
  expect(await waitBriefly(serving)).toEqual({ exitCode: 5, screen: expect.stringContaining("(1 of 2 healthy)") });
});

test("the wait does not believe the last status of tasks whose node is silent", async () => {
  const serving = await serveServices(WEB);
  serving.backend.model.presence.set(asId("n1"), "silent");
  expect(await waitBriefly(serving)).toEqual({ exitCode: 5, screen: expect.stringContaining("n1 is going down") });
});

test("the wait goes on for a global service that no node can run, although it wants no task", async () => {
  const serving = await serveServices(serviceOf("shop", "all", { mode: { kind: "global" } }));
  for (const node of ["n1", "n2"]) serving.backend.model.lose(asId(node));
  serving.backend.run(30_000);
  expect(await waitBriefly(serving)).toEqual({ exitCode: 5, screen: expect.stringContaining("shop_all (0 of 0") });
});

test("stopped services, services without replicas and jobs are neither starting nor awaited", async () => {
  const serving = await serveServices(WEB, serviceOf("shop", "none", { replicas: 0 }));
  await paste(serving, "davit stop shop_web");
  const job = { ...serviceOf("work", "job", { mode: { kind: "global-job" } }), job: JOB };
  await deploy(serving.client, stackOf("work", [job]));
  expect(await waitBriefly(serving)).toEqual({ exitCode: 0, screen: expect.stringContaining("no problems") });
});

test("a timeout without --wait is refused", async () => {
  const cli = new Harness({ client: (await serveServices()).client });
  expect([await cli.run("status", "--timeout", "1m"), cli.stderr]).toEqual([
    2,
    expect.stringContaining("needs --wait"),
  ]);
});
