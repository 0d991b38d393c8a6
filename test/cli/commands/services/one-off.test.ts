// Tests davit run, exec, cp and port-forward against a test API server whose nodes are fakes.

import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Duplex } from "node:stream";
import { describe, expect, onTestFinished, test } from "vitest";
import { OneOffController } from "#coordinator/scheduler/one-off-controller.ts";
import { taskAssignment } from "#core/assignments/assignments.ts";
import type { Task } from "#core/model/records.ts";
import { encodeExecFrame, EXEC_FRAME, ExecFrameDecoder } from "#core/protocol/exec-frames.ts";
import { buildServiceSection } from "#core/routes/service-routes.ts";
import { deploy, serve, until } from "#test/api/serving.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";

const SHOP = stackOf("shop", [
  { ...serviceOf("shop", "web", { env: { MODE: "live" } }), reach: { names: ["www"] } },
  {
    ...serviceOf("shop", "db", { replicas: 1, volume: "shop_data" }),
    reach: { policy: [{ from: "shop_web", ports: [{ port: 5432, protocol: "tcp" }] }] },
  },
]);

/** A container that echoes its input, and exits with this result when the input ends. */
function echoStream(exit: object = { exitCode: 0 }, output = new Uint8Array()): Duplex {
  const decoder = new ExecFrameDecoder();
  const stream: Duplex = new Duplex({
    read: () => undefined,
    write: (chunk: Buffer, _encoding, done) => {
      for (const { payload } of decoder.push(chunk)) {
        if (payload.length > 0) stream.push(encodeExecFrame(EXEC_FRAME.stdout, payload));
        else stream.push(encodeExecFrame(EXEC_FRAME.exit, Buffer.from(JSON.stringify(exit))));
      }
      done();
    },
  });
  if (output.length > 0) stream.push(encodeExecFrame(EXEC_FRAME.stdout, output));
  return stream;
}

async function shop() {
  const serving = await serve();
  const { backend, client } = serving;
  const { model } = backend;
  const nodes = [model.node("n1"), model.node("n2")] as const;
  await deploy(client, SHOP);
  backend.run(20_000);
  const cli = (options: HarnessOptions = {}) =>
    new Harness({ client, env: { COMPOSE_PROJECT_NAME: "shop", TOKEN: "t" }, ...options });
  const oneOffs = () => [...model.state.service.values()].filter(({ oneOffSourceId }) => oneOffSourceId !== undefined);
  /** Lets the scheduler create the one-off task. */
  const plannedTask = async (): Promise<Task> => {
    await until(() => oneOffs().length > 0);
    model.planUntilIdle();
    backend.notifyChange();
    return (
      [...model.state.task.values()].find(({ serviceId }) => serviceId === oneOffs()[0]?.id) ?? expect.fail("no task")
    );
  };
  const prepare = ({ id }: Task): void => (model.status(id, { state: "ready" }), backend.notifyChange());
  return { ...serving, model, nodes, cli, oneOffs, plannedTask, prepare };
}

describe("davit run", () => {
  test("`davit run` starts a copy of the service that receives no connections, forwards input and the exit code, and then removes the copy", async () => {
    const { backend, client, model, cli, oneOffs, plannedTask, prepare } = await shop();
    backend.taskStreamOf = () => echoStream({ exitCode: 7 });
    const harness = cli({ stdin: "input" });
    const done = harness.run("run", "--rm", "-e", "A=1", "-e", "TOKEN", "-u", "app", "web", "migrate", "-p", "--json");
    const task = await plannedTask();
    expect(taskAssignment(model.state, task)).toMatchObject({
      onlyPrepare: true,
      restart: { condition: "none" },
      container: {
        image: "web:v1",
        command: ["migrate", "-p", "--json"],
        user: "app",
        env: { MODE: "live", A: "1", TOKEN: "t" },
      },
    });
    const routes = buildServiceSection(model.state, task.serviceId, [task]);
    expect([routes?.names, routes?.address, routes?.endpoints[0]?.standing]).toEqual([undefined, undefined, "out"]);
    const db = [...model.state.service.values()].find(({ name }) => name === "shop_db") ?? expect.fail("no db");
    expect(buildServiceSection(model.state, db.id, [])?.policy?.map(({ from }) => from)).toContain(task.serviceId);
    expect((await deploy(client, SHOP)).steps.filter(({ kind }) => kind !== "unchanged")).toEqual([]);
    expect([(await client("GET /v1/services")).length, await client("GET /v1/jobs")]).toEqual([2, []]);
    prepare(task);
    expect([await done, harness.stdout]).toEqual([7, "input"]);
    await until(() => oneOffs().length === 0);
    expect(backend.entries.at(-1)).toMatchObject({
      action: "service.run",
      subject: "shop_web",
      message: expect.stringContaining("runs migrate"),
    });
  });

  describe("for a running database", () => {
    async function shopWithDatabase() {
      const parts = await shop();
      parts.backend.databaseIn = () => ({ server: "PostgreSQL", isNested: false });
      parts.backend.taskStreamOf = () => echoStream();
      const cwd = mkdtempSync(join(tmpdir(), "davit-run-"));
      onTestFinished(() => rmSync(cwd, { recursive: true }));
      const writeFile = (volume: string): void =>
        writeFileSync(
          join(cwd, "compose.yaml"),
          `services: { db: { image: db:v1, volumes: ["${volume}:/data"] } }\nvolumes: { ${volume}: {} }`,
        );
      writeFile("data");
      const expectToRun = async (line: string, options: HarnessOptions = {}): Promise<void> => {
        const done = parts.cli({ cwd, stdin: "", ...options }).run("run", ...line.split(" "));
        parts.prepare(await parts.plannedTask());
        expect(await done).toBe(0);
      };
      return { ...parts, cwd, writeFile, expectToRun };
    }

    test.each(["db", "shop_db", "db postgres"])("`davit run %s` starts no second server unasked", async (name) => {
      const { cli, cwd, oneOffs, expectToRun } = await shopWithDatabase();
      const script = cli({ cwd });
      expect(await script.run("run", ...name.split(" "))).toBe(4);
      expect(script.screen).toMatch(/shop_db a second time on the PostgreSQL data.*--yes/s);
      expect(await cli({ cwd, isTerminal: true, answers: ["n"] }).run("run", "-T", ...name.split(" "))).toBe(4);
      expect(oneOffs()).toEqual([]);
      await expectToRun(`--yes ${name}`);
    });

    test.each(["db pg_dump", "db postgres --version", "--entrypoint sh db", "-e PGDATA=/tmp/db db", "shop_web"])(
      "`davit run %s` needs no consent",
      async (line) => await (await shopWithDatabase()).expectToRun(line),
    );

    test("a second server on another volume needs no consent", async () => {
      const { writeFile, expectToRun } = await shopWithDatabase();
      writeFile("other");
      await expectToRun("db");
    });

    test("the server needs no consent once its service is stopped", async () => {
      const { cli, backend, expectToRun } = await shopWithDatabase();
      await cli().run("scale", "shop_db=0", "--detach");
      backend.run(60_000);
      await expectToRun("db");
    });
  });

  test("`davit run` starts its container on the node with the volume's data, and fails while that node is lost", async () => {
    const { model, cli, oneOffs, plannedTask, backend } = await shop();
    const home =
      [...model.state.task.values()].find(({ volumes }) => volumes.length > 0)?.nodeId ?? expect.fail("no db");
    const first = cli().run("run", "db", "true");
    const task = await plannedTask();
    expect(task.nodeId).toBe(home);
    model.status(task.id, { state: "rejected", reason: "the image is gone", exhausted: true });
    model.planUntilIdle();
    backend.notifyChange();
    expect(await first).toBe(1);
    await until(() => oneOffs().length === 0);
    model.presence.set(home, "lost");
    const harness = cli();
    const second = harness.run("run", "db", "true");
    expect((await plannedTask()).nodeId).toBeUndefined();
    expect([await second, harness.stderr]).toEqual([1, expect.stringMatching(/no node can run it: .*shop_data/)]);
  });

  test("the temporary service of `davit run` is removed if the connection closes before the container starts, or if the coordinator restarts", async () => {
    const { client, model, oneOffs } = await shop();
    (await client.runOneOff("shop_web", { tty: false }, "run")).close();
    await until(() => oneOffs().length === 0);
    const clock = new FakeClock();
    const stream = await client.runOneOff("shop_web", { tty: false }, "run");
    const restarted = new OneOffController(controllerContext(clock, model));
    restarted.start();
    await clock.advance(1);
    expect(oneOffs()).toEqual([]);
    restarted.stop();
    stream.close();
  });

  test("`davit run` runs a service from the Compose file, even one that is not deployed, and changes no deployed service", async () => {
    const { backend, client, model, cli, oneOffs, plannedTask, prepare } = await shop();
    const cwd = mkdtempSync(join(tmpdir(), "davit-run-"));
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    const services = {
      web: { image: "web:v2" },
      db: { image: "docker.io/library/web:v1" },
      migrate: { image: "tool:v1", profiles: ["tools"], secrets: ["key"], volumes: ["cache:/cache"] },
    };
    const file = { services, secrets: { key: { environment: "TOKEN" } }, volumes: { cache: {} } };
    writeFileSync(join(cwd, "compose.yaml"), JSON.stringify(file));
    backend.taskStreamOf = () => echoStream();
    const before = await client("GET /v1/services");
    const run = async (...argv: string[]) => {
      const harness = cli({ cwd });
      const done = harness.run("run", ...argv);
      const task = await Promise.race([plannedTask(), done.then(() => expect.fail(harness.stderr))]);
      const { image, mounts } = taskAssignment(model.state, task).container;
      prepare(task);
      expect(await done).toBe(0);
      await until(() => oneOffs().length === 0);
      return { image, mounts, stderr: harness.stderr };
    };
    expect(await run("web")).toMatchObject({
      image: "web:v2",
      stderr: expect.stringContaining("deployed with web:v1"),
    });
    expect((await run("db")).stderr).not.toContain("deployed with");
    expect(await run("--deployed", "web")).toMatchObject({ image: "web:v1" });
    expect(await run("shop_web")).toMatchObject({ image: "web:v1" });
    expect(await run("migrate")).toMatchObject({ image: "tool:v1", mounts: { length: 2 } });
    expect([await client("GET /v1/services"), await client("GET /v1/secrets")]).toEqual([before, []]);
    await expect(client.runOneOff("shop_web", { tty: false, template: "unknown" }, "run")).rejects.toThrow(
      "no longer has",
    );
  });

  test("`davit run` avoids an outdated agent, and `exec -e` on one suggests `davit upgrade`", async () => {
    const { model, nodes, cli, plannedTask, client } = await shop();
    model.useOldAgent(nodes[0], 4);
    const stream = await client.runOneOff("shop_web", { tty: false }, "run");
    expect((await plannedTask()).nodeId).toBe(nodes[1]);
    stream.close();
    model.useOldAgent(nodes[1], 4);
    const harness = cli();
    const exitCode = await harness.run("exec", "-e", "A=1", "web", "env");
    expect([exitCode, harness.stderr]).toEqual([2, expect.stringContaining("davit upgrade")]);
  });
});

describe("davit exec", () => {
  test("`davit run` allocates a terminal when it is started from one, unless -T is given", async () => {
    const { backend, cli } = await shop();
    const requests: unknown[] = [];
    backend.execOf = (request) => (requests.push(request), echoStream());
    for (const flags of [[], ["-T", "--index", "2", "-e", "A=1"]]) {
      const harness = cli({ isTerminal: true });
      const done = harness.run("exec", ...flags, "web", "ls", "-d");
      await until(() => harness.onKeysEnd !== undefined);
      harness.onKeysEnd?.();
      expect(await done).toBe(0);
    }
    expect(requests).toMatchObject([
      { argv: ["ls", "-d"], tty: true },
      { tty: false, env: { A: "1" } },
    ]);
    expect(backend.entries.at(-1)?.subject).toBe("shop_web.2");
  });

  test("input that is larger than the coordinator's buffer reaches a slow command", async () => {
    const { backend, client } = await shop();
    let receivedBytes = 0;
    backend.execOf = () =>
      new Duplex({
        read: () => undefined,
        write: (chunk: Buffer, _encoding, done) => ((receivedBytes += chunk.length), void setImmediate(done)),
      });
    const stream = await client.exec("shop_db.1", { argv: ["psql"], tty: false });
    let mostUnderWay = 0;
    await stream.writeAll(
      (async function* () {
        for (let mebibytes = 0; mebibytes < 20; mebibytes++) {
          mostUnderWay = Math.max(mostUnderWay, mebibytes - receivedBytes / 2 ** 20);
          yield new Uint8Array(2 ** 20);
        }
      })(),
    );
    stream.close();
    expect(mostUnderWay).toBeLessThan(3);
  });
});

test("`davit cp` saves a file from a container under the given target name, and leaves no local files after a failure", async () => {
  const { backend, cli, model } = await shop();
  for (const { id } of model.state.task.values()) model.status(id, { containerId: "c1" });
  const cwd = mkdtempSync(join(tmpdir(), "davit-cp-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const archive = await new Bun.Archive({ "log.txt": "text" }).bytes();
  backend.taskStreamOf = () => echoStream({ exitCode: 1, said: "Error response from daemon: it broke" }, archive);
  const failed = cli({ cwd });
  expect(await failed.run("cp", "web:/app/log.txt", "copy.txt")).toBe(1);
  expect([failed.stderr, readdirSync(cwd)]).toEqual([
    "davit: cannot copy shop_web.1:/app/log.txt to copy.txt: it broke\n",
    [],
  ]);
  backend.taskStreamOf = () => echoStream({ exitCode: 0, said: "" }, archive);
  expect(await cli({ cwd }).run("cp", "web:/app/log.txt", "copy.txt")).toBe(0);
  expect(readFileSync(join(cwd, "copy.txt"), "utf8")).toBe("text");
  expect(backend.entries.at(-1)).toMatchObject({ action: "task.copy", message: "reads /app/log.txt" });
  expect(await cli({ cwd }).run("cp", "web:/a", "db:/b")).toBe(2);
  backend.taskStreamOf = () => echoStream({ exitCode: 0, said: "" }, new Uint8Array(1_024).fill(120));
  const damaged = cli({ cwd });
  expect(await damaged.run("cp", "web:/app/log.txt", "other.txt")).toBe(1);
  expect(damaged.stderr).toContain("cannot copy the files: tar");
});

test("port-forward passes a local connection on to the container until Ctrl-C", async () => {
  const { backend, cli } = await shop();
  backend.taskStreamOf = () => echoStream();
  expect(await cli().run("port-forward", "db", "70000")).toBe(2);
  const harness = cli();
  const done = harness.run("port-forward", "db", ":5432");
  await until(() => harness.canInterrupt);
  const socket = connect(Number(/127\.0\.0\.1:(\d+)/.exec(harness.stdout)?.[1]), "127.0.0.1").end("query");
  expect(String(await once(socket, "data"))).toBe("query");
  await once(socket, "close");
  harness.interrupt();
  expect(await done).toBe(0);
  expect(backend.entries.at(-1)).toMatchObject({ action: "task.connect", message: "connects to port 5432" });
});

test("`run`, `cp` and `port-forward` are refused to viewers and to tokens of another stack", async () => {
  const { cli, clientOf, oneOffs } = await shop();
  for (const client of [await clientOf("viewer"), await clientOf("deployer", "blog")]) {
    for (const line of ["run web sh", "cp web:/etc/passwd -", "port-forward db :5432"]) {
      const harness = cli({ client });
      await harness.run(...line.split(" "));
      expect([line, harness.stderr]).toEqual([line, expect.stringContaining("permission denied")]);
    }
  }
  expect(oneOffs()).toEqual([]);
});
