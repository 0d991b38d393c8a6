// Tests the output of the CLI commands that only read from the cluster.

import { describe, expect, test } from "vitest";
import { applyChanges } from "#core/model/world.ts";
import { serve, until } from "#test/api/serving.ts";
import { Harness } from "../harness.ts";
import { shop } from "./running-shop.ts";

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
