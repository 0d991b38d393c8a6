// Tests the logs commands from the command line to the nodes' archives: earlier attempts, removed services, filters,
// and nodes that are down.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import type { LogMessage } from "#contract/services/tasks.ts";
import { nodeAssignment } from "#core/assignments/assignments.ts";
import { asId } from "#core/base/ids.ts";
import type { AttemptLog } from "#core/protocol/log-calls.ts";
import { collect, serve, until } from "#test/api/serving.ts";
import { NodeLogs } from "#test/fakes/node-logs.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";

const COMPOSE = `
services:
  web: { image: web:v1, deploy: { placement: { constraints: [node.hostname == n1] } } }
  idle: { image: idle:v1, deploy: { replicas: 0 } }
`;
const START_MS = Date.parse("2026-01-01T00:00:00Z");
const timeOf = (minute: number): string => new Date(START_MS + minute * 60_000).toISOString();

/** The service web ran version 1 on n2, and is now in the third attempt of version 2 on n1. */
async function cluster() {
  const serving = await serve();
  const { backend, client } = serving;
  const nodes = { n1: new NodeLogs(), n2: new NodeLogs() };
  for (const [name, logs] of Object.entries(nodes)) {
    backend.model.node(name);
    backend.nodeLogs.set(name, logs);
  }
  const root = mkdtempSync(join(tmpdir(), "davit-logs-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  const cwd = join(root, "shop");
  mkdirSync(cwd);
  writeFileSync(join(cwd, "compose.yaml"), COMPOSE);
  const davit = async (line: string, options: HarnessOptions = {}) => {
    const cli = new Harness({ client, cwd, ...options });
    let code: number | undefined;
    void cli.run(...line.split(" ")).then((result) => (code = result));
    await until(() => (backend.run(100), code !== undefined), Infinity);
    return { code, stdout: cli.stdout, stderr: cli.stderr };
  };
  const texts = async (line: string) => (await davit(`${line} --no-log-prefix`)).stdout.split("\n").slice(0, -1);
  await davit("deploy");
  const [{ id: taskId, serviceId } = { id: "", serviceId: "" }] = await client("GET /v1/tasks");
  /** Adds a container whose lines are a minute apart. */
  const add = (node: keyof typeof nodes, log: Partial<AttemptLog>, minute: number, ...lines: string[]) =>
    nodes[node].add(
      { service: "shop_web", serviceId, stack: "shop", taskId, slot: 1, version: 2, attempt: 1, ...log },
      lines.map((text, index) => [Date.parse(timeOf(minute + index)), text]),
    );
  const archive: (...args: Parameters<typeof add>) => Promise<void> = (...args) => nodes[args[0]].remove(add(...args));
  await archive("n2", { taskId: "earlier", version: 1 }, 0, "start v1", "stop v1");
  await archive("n1", { attempt: 1 }, 10, "start 1", "FATAL cause-1");
  add("n1", { attempt: 2 }, 20, "start 2", "FATAL cause-2");
  add("n1", { attempt: 3 }, 30, "start 3");
  return { ...serving, davit, texts, archive, taskId };
}

describe("earlier attempts and versions", () => {
  test("`logs --since` shows the matching lines from all nodes in order, labelled with task, version and attempt", async () => {
    const { davit } = await cluster();
    expect((await davit(`logs --since ${timeOf(0.5)} --until ${timeOf(21)}`)).stdout.split("\n")).toEqual([
      "shop_web.1@n2 (v1, attempt 1) | stop v1",
      "shop_web.1@n1 (v2, attempt 1) | start 1",
      "shop_web.1@n1 (v2, attempt 1) | FATAL cause-1",
      "shop_web.1@n1 (v2, attempt 2) | start 2",
      "",
    ]);
  });

  test("when a log filter matches no lines, the CLI names the filter on standard error", async () => {
    const { stdout, stderr } = await (await cluster()).davit("logs --grep x --since 2999-01-01");
    expect([stdout, stderr]).toEqual([
      "",
      "davit: no lines match 'x' since 2999-01-01T00:00:00.000Z, which is in the future\n",
    ]);
  });

  test("a search that takes long says that it still runs, and one that has ended does not", async () => {
    const { client } = await cluster();
    const answer = Promise.withResolvers<void>();
    const serviceLogs: typeof client.serviceLogs = async function* (...args) {
      await answer.promise;
      yield* client.serviceLogs(...args);
    };
    const slowClient = Object.assign(client.bind(undefined), client, { serviceLogs });
    const [slow, quick] = [new Harness({ client: slowClient }), new Harness({ client })];
    const search = slow.run("service", "logs", "shop_web", "--grep", "cause-1");
    await until(() => slow.canInterrupt);
    slow.elapse(10_000);
    answer.resolve();
    await search;
    expect([slow.stdout, slow.stderr]).toEqual([
      expect.stringContaining("FATAL cause-1"),
      expect.stringContaining("still searching"),
    ]);
    await quick.run("service", "logs", "shop_web", "--grep", "cause-1");
    quick.elapse(10_000);
    expect(quick.stderr).toBe("");
  });

  test("without flags, `davit logs` shows a task's current and previous attempt", async () => {
    const { texts } = await cluster();
    expect(await texts("logs")).toEqual(["start 2", "FATAL cause-2", "start 3"]);
  });

  test("--tail and the API parameter `last` count only the log lines that pass the filters", async () => {
    const { texts, client } = await cluster();
    expect(await texts("logs web --grep ^fatal -i")).toEqual(["FATAL cause-1", "FATAL cause-2"]);
    expect(await texts("logs web --grep FATAL|v1 --tail 1")).toEqual(["stop v1", "FATAL cause-2"]);
    const page = await Array.fromAsync(client.serviceLogs("shop_web", { until: timeOf(11), last: 2 }));
    expect(page).toMatchObject([{ text: "stop v1", taskId: "earlier", version: 1 }, { text: "start 1" }]);
  });

  test("the event for a crashed task suggests a command that shows the logs of the crashed attempt", async () => {
    const { davit, texts, backend, taskId } = await cluster();
    const subject = { kind: "task", id: taskId, name: "shop_web.1" };
    const event = { type: "task.failed", subject, message: "failed", data: { service: "shop_web", attempt: 1 } };
    await backend.mutate(() => ({ changes: [], preconditions: [], events: [event], audit: [], result: undefined }));
    const command = /its last lines: davit (.*)/.exec((await davit("events")).stdout)?.[1] ?? "";
    expect(await texts(command)).toEqual(["start 1", "FATAL cause-1"]);
  });

  test("the logs of a task that the coordinator has deleted can still be found by the task's ID", async () => {
    const { texts } = await cluster();
    expect(await texts("service logs earli")).toEqual(["start v1", "stop v1"]);
  });

  test("following logs continues after the past lines without repeating any, and applies the filters to new lines too", async () => {
    const { client, backend } = await cluster();
    const newLine = (text: string) => ({ stream: "stdout", at: "2999-01-01T00:00:00Z", text, attempt: 3 }) as const;
    backend.logsOf = () => ({
      lines: [{ ...newLine("FATAL cause-2"), at: timeOf(21) }, newLine("ok"), newLine("FATAL new")],
    });
    const stop = new AbortController();
    const { got } = collect<LogMessage>(client.serviceLogs("shop_web", { follow: true, grep: "FATAL" }, stop.signal));
    await until(() => got.length === 3, Infinity);
    stop.abort();
    expect(got).toMatchObject([
      { text: "FATAL cause-1" },
      { text: "FATAL cause-2" },
      { text: "FATAL new", attempt: 3 },
    ]);
  });

  test.each([
    ["logs --grep (", "'(' is not a regular expression"],
    ["logs -f --until 1m", "follow cannot be combined with until"],
    ["logs -f --attempt 1", "follow cannot be combined with attempt"],
    ["logs --since 1m --until 2m", "is not before until"],
    ["logs --since 12", "'12' is not a time"],
    ["job logs shop_gone", "if it was removed, it wrote nothing"],
    ["logs -i", "there is no pattern"],
    ["logs wbe --all", "stack shop has no service 'wbe'"],
    ["logs web.1", "davit service logs shop_web.1"],
    ["log-retention --max-size 200", "is not a size of 64KB or more"],
  ])("the invalid log command `davit %s` fails with a reason", async (line, reason) => {
    const { code, stderr } = await (await cluster()).davit(line);
    expect(stderr).toContain(reason);
    expect(code).not.toBe(0);
  });
});

describe("services without tasks", () => {
  test("`davit logs` shows the last task of a service that is scaled to zero, but no task of an earlier service with the same name", async () => {
    const { texts, archive, client } = await cluster();
    const { id: serviceId } = await client("GET /v1/services/{ref}", { ref: "shop_idle" });
    await archive("n1", { service: "shop_idle", serviceId: "removed", taskId: "t0" }, 1, "of the removed service");
    expect(await texts("logs idle")).toEqual([]);
    await archive("n1", { service: "shop_idle", serviceId, taskId: "t1" }, 2, "first wake");
    await archive("n2", { service: "shop_idle", serviceId, taskId: "t2" }, 3, "second wake");
    expect(await texts("logs idle")).toEqual(["second wake"]);
    expect(await texts("logs idle --all")).toEqual(["of the removed service", "first wake", "second wake"]);
  });

  test("the log commands find the logs of removed services, jobs and stacks by name", async () => {
    const { texts, archive, davit } = await cluster();
    await archive("n2", { service: "shop_seed", serviceId: "seed", taskId: "t1", run: 1 }, 2, "run 1");
    await archive("n2", { service: "shop_seed", serviceId: "seed", taskId: "t2", run: 2 }, 3, "run 2");
    await archive("n2", { service: "blog_web", stack: "blog", serviceId: "blog", taskId: "t3" }, 4, "of the blog");
    expect((await davit("logs seed")).stdout).toBe("shop_seed.run-2.1@n2 | run 2\n");
    expect(await texts("job logs shop_seed --run 1")).toEqual(["run 1"]);
    expect(await texts("logs --grep ^(run|of)")).toEqual(["run 1", "run 2"]);
    expect(await texts("logs -p blog")).toEqual(["of the blog"]);
    expect(await texts("service logs blog_web")).toEqual(["of the blog"]);
  });

  test("a token for one stack cannot read the deleted tasks of other stacks", async () => {
    const { davit, clientOf } = await cluster();
    const refused = await davit("logs --grep v1", { client: await clientOf("deployer", "blog") });
    expect(refused).toMatchObject({ stdout: "", stderr: expect.stringContaining("this token is for the stack blog") });
    expect((await davit("logs --grep v1", { client: await clientOf("deployer", "shop") })).stdout).toContain("stop v1");
  });
});

describe("nodes that cannot search", () => {
  test("`logs` prints a warning that names a node that is down", async () => {
    const { davit, backend } = await cluster();
    backend.model.lose(asId("n2"));
    const { stdout, stderr } = await davit("logs --all");
    expect(stderr).toBe("davit: warning: logs of n2 are missing: the node is down\n");
    expect(stdout).toContain("FATAL cause-1");
    expect((await davit("logs gone")).stderr).toContain("its logs may be on a node that is down: n2");
  });
});

test("`davit log-retention` shows the log limits, and when an admin changes them, the nodes receive the new limits", async () => {
  const { davit, backend, clientOf } = await cluster();
  expect((await davit("log-retention")).stdout).toContain("for 7 d, and at most 200 MiB each");
  expect((await davit("log-retention --max-age 36h")).stdout).toContain("for 36 h, and at most 200 MiB each");
  expect((await davit("log-retention --max-size 0")).stdout).toContain(
    "to turn this on: davit log-retention --max-size",
  );
  const { state } = backend.world();
  const limits = [...state.node.values()].map((node) => nodeAssignment(state, node).logRetention);
  expect(limits[0]).toEqual({ maxAgeMs: 36 * 3_600_000, maxBytes: 0 });
  const refused = await davit("log-retention --max-age 1d", { client: await clientOf("deployer") });
  expect(refused.stderr).toContain("permission denied");
});
