// Tests what a deployment prints and when it ends if a container keeps crashing, and the wording of progress lines.

import { expect, test } from "vitest";
import { findFailure } from "#cli/operations/wait/wait-errors.ts";
import { waitUnlessDetached } from "#cli/operations/wait/wait.ts";
import type { CallRoute } from "#client/types.ts";
import type { ProgressView } from "#contract/cluster/system.ts";
import type { TaskView } from "#contract/services/tasks.ts";
import { deploy, serve, until } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";
import { progressView, taskView } from "../../views.ts";

function serviceWith(name: string, task: Partial<TaskView>): ProgressView {
  const { healthy: _healthy, ...unchecked } = taskView(`${name}.1`);
  const message = task.reason === undefined ? "0 of 1 tasks are healthy" : `${name}.1: ${task.reason}`;
  return progressView(name, { desired: 1, healthy: 0, updated: 0, message, tasks: [{ ...unchecked, ...task }] });
}

/** Returns the progress of a task that starts and crashes once for each reason. */
function crashes(reasons: readonly string[], task: Partial<TaskView> = {}): ProgressView[] {
  return reasons.flatMap((reason, index) => [
    serviceWith("web", { ...task, attempt: index + 1, state: "running" }),
    serviceWith("web", { ...task, attempt: index + 1, state: "failed", reason, lastOutput: "no config\nbye\n" }),
  ]);
}

const EQUAL = Array.from({ length: 5 }, () => "exit code 1");
const CONVERGED = progressView("web", { state: "converged", done: true, tasks: [taskView("web.1")] });

/** Waits for `web`, which becomes healthy after these steps. Returns the error, if any, and the output. */
async function waitThrough(steps: readonly (readonly ProgressView[])[], flags: { readonly timeout?: number } = {}) {
  const { client } = await serve();
  const mode = { kind: "replicated", replicas: 1 } as const;
  const call = (async () => [{ id: "web", version: 1, mode }]) as CallRoute;
  const watchProgress = async function* () {
    yield* [...steps, [CONVERGED]];
  };
  const cli = new Harness({ client: Object.assign(call, client, { watchProgress }) });
  const services = [{ id: "web", name: "web", expected: { version: 1, mode } }];
  const error = await waitUnlessDetached(cli.context(), services, {
    detach: false,
    waitMonitor: false,
    ...flags,
  }).then(
    () => undefined,
    (cause: unknown) => cause,
  );
  return { error, stderr: cli.stderr };
}

test("the CLI does not print the last output of a crashing task of another version", async () => {
  const { stderr } = await waitThrough(crashes(EQUAL, { isOutdated: true, specVersion: 3 }).map((web) => [web]));
  expect(stderr).toContain("web.1 (version 3) on n1: exit code 1");
  expect(stderr).not.toContain("no config");
});

test("the CLI prints a crashing task's failure and last output once, and stops waiting after the third identical failure", async () => {
  const { error, stderr } = await waitThrough(crashes(EQUAL).map((web) => [web]));
  expect(error).toMatchObject({
    code: "rollout_failed",
    message: "web: web.1 failed 3 times in a row; davit keeps restarting it",
    hint: expect.not.stringContaining("rollback"),
  });
  expect(error).toMatchObject({ details: [{ message: "exit code 1" }] });
  expect(stderr.split("\n")).toEqual([
    "  … web  0 of 1 healthy  web.1 on n1: exit code 1",
    "  ✗ web  failed                     0.0 s",
    "last output of web.1:",
    "  no config",
    "  bye",
    "",
  ]);
});

test("with an explicit --timeout, the CLI keeps waiting through any number of task failures", async () => {
  const steps = crashes(EQUAL).map((web) => [web]);
  expect((await waitThrough(steps, { timeout: 300_000 })).error).toBeUndefined();
});

test.each([
  ["differ", crashes(["exit code 1", "exit code 1", "exit code 2", "exit code 1"])],
  ["belong to the version that is being replaced", crashes(EQUAL, { specVersion: 7 })],
])("the CLI keeps waiting for a service despite repeated task failures (case: the failures %s)", async (_, steps) => {
  expect((await waitThrough(steps.map((web) => [web]))).error).toBeUndefined();
});

test("the CLI does not give up on a service's crashing tasks while another service is still starting normally", async () => {
  const errorBeside = async (other: ProgressView) =>
    (await waitThrough(crashes(EQUAL).map((web) => [web, other]))).error;
  expect(await errorBeside(serviceWith("db", { state: "running" }))).toBeUndefined();
  expect(await errorBeside(serviceWith("db", { state: "running", attempt: 2 }))).toBeDefined();
  const dependent = serviceWith("proxy", { state: "pending", node: undefined as never, reason: "waits for web" });
  expect(await errorBeside(dependent)).toBeDefined();
});

test("after a rollback, the CLI's last line of output mentions the rollback only once", async () => {
  const { backend, client } = await serve();
  backend.model.node("n1");
  for (const image of ["web:v1", "web:v2"]) {
    await deploy(client, stackOf("shop", [serviceOf("shop", "web", { image })]));
    backend.run(30_000);
  }
  const cli = new Harness({ client });
  const done = cli.run("service", "rollback", "shop_web");
  await until(() => cli.hasProgress);
  backend.run(30_000);
  expect(await done).toBe(0);
  expect(cli.stderr).toMatch(
    /^ {2}✓ shop_web {2}2 of 2 healthy on n1 +0.0 s {2}rolled back to version 1 by request\n$/,
  );
});

test("a failure that heals takes one line, without the task's output", async () => {
  const { stderr } = await waitThrough(crashes(["exit code 1", "exit code 1"]).map((web) => [web]));
  expect(stderr).toMatch(/^ {2}… web .*exit code 1\n {2}✓ web .*\n$/);
});

test("an error names the first service that has failed, and then the other one", async () => {
  const failed = (name: string) =>
    progressView(name, { state: "paused", done: true, ok: false, message: "exit code 1" });
  expect(findFailure([failed("migrate"), failed("web")], undefined)?.message).toBe(
    "migrate: exit code 1 (also not done: web)",
  );
});
