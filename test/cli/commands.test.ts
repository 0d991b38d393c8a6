// Runs the CLI commands against a test API server, and checks their effects and their output.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { nodeViews } from "../../src/api/node-views.ts";
import { renderNodes } from "../../src/cli/node/commands.ts";
import { applyChanges } from "../../src/core/model/world.ts";
import { serviceOf, stackOf } from "../fakes/stacks.ts";
import { deploy, serve, type Serving, until } from "../api/serving.ts";
import { UNTIL_DONE } from "../fakes/world-model.ts";
import { Harness, type HarnessOptions } from "./harness.ts";

const SHOP = stackOf("shop", [
  serviceOf("shop", "web"),
  serviceOf("shop", "store", { replicas: 1, volume: "shop_data" }),
]);

const COMPOSE = `name: shop
services:
  web:
    image: web:v1
    deploy: {replicas: 2}
`;

/** Starts a cluster in which the stack "shop" runs on n1. */
async function shop(options: HarnessOptions = {}): Promise<Serving & { readonly cli: Harness }> {
  const serving = await serve();
  serving.backend.model.node("n1");
  await deploy(serving.client, SHOP);
  serving.backend.run(20_000);
  return { ...serving, cli: new Harness({ client: serving.client, nowMs: serving.backend.nowMs(), ...options }) };
}

function folderWith(compose: string): string {
  const folder = mkdtempSync(join(tmpdir(), "davit-cli-"));
  writeFileSync(join(folder, "compose.yaml"), compose);
  return folder;
}

describe("read-only commands", () => {
  test("list commands on an empty cluster suggest the first step", async () => {
    const { client } = await serve();
    const cli = new Harness({ client });
    for (const noun of ["node", "service", "stack", "registry", "token"]) expect(await cli.run(noun, "ls")).toBe(0);
    expect(await cli.run("ps")).toBe(0);
    expect(cli.stdout).toBe(
      [
        "there are no nodes yet; add one with davit node add user@host",
        "there are no services yet; create some with davit deploy -f compose.yaml",
        "there are no stacks yet; create one with davit deploy -f compose.yaml",
        "there are no logins yet; add one with davit registry login HOST",
        "there are no tokens yet; create one with davit token create NAME",
        "there are no tasks\n",
      ].join("\n"),
    );
  });

  test("the CLI lists nodes, stacks, services and tasks as tables", async () => {
    const { cli } = await shop();
    for (const words of [
      ["node", "ls"],
      ["stack", "ls"],
      ["service", "ls"],
      ["service", "ps", "shop_web"],
      ["stack", "ps", "shop"],
      ["ps"],
    ])
      expect(await cli.run(...words)).toBe(0);
    expect(cli.stdout).toMatch(/^n1 +10\.0\.0\.11 +ready +active +3 /m);
    expect(cli.stdout).toMatch(/^shop +2 +3\/3 +healthy$/m);
    expect(cli.stdout).toMatch(/ shop_web +replicated +2\/2 +web:v1/);
    expect(cli.stdout.match(/ shop_web\.1 +web:v1 +n1 +running \(healthy\)/g)).toHaveLength(3);
    expect(cli.stdout.match(/ shop_store\.1 /g)).toHaveLength(2);
    expect(cli.stderr).toBe("");
  });

  test("read-only commands print the API's response with --json", async () => {
    const { client, cli } = await shop();
    for (const words of [
      "node ls",
      "node inspect n1",
      "stack ls",
      "stack ps shop",
      "service ls",
      "service ps shop_web",
      "service inspect shop_web",
      "service explain shop_web",
      "lookup shop_web",
      "ps",
      "registry ls",
      "token ls",
      "version",
    ]) {
      cli.stdout = "";
      expect([words, await cli.run(...words.split(" "), "--json")]).toEqual([words, 0]);
      expect(JSON.parse(cli.stdout)).toBeDefined();
    }
    cli.stdout = "";
    await cli.run("service", "ls", "--json");
    expect(JSON.parse(cli.stdout)).toEqual(await client("GET /v1/services"));
  });

  test("`davit events` lists past events and then exits", async () => {
    const { cli, backend } = await shop({ passes: () => false });
    expect(await cli.run("events", "--type", "service.")).toBe(0);
    const told = backend.history.filter(({ type }) => type.startsWith("service."));
    expect(cli.stdout.trimEnd().split("\n")).toHaveLength(told.length);
    expect(cli.stdout).toMatch(/^\d+ {2}\S+Z {2}service\.created {2}.*shop_web/m);
  });

  test("davit events --since takes a duration, a time or an event number, and rejects other text", async () => {
    const { client, backend } = await shop({ passes: () => false });
    const lastSeq = backend.history.at(-1)?.seq;
    backend.model.nowMs += 3_600_000;
    const time = new Date(backend.model.nowMs).toISOString();
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 3 } });
    backend.model.nowMs += 60_000;
    const linesSince = async (since: string): Promise<number | string> => {
      const cli = new Harness({ client });
      return (await cli.run("events", "--since", since)) === 0 ? cli.stdout.split("\n").length - 1 : cli.stderr;
    };
    const newCount = backend.history.length - (lastSeq ?? 0);
    for (const since of ["10m", time, String(lastSeq)]) expect(await linesSince(since), since).toBe(newCount);
    expect([await linesSince("30s"), await linesSince("2h")]).toEqual([0, backend.history.length]);
    for (const since of ["recently", "12 h", "2026-13-01"]) expect(await linesSince(since)).toContain("write 12h");
    const untilCli = new Harness({ client, nowMs: backend.nowMs() });
    expect(await untilCli.run("events", "--since", "2h", "--until", "10m")).toBe(0);
    expect(untilCli.stdout.split("\n").length - 1).toBe(lastSeq);
    expect(await untilCli.run("events", "--until", "10m", "--follow")).toBe(2);
    await expect(Array.fromAsync(client.events({ past: true, since: "-1" }))).rejects.toThrow("not an event number");
  });

  test("davit events -f streams new events until Ctrl-C", async () => {
    const { cli, client } = await shop();
    const done = cli.run("events", "-f", "--since", "0", "--json");
    await until(() => cli.stdout !== "");
    await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 3 } });
    await until(() => cli.stdout.includes("replicas 2 → 3"));
    cli.interrupt();
    expect(await done).toBe(0);
    expect(JSON.parse(cli.stdout.split("\n")[0] ?? "")).toMatchObject({ seq: 1 });
  });

  test("`service logs` prefixes lines with task and node, keeps stdout and stderr separate, and reports unreachable nodes", async () => {
    const { backend, cli } = await shop();
    const first = [...backend.model.state.task.values()].find((task) => task.slot === 2);
    backend.logsOf = (id) =>
      id === first?.id
        ? {
            lines: [
              { stream: "stdout", at: "2026-01-01T00:00:00Z", text: "hello" },
              { stream: "stderr", at: "2026-01-01T00:00:01Z", text: "oh" },
            ],
          }
        : { lines: [], fails: "n2 does not answer" };
    expect(await cli.run("service", "logs", "-t", "--tail", "5", "--since", "10m", "shop_web")).toBe(0);
    expect(cli.stdout).toMatch(/^shop_web\.\d@n1 \(v1, attempt 1\) \| 2026-01-01T00:00:00\.0+Z hello$/m);
    expect(cli.stderr).toMatch(/shop_web\.\d@n1 \(v1, attempt 1\) \| 2026-01-01T00:00:01\.0+Z oh/);
    expect(cli.stderr).toMatch(/^davit: .*n2 does not answer/m);
    expect(await cli.run("service", "logs", "--since", "recently", "shop_web")).toBe(2);
  });

  test("the CLI strips escape sequences from names and messages, but keeps them in container logs, as docker logs does", async () => {
    const { cli, backend } = await shop({ hasColor: true });
    const { state } = backend.model;
    const [version] = [...state.serviceVersion.values()].filter(({ spec }) => spec.name === "shop_web");
    if (version === undefined) throw new Error("nothing was deployed");
    const { template } = version.spec;
    const container = { ...template.container, image: "web\u001b[2Jv1\nfake row" };
    const spec = { ...version.spec, template: { ...template, container } };
    applyChanges(state, [{ op: "put", kind: "serviceVersion", record: { ...version, spec } }]);
    const [last] = backend.history.slice(-1);
    if (last === undefined) throw new Error("nothing happened");
    backend.history.push({ ...last, seq: last.seq + 1, message: "web\u001b]0;title\u0007 changed\n9 fake" });
    backend.logsOf = () => ({ lines: [{ stream: "stdout", at: "2026-01-01T00:00:00Z", text: "\u001b[1mbold" }] });
    for (const words of [["ps"], ["service", "ls"], ["events"], ["service", "inspect", "shop_web"]])
      expect(await cli.run(...words)).toBe(0);
    expect(cli.stdout).toContain("webv1 fake row");
    expect(cli.stdout).toMatch(/ web changed 9 fake$/m);
    // Only davit's own colour codes may remain.
    const plain = cli.stdout.replaceAll("\u001b[", "␛").replaceAll(/␛(3[1-3]|39|90)m/g, "");
    expect(plain).not.toMatch(/[^\P{Cc}\n]|␛/u);
    expect(await cli.run("service", "logs", "shop_web")).toBe(0);
    expect(cli.stdout).toContain("\u001b[1mbold\n");
  });

  test("davit version prints the versions of the CLI and the coordinator, and succeeds without a coordinator", async () => {
    const { cli } = await shop();
    expect(await cli.run("version")).toBe(0);
    expect(cli.stdout).toMatch(/^davit \d+\.\d+\.\d+\ncoordinator 1\.2\.3, cluster /);
    const alone = new Harness();
    expect(await alone.run("version", "--json")).toBe(0);
    expect(JSON.parse(alone.stdout)).toMatchObject({ problem: expect.any(String) });
  });
});

describe("commands that change the cluster", () => {
  test("node commands change the labels, availability, name and address of a node", async () => {
    const { client, cli } = await shop();
    expect(await cli.run("node", "label", "n1", "disk=ssd", "zone=a")).toBe(0);
    expect(await cli.run("node", "label", "n1", "zone-")).toBe(0);
    expect(cli.stdout).toContain("n1: disk=ssd\n");
    expect(await cli.run("node", "pause", "n1")).toBe(0);
    expect((await client("GET /v1/nodes/{ref}", { ref: "n1" })).availability).toBe("pause");
    expect(await cli.run("node", "activate", "n1")).toBe(0);
    expect(await cli.run("node", "update", "n1", "--name", "first", "--address", "10.0.0.99:2222")).toBe(0);
    expect(cli.stderr).toContain("davit has not tried this address yet");
    const first = await client("GET /v1/nodes/{ref}", { ref: "first" });
    expect([first.address, first.availability]).toEqual(["10.0.0.99:2222", "active"]);
    expect(await cli.run("node", "update", "first")).toBe(2);
    expect(cli.stderr).toContain(
      "nothing to change: give --address, --host-key, --endpoint, --name, --role, --generic, --gateway, --site, --lease or --bandwidth",
    );
  });

  test("`node drain` waits until the node is empty", async () => {
    const { backend, cli } = await shop({ passes: () => false });
    backend.model.node("n2");
    backend.model.state.volume.clear();
    const done = cli.run("node", "drain", "n1");
    await until(() => cli.stderr.includes("n1: 3 tasks left"));
    backend.run(60_000);
    cli.elapse(300);
    expect(await done).toBe(0);
    expect(cli.stdout).toBe("n1 is empty\n");
  });

  test("when `node drain` times out it lists the remaining tasks, and after Ctrl-C the drain continues in the background", async () => {
    const { cli } = await shop();
    expect(await cli.run("node", "drain", "n1", "--timeout", "5s")).toBe(5);
    expect(cli.stderr).toMatch(/drain n1: 3 tasks left: shop_\w+\.1/);
    expect(cli.stderr).toMatch(/davit node activate n1 ends it.*--deadline/);
    const done = cli.run("node", "drain", "n1");
    await until(() => cli.canInterrupt);
    cli.interrupt();
    expect(await done).toBe(130);
    expect(cli.stderr).toContain("the drain continues in the background");
  });

  test("`node rm` does not wait for a task that has completed", async () => {
    const { backend, client } = await serve();
    backend.model.node("n1");
    await deploy(client, stackOf("shop", [serviceOf("shop", "seed", { template: { restart: UNTIL_DONE } })]));
    backend.run(20_000);
    for (const { id } of backend.model.state.task.values())
      backend.model.status(id, { state: "complete", exhausted: true });
    backend.run(1_000);
    expect(await new Harness({ client }).run("node", "rm", "n1")).toBe(0);
  });

  test("`node ls` shows a removal that waits for tasks, and activating the node cancels it", async () => {
    const { backend, cli } = await shop();
    const node = backend.model.state.node.get("n1") ?? expect.fail("no node");
    let table = "";
    const listAndActivate = (): void => {
      table = renderNodes(nodeViews({ backend }), { version: "", protocol: 1 }, 0);
      backend.model.state.node.set("n1", node);
    };
    const options = { force: false, volumes: false };
    await expect(backend.removeNode(node.id, options, listAndActivate, new AbortController().signal)).rejects.toThrow(
      "n1 was not removed",
    );
    expect(table).toMatch(/drain.*being removed/);
    await cli.run("node", "ls");
    expect(cli.stdout).toMatch(/^n1 (?!.*being removed)/m);
  });

  test("`node rm` removes the node and prints each step", async () => {
    const { client, backend, cli } = await shop();
    backend.model.node("n2");
    expect(await cli.run("node", "rm", "n2")).toBe(0);
    expect(cli.stderr).toMatch(
      /tasks to other nodes …\nn2: no task is left on the node\nn2: .* …\nn2: stopped the agent/,
    );
    expect((await client("GET /v1/nodes")).map((node) => node.name)).toEqual(["n1"]);
  });

  test("`registry login` prompts for the password or reads it from standard input, and never prints it", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    const asking = new Harness({ client, answers: ["me", "secret"] });
    expect(await asking.run("registry", "login", "registry.test:5000")).toBe(0);
    expect(asking.screen).toBe("nodes now log in to registry.test:5000 as me\n");
    const piped = new Harness({ client, stdin: "secret\n" });
    expect(await piped.run("registry", "login", "other.test", "-u", "me", "--password-stdin")).toBe(0);
    const silent = new Harness({ client });
    expect(await silent.run("registry", "login", "third.test", "-u", "me")).toBe(2);
    expect(silent.stderr).toContain("no password was given");
    expect(await piped.run("registry", "logout", "other.test")).toBe(0);
    expect((await client("GET /v1/registries")).map((registry) => registry.host)).toEqual(["registry.test:5000"]);
  });

  test("`token create` prints only the token on standard output, and `token ls` shows a revoked token as revoked", async () => {
    const { client } = await serve();
    const cli = new Harness({ client });
    expect(await cli.run("token", "create", "ci", "--role", "deployer", "--stack", "shop", "--expires", "12h")).toBe(0);
    expect(cli.stdout).toMatch(/^[\w-]+\.[\w-]+\.[\w-]+\n$/);
    expect(cli.stderr).toContain("created token ci (deployer of shop), valid until ");
    cli.stdout = "";
    expect(await cli.run("token", "revoke", "ci")).toBe(0);
    expect(await cli.run("token", "ls")).toBe(0);
    expect(cli.stdout).toMatch(/ci +deployer of shop +revoked /);
  });

  test("deploy --dry-run prints the plan and changes nothing", async () => {
    const { backend, client } = await serve();
    const cli = new Harness({ client, cwd: folderWith(COMPOSE) });
    expect(await cli.run("deploy", "--dry-run")).toBe(0);
    expect(cli.stdout).toMatch(/^shop: \d changes? \(dry run: nothing was done\)\n {2}\+ /);
    expect(cli.stdout).toContain("  + service shop_web");
    expect(backend.revision()).toBe(0);
  });

  test("deploy --detach creates the services and returns without waiting", async () => {
    const { client } = await serve();
    const cli = new Harness({ client, cwd: folderWith(COMPOSE) });
    expect(await cli.run("deploy", "--detach", "--json")).toBe(0);
    expect(JSON.parse(cli.stdout)).toMatchObject({ stack: "shop", dryRun: false });
    expect((await client("GET /v1/services")).map((service) => service.name)).toEqual(["shop_web"]);
  });

  test("`stack config` prints the merged Compose file without a coordinator", async () => {
    const cli = new Harness({ cwd: folderWith(COMPOSE) });
    expect(await cli.run("stack", "config")).toBe(0);
    expect(cli.stdout).toContain("image: web:v1");
    cli.stdout = "";
    expect(await cli.run("stack", "config", "--json", "--name", "other")).toBe(0);
    expect(JSON.parse(cli.stdout)).toMatchObject({ stack: { name: "other" }, problems: [], warnings: [] });
  });
});

describe("Compose files", () => {
  test("stack config --explain shows the source of each value", async () => {
    const cwd = folderWith("name: shop\nservices:\n  web:\n    image: web:${TAG}\n");
    writeFileSync(join(cwd, "compose.override.yaml"), "services:\n  web:\n    user: app\n");
    writeFileSync(join(cwd, ".env"), "TAG=v7\n");
    const cli = new Harness({ cwd });
    expect(await cli.run("stack", "config", "--explain")).toBe(0);
    expect(cli.stdout).toMatch(/image: web:v7 # compose\.yaml:4 web:\$\{TAG\} \(TAG from .*\.env\)/);
    expect(cli.stdout).toMatch(/user: app # compose\.override\.yaml:3/);
  });

  test("stack config --json prints problems as JSON and exits with 2", async () => {
    const cli = new Harness({ cwd: folderWith("services:\n  web: {image: x, ports: ['99999:80']}\n") });
    expect(await cli.run("stack", "config", "--json")).toBe(2);
    const { stack, problems } = JSON.parse(cli.stdout) as Readonly<Record<string, unknown>>;
    expect(stack).toBeUndefined();
    expect(problems).toMatchObject([
      { file: "compose.yaml", line: 2, column: 27, path: "services.web.ports[0]", message: expect.any(String) },
    ]);
  });

  test("a dry run suggests --build for a service with a build section, and with --build names the image it would build", async () => {
    const { client } = await serve();
    const cwd = folderWith("services:\n  web: {image: 'registry.test/web:v1', build: .}\n");
    const cli = new Harness({ client, cwd });
    expect(await cli.run("deploy", "--dry-run")).toBe(0);
    expect(cli.stderr).toContain("nodes pull registry.test/web:v1 from its registry; use --build");
    expect(await cli.run("deploy", "--dry-run", "--build")).toBe(0);
    expect(cli.stderr).toContain("web: would build registry.test/web:v1 from");
  });

  test("deploy --build fails and deploys nothing when the docker command is not installed", async () => {
    const { client, backend } = await serve();
    const cwd = folderWith("services:\n  web: {image: 'registry.test/web:v1', build: .}\n");
    const cli = new Harness({ client, cwd, env: { PATH: cwd } });
    expect(await cli.run("deploy", "--build")).toBe(1);
    expect(cli.stderr).toContain("the docker command is not installed on this machine; nothing was deployed");
    expect(backend.revision()).toBe(0);
  });
});

describe("invalid input", () => {
  test("a mistyped command, flag or value exits with 2 and suggests a correction", async () => {
    const cli = new Harness();
    expect(await cli.run("servce", "ls")).toBe(2);
    expect(await cli.run("node", "lss")).toBe(2);
    expect(await cli.run("node", "ls", "--jsn")).toBe(2);
    expect(await cli.run("service", "scale", "web")).toBe(2);
    expect(await cli.run("deploy", "--timeout", "soon")).toBe(2);
    expect(await cli.run("token", "create", "x", "--role", "king")).toBe(2);
    expect(cli.stderr.split("\n").filter((line) => line.startsWith("davit: "))).toEqual([
      "davit: there is no command 'servce'; did you mean davit service?",
      "davit: there is no command 'node lss'; did you mean davit node ls?",
      "davit: there is no flag --jsn; did you mean --json?",
      "davit: 'web' has no number of replicas: write web=3",
      "davit: 'soon' is not a duration: write 90s, 5m or 1h",
      "davit: 'king' is not valid for --role: use admin, deployer or viewer",
    ]);
    expect(cli.stderr).not.toMatch(/\n +at /);
    expect(cli.stdout).toBe("");
  });

  test("deploy prints all problems of a Compose file at once, in line order, without contacting the coordinator", async () => {
    const cli = new Harness({
      cwd: folderWith("services:\n  web:\n    ports: ['99999:80']\n    restart: maybe\n  api: {image: 5, oops: 1}\n"),
    });
    expect(await cli.run("deploy")).toBe(2);
    const lines = cli.stderr.split("\n").filter((line) => line.startsWith("  - "));
    expect(lines.length).toBeGreaterThan(2);
    const places = lines.map((line) => Number(/compose\.yaml:(\d+):/.exec(line)?.[1]));
    expect(places).toEqual([...places].sort((a, b) => a - b));
    expect(cli.stderr).toContain(`${lines.length} problems`);
  });

  test("deploy has different errors for a missing -f file and for a directory without a Compose file", async () => {
    const cli = new Harness({ cwd: mkdtempSync(join(tmpdir(), "davit-cli-")) });
    expect(await cli.run("deploy", "-f", "nope.yaml")).toBe(2);
    expect(await cli.run("deploy")).toBe(2);
    expect(cli.stderr).toContain("read nope.yaml: it does not exist");
    expect(cli.stderr).toContain("there is no Compose file in this directory");
  });

  test("common mistakes in passing Compose files are reported with a hint", async () => {
    const cwd = folderWith("services: {web: {image: app}}\n");
    const outcomes: string[] = [];
    for (const argv of [
      ["deploy", "compose.yaml"],
      ["deploy", "--drun"],
      ["stack", "config", "-f", "."],
      ["stack", "config", "--name", "Not This"],
      ["stack", "config", "--project-directory", "nowhere"],
      ["stack", "config", "-f", "-"],
    ]) {
      const cli = new Harness({ cwd, stdin: "services: {web: {imge: app}}\n" });
      expect(await cli.run(...argv)).toBe(2);
      outcomes.push(cli.stderr);
    }
    expect(outcomes).toEqual([
      expect.stringContaining("hint: use -f to name a Compose file"),
      expect.stringContaining("there is no flag --drun; did you mean --dry-run?"),
      expect.stringContaining("it is a directory\n  hint: name a file in this directory, such as compose.yaml"),
      expect.stringContaining("--name 'Not This' is not a valid stack name"),
      expect.stringContaining("cannot use nowhere: it is not a directory"),
      expect.stringContaining("stdin:1:18 services.web.imge: unknown key; did you mean image?"),
    ]);
  });

  test("a command exits with 3 when a resource does not exist, and with 4 when it already exists", async () => {
    const { cli } = await shop();
    expect(await cli.run("service", "inspect", "shop_api")).toBe(3);
    expect(await cli.run("stack", "rm", "nope")).toBe(3);
    expect(await cli.run("token", "create", "ci", "--json")).toBe(0);
    expect(await cli.run("token", "create", "ci", "--json")).toBe(4);
    expect(cli.stderr).toContain('"code": "already_exists"');
  });

  test("a command exits with 5 and suggests davit up when the coordinator is unreachable", async () => {
    const { createClient } = await import("../../src/client/client.ts");
    const cli = new Harness({ client: createClient({ kind: "socket", socketPath: "/nonexistent/davit.sock" }) });
    expect(await cli.run("node", "ls", "--json")).toBe(5);
    expect(JSON.parse(cli.stderr)).toMatchObject({
      error: { code: "unavailable", wayOut: expect.stringContaining("davit up") },
    });
    expect(cli.stdout).toBe("");
  });
});
