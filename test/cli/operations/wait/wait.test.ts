// Tests commands that wait for a change, and how the wait ends: by convergence, a timeout, Ctrl-C or a lost connection.

import { describe, expect, test } from "vitest";
import { createClient } from "#client/client.ts";
import type { CallRoute, DavitClient } from "#client/types.ts";
import { DavitError } from "#core/base/errors.ts";
import { recordDataDeleted } from "#core/commands/volumes/volume-deletions.ts";
import { deploy, serve, type Serving, until } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { UNTIL_DONE } from "#test/fakes/world-model.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";
import { localProject } from "../../local-project.ts";
import { renderScreen } from "../../screen.ts";
import { progressView, taskView } from "../../views.ts";

async function deployWeb(options: HarnessOptions = {}): Promise<Serving & { readonly cli: Harness }> {
  const serving = await serve();
  serving.backend.model.node("n1");
  await deploy(serving.client, stackOf("shop", [serviceOf("shop", "web")]));
  serving.backend.run(20_000);
  return { ...serving, cli: new Harness({ client: serving.client, ...options }) };
}

describe("waiting for a change", () => {
  test("with --no-wait-monitor, `service update` prints one line for the service, and says that it is still monitored", async () => {
    const { backend, cli } = await deployWeb();
    const done = cli.run("service", "update", "shop_web", "--image", "web:v2", "--no-wait-monitor");
    await until(() => cli.hasProgress);
    backend.run(5_000);
    expect(await done).toBe(0);
    expect(cli.stdout).toBe("shop_web is updating to version 2\n");
    expect(cli.stderr).toBe(
      "  ✓ shop_web  2 of 2 healthy on n1       0.0 s\nan early crash can still fail this update\n",
    );
  });

  test("the CLI waits until an update's monitor period is over", async () => {
    const { backend, cli } = await deployWeb({ isTerminal: true });
    const done = cli.run("service", "update", "shop_web", "--image", "web:v2");
    await until(() => cli.hasProgress);
    backend.run(5_000);
    await until(() => cli.stderr.includes("2 of 2 healthy, monitoring"));
    expect(cli.stderr).not.toContain("✓");
    backend.run(20_000);
    expect(await done).toBe(0);
    expect(cli.stderr).toContain("✓ shop_web  2 of 2 healthy");
  });

  test("without --timeout, a command still waits after an hour", async () => {
    const { backend, cli } = await deployWeb();
    const done = cli.run("service", "update", "shop_web", "--image", "web:v2");
    await until(() => cli.hasProgress);
    cli.elapse(3_600_000);
    backend.run(30_000);
    expect(await done).toBe(0);
  });

  test("on a terminal, the progress of a change is redrawn in place and in colour", async () => {
    const { backend, cli } = await deployWeb({ isTerminal: true, hasColor: true });
    const done = cli.run("service", "scale", "shop_web=3");
    await until(() => cli.hasProgress);
    backend.run(20_000);
    expect(await done).toBe(0);
    const shown = renderScreen(cli.screen);
    expect(Bun.stripANSI(shown)).toBe(
      ["shop_web is scaled to 3", "  ✓ shop_web  3 of 3 healthy on n1   0.0 s", ""].join("\n"),
    );
    expect(shown).toContain("\u001b[32m✓");
  });

  test("when a rollout fails, the waiting CLI command prints the task's failure reason and a rollback hint, and exits with 6", async () => {
    const { backend, cli } = await deployWeb();
    backend.model.broken.add("web:bad");
    const done = cli.run("service", "update", "shop_web", "--image", "web:bad");
    await until(() => cli.hasProgress);
    for (const task of backend.model.state.task.values())
      if (task.specVersion === 2)
        backend.model.status(task.id, { state: "failed", reason: "exit code 1", lastOutput: "boom" });
    backend.run(30_000);
    expect(await done).toBe(6);
    expect(cli.stderr).toMatch(/^davit: shop_web: paused: shop_web\.\d on n1: exit code 1$/m);
    expect(cli.stderr).toContain("davit service rollback shop_web");
  });

  test.each([
    [["service", "rollback", "shop_web"], "it was changed to version 1"],
    [["rollout", "abort", "shop_web"], "it was changed to version 1"],
    [["service", "update", "shop_web", "--image", "web:v3"], "it was changed to version 3"],
    [["service", "scale", "shop_web=0"], "it was scaled to 0"],
    [["stack", "rm", "shop"], "it was removed"],
  ])(
    "while `service update` waits for its rollout, it exits with 4 if another user runs the command %j",
    async (argv, message) => {
      const { backend, client, cli } = await deployWeb();
      const done = cli.run("service", "update", "shop_web", "--image", "web:v2");
      await until(() => cli.hasProgress);
      backend.run(500);
      expect(await new Harness({ client }).run(...argv, "--detach")).toBe(0);
      backend.run(30_000);
      expect(await done).toBe(4);
      expect(cli.stderr).toContain(`davit: shop_web does not run version 2: ${message} while this command waited`);
    },
  );

  test("while `service update` waits for its rollout, scaling the service up does not make the command fail", async () => {
    const { backend, client, cli } = await deployWeb();
    const done = cli.run("service", "update", "shop_web", "--image", "web:v2");
    await until(() => cli.hasProgress);
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 3 } });
    backend.run(30_000);
    expect(await done).toBe(0);
  });

  test("`node drain` does not wait for a task that has completed", async () => {
    const { backend, client } = await serve();
    backend.model.node("n1");
    await deploy(client, stackOf("shop", [serviceOf("shop", "seed", { template: { restart: UNTIL_DONE } })]));
    backend.run(20_000);
    for (const { id } of backend.model.state.task.values())
      backend.model.status(id, { state: "complete", exhausted: true });
    backend.run(1_000);
    const cli = new Harness({ client });
    const ticking = setInterval(() => cli.elapse(60_000), 5);
    const exitCode = await cli.run("node", "drain", "n1");
    clearInterval(ticking);
    expect([exitCode, cli.stdout]).toEqual([0, "n1 is empty\n"]);
  });

  test("while `node drain` waits for a node to empty, it exits with 4 if the node is activated again", async () => {
    const { backend, client, cli } = await deployWeb();
    backend.model.node("n2");
    const done = cli.run("node", "drain", "n1", "--yes");
    await until(() => cli.stderr.includes("tasks left"));
    await client("PATCH /v1/nodes/{ref}", { ref: "n1", body: { availability: "active" } });
    const ticking = setInterval(() => cli.elapse(1_000), 5);
    const exitCode = await done;
    clearInterval(ticking);
    expect(exitCode).toBe(4);
    expect(cli.stderr).toContain("n1 was activated in the meantime");
  });

  test("when a task cannot be scheduled, the waiting CLI command prints the reason and exits with 6", async () => {
    const { backend, client } = await serve();
    backend.model.node("n1");
    const cli = new Harness({ client });
    const limits = { cpus: 0, memoryBytes: 0, pids: 0 };
    const resources = { limits, reservations: { cpus: 1_000, memoryBytes: 0, generic: {} } };
    await deploy(client, stackOf("shop", [serviceOf("shop", "web", { template: { resources } })]));
    backend.run(1_000);
    const done = cli.run("service", "scale", "shop_web=3");
    await until(() => cli.hasProgress);
    const ticking = setInterval(() => backend.run(1_000), 5);
    expect(await done).toBe(6);
    clearInterval(ticking);
    expect(cli.stderr, "the reason once").toMatch(
      /^davit: shop_web: shop_web\.\d: 1 node .*CPU.*\n {2}hint: the service's tasks start as soon as a node can run them/im,
    );
  });

  test("when the CLI times out waiting for a service, it names the service and says that the change continues", async () => {
    const { cli } = await deployWeb();
    const done = cli.run("service", "update", "shop_web", "--image", "web:v2", "--timeout", "30s");
    await until(() => cli.hasProgress);
    cli.elapse(30_000);
    expect(await done).toBe(5);
    expect(cli.stderr).toMatch(/davit: timed out after 30 s: shop_web: \S/);
    expect(cli.stderr).toContain("the change continues in the background");
  });

  test("when Ctrl-C interrupts a waiting command, the CLI exits with 130 and says that the change continues and how to follow it", async () => {
    const { cli, client } = await deployWeb();
    const done = cli.run("service", "update", "shop_web", "--image", "web:v2");
    await until(() => cli.hasProgress);
    cli.interrupt();
    expect(await done).toBe(130);
    expect(cli.stderr).toContain(
      "stopped waiting; the change continues in the background\n  see its progress: davit service ps shop_web\n",
    );
    expect((await client("GET /v1/services/{ref}", { ref: "shop_web" })).version).toBe(2);
  });

  test("`stack rm` waits until the stack's services and tasks are gone", async () => {
    const { backend, cli } = await deployWeb();
    const done = cli.run("stack", "rm", "shop");
    await until(() => cli.hasProgress);
    backend.run(30_000);
    expect(await done).toBe(0);
    expect(cli.stdout).toContain("  - service shop_web");
    expect(cli.stderr).toContain("✓ shop_web  removed");
    expect([...backend.model.state.task.values()]).toEqual([]);
  });

  test("`stack rm --volumes` waits for the deletion of data on connected nodes, and names the lost nodes that still have data", async () => {
    const { backend, cli, client } = await deployWeb();
    const [up, down] = [backend.model.node("up"), backend.model.node("down")];
    backend.model.lose(down);
    const targets = [up, down].map((nodeId) => ({ nodeId, isKnownToHaveData: true }) as const);
    const deletion = { id: "shop_data", stack: "shop", targets, requestedAtMs: 0 };
    backend.model.state.volumeDeletion.set("shop_data", deletion);
    const done = cli.run("stack", "rm", "shop", "--volumes");
    await until(() => cli.hasProgress);
    backend.run(30_000);
    await until(() => cli.stderr.includes("✓ shop_web  removed"));
    expect((await client("GET /v1/volume-deletions"))[0]?.nodes).toHaveLength(2);
    await backend.mutate(recordDataDeleted("shop_data", up, true));
    expect(await done).toBe(0);
    expect(cli.stderr).toMatch(
      /removed volume shop_data still has data on down: the node is down: the data is deleted when the node is back\n$/,
    );
    expect(cli.stderr).not.toContain("data on up");
  });

  test("Ctrl-C while `stack rm` waits for data deletion ends the command and leaves the remaining stacks in place", async () => {
    const { backend, cli, client } = await deployWeb();
    await deploy(client, stackOf("blog", [serviceOf("blog", "web")]));
    const copies = [{ nodeId: backend.model.node("up"), isKnownToHaveData: true }] as const;
    backend.model.state.volumeDeletion.set("shop_data", {
      id: "shop_data",
      stack: "shop",
      targets: copies,
      requestedAtMs: 0,
    });
    const startMs = cli.nowMs;
    const done = cli.run("stack", "rm", "shop", "blog", "--volumes");
    await until(() => cli.hasProgress);
    backend.run(30_000);
    // The command's clock advances when it pauses between two polls.
    await until(() => cli.nowMs > startMs);
    cli.interrupt();
    expect(await done).toBe(130);
    expect(cli.stderr).toContain("the deletion continues in the background");
    expect(cli.stderr).toContain("not removed: blog");
    expect((await client("GET /v1/stacks")).map(({ name }) => name)).toEqual(["blog"]);
  });

  test("service update --detach returns without waiting", async () => {
    const { cli } = await deployWeb();
    expect(await cli.run("service", "update", "shop_web", "--force", "--detach")).toBe(0);
    expect(cli.stderr).toBe("");
  });
});

describe("a coordinator that becomes unreachable during a wait", () => {
  const broken = new DavitError("unavailable", "lost the connection to the coordinator: reset");

  /** Returns a client whose progress stream breaks `failures` times before it works. */
  function flaky(client: DavitClient, failures: number): DavitClient {
    let left = failures;
    return withProgress(client, async function* progress() {
      yield [progressView("web")];
      if (left-- > 0) throw broken;
      yield [
        progressView("web", {
          done: true,
          state: "converged",
          tasks: [taskView("web.1")],
          message: "every task is healthy",
        }),
      ];
    });
  }

  function withProgress(client: DavitClient, watchProgress: DavitClient["watchProgress"]): DavitClient {
    const ask: CallRoute = (route, ...rest) => client(route, ...rest);
    return Object.assign(ask, client, { watchProgress });
  }

  async function updateWith(failures: number): Promise<{ readonly code: number; readonly cli: Harness }> {
    const { client } = await deployWeb();
    const cli = new Harness({ client: flaky(client, failures) });
    return { code: await cli.run("service", "update", "shop_web", "--force"), cli };
  }

  test("when a waiting CLI command loses its connection to the coordinator, it reconnects, reports this once, and keeps waiting", async () => {
    const { code, cli } = await updateWith(1);
    expect(code).toBe(0);
    expect(cli.stderr.match(/trying again for 60 s/g)).toHaveLength(1);
    expect(cli.stderr.match(/the coordinator answers again/g)).toHaveLength(1);
    expect(cli.stderr).toContain("✓ web  ");
  });

  /** Drains an empty node. The first `failures` requests for its tasks fail. */
  async function drainWith(
    failures: number,
    ...flags: string[]
  ): Promise<{ readonly code: number; readonly cli: Harness }> {
    const { backend, client } = await deployWeb();
    const node = backend.model.node("empty");
    const isDraining = (): boolean => backend.model.state.node.get(node)?.availability === "drain";
    let left = failures;
    const ask: CallRoute = (route, ...rest) =>
      route === "GET /v1/nodes/{ref}/tasks" && isDraining() && left-- > 0
        ? Promise.reject(broken)
        : client(route, ...rest);
    const cli = new Harness({ client: Object.assign(ask, client) });
    return { code: await cli.run("node", "drain", "empty", ...flags), cli };
  }

  test("a CLI command that polls the coordinator keeps retrying while the coordinator is unreachable", async () => {
    const { code, cli } = await drainWith(3);
    expect([code, cli.stdout]).toEqual([0, "empty is empty\n"]);
    expect(cli.stderr).toBe(`${broken.message}; trying again for 60 s\nthe coordinator answers again\n`);
  });

  test.each([
    ["5m", 60_000],
    ["3s", 3_000],
  ])(
    "a polling command with --timeout %s gives up on an unreachable coordinator after %i ms",
    async (timeout, waitedMs) => {
      const { code, cli } = await drainWith(Infinity, "--timeout", timeout);
      expect([code, cli.nowMs - new Harness().nowMs]).toEqual([5, waitedMs]);
      expect(cli.stderr).toContain("the drain goes on in the cluster while the coordinator runs");
    },
  );

  test("a waiting command exits with 5 when the coordinator stays unreachable, and says that the change goes on", async () => {
    const { client } = await deployWeb();
    const gone = createClient({ kind: "socket", socketPath: "/nonexistent/davit.sock" });
    const cli = new Harness({ client: withProgress(client, (...query) => gone.watchProgress(...query)) });
    expect(await cli.run("service", "update", "shop_web", "--force")).toBe(5);
    expect(cli.stderr.match(/trying again/g)).toHaveLength(1);
    expect(cli.stderr).toMatch(/^davit: the coordinator does not answer at \/nonexistent/m);
    expect(cli.stderr).toContain("the change goes on in the cluster while the coordinator runs");
    expect(cli.stderr).toContain("see its progress: davit service ps shop_web");
  });

  test.each([
    ["deploy", "the deployment"],
    ["rollback", "the rollback"],
  ])("if the connection breaks right after its plan, davit %s says that %s goes on", async (command, operation) => {
    const { client, davit, harness } = await localProject('web: {image: "web:${TAG:-1}"}');
    for (const TAG of ["1", "2"]) await davit("deploy -d", { env: { TAG } });
    const ask: CallRoute = (route, ...rest) =>
      cli.stdout.includes("1 change") ? Promise.reject(broken) : client(route, ...rest);
    const cli = harness({ client: Object.assign(ask, client) });
    expect(await cli.run(command)).toBe(5);
    expect(cli.stderr).toContain(`${operation} goes on in the cluster`);
    expect(cli.stderr).toContain("see its progress: davit stack ps shop");
  });
});
