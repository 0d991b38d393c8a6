// Tests the davit context commands, and which cluster a command uses when flags, variables and files name one.

import { mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { isNamedOrRemote } from "#cli/connection/choose-cluster.ts";
import { serve } from "#test/api/serving.ts";
import { Harness, type HarnessOptions } from "../harness.ts";

const STAGING = "ssh://root@staging.test";
const PRODUCTION = "ssh://root@production.test";
const WEB = "services: {web: {image: web:v1}}\n";

/** Makes a home folder with a Compose file and two contexts, of which production is the current one. */
async function twoClusters(compose = WEB) {
  const serving = await serve();
  const home = mkdtempSync(join(tmpdir(), "davit-contexts-"));
  onTestFinished(() => rmSync(home, { recursive: true }));
  writeFileSync(join(home, "compose.yaml"), `name: shop\n${compose}`);
  const cli = (options: HarnessOptions = {}) =>
    new Harness({ client: serving.client, cwd: home, ...options, env: { HOME: home, ...options.env } });
  await cli().run("context", "add", "staging", STAGING, "--skip-check");
  await cli().run("context", "add", "production", PRODUCTION, "--skip-check");
  await cli().run("context", "use", "production");
  return { ...serving, cli, file: join(home, ".config/davit/contexts.json"), home };
}

test.each([
  ["the current context", [], {}, PRODUCTION],
  ["--context", ["--context", "staging"], {}, STAGING],
  ["--context=default", ["--context=default"], {}, undefined],
  ["DAVIT_CONTEXT", [], { DAVIT_CONTEXT: "staging" }, STAGING],
  ["DAVIT_HOST", [], { DAVIT_HOST: "/a.sock" }, "/a.sock"],
  ["DAVIT_DATA_DIR", [], { DAVIT_DATA_DIR: "/data" }, undefined],
  ["--host, not DAVIT_CONTEXT", ["--host", "/a.sock"], { DAVIT_CONTEXT: "staging" }, "/a.sock"],
  ["--context, not DAVIT_HOST", ["--context", "staging"], { DAVIT_HOST: "/a.sock" }, STAGING],
])(
  "a command selects its cluster from flags, environment variables or the current context (selected by: %s)",
  async (_, flags, env, host) => {
    const cli = (await twoClusters()).cli({ env });
    expect(await cli.run("stack", "ls", ...flags), cli.stderr).toBe(0);
    expect(cli.cluster?.host).toBe(host);
  },
);

test.each([
  [["--host", "/a.sock", "--context", "staging"], {}, 2, "--host chooses /a.sock, but --context chooses staging"],
  [[], { DAVIT_HOST: "/a.sock", DAVIT_CONTEXT: "staging" }, 2, "DAVIT_HOST chooses /a.sock, but DAVIT_CONTEXT"],
  [["--context", "stagin"], {}, 3, "'stagin', but this machine has only: default, staging, production"],
  [["--context"], {}, 2, "--context needs a value"],
])(
  "a command is refused before it connects if its choice of cluster is conflicting or invalid (flags: %j, environment: %j)",
  async (flags, env, code, message) => {
    const cli = (await twoClusters()).cli({ env });
    expect(await cli.run("stack", "ls", ...flags)).toBe(code);
    expect(cli.stderr).toContain(message);
    expect(cli.cluster).toBeUndefined();
  },
);

test.each([
  ["ssh://a", true],
  ["ssh+token://ci@a", true],
  ["https://a", true],
  ["unix:///run/davit.sock", false],
])("plans and questions name the cluster at %s: %s", (host, isNamed) => {
  expect(isNamedOrRemote({ host })).toBe(isNamed);
});

test("the context named in a Compose file overrides the CLI's current context, and the deploy plan shows the file's context", async () => {
  const cli = (await twoClusters(`x-davit: {context: staging}\n${WEB}`)).cli();
  expect(await cli.run("deploy", "--detach"), cli.stderr).toBe(0);
  expect(cli.screen).toMatch(/^cluster: staging \(ssh:\/\/root@staging.test\)\nshop: 2 changes/);
  expect(await cli.run("deploy", "--detach", "--host", STAGING)).toBe(0);
});

test.each([
  ["staging", ["--context", "production"], {}, "is for the context staging, but --context chooses production"],
  ["staging", [], { DAVIT_HOST: PRODUCTION }, "is for the context staging, but DAVIT_HOST chooses"],
  ["edge", [], {}, "the Compose file names the context 'edge'"],
  ['"${TARGET:-}"', [], {}, "x-davit.context: is empty"],
])(
  "a deploy is refused if the Compose file's context is empty, unknown or contradicted (context: %s, flags: %j, environment: %j)",
  async (name, flags, env, message) => {
    const clusters = await twoClusters(`x-davit: {context: ${name}}\n${WEB}`);
    const cli = clusters.cli({ env });
    expect(await cli.run("deploy", "--detach", ...flags)).not.toBe(0);
    expect(cli.stderr).toContain(message);
    expect(await clusters.client("GET /v1/stacks")).toEqual([]);
  },
);

test.each(["logs", "stop -d", "start -d", "restart -d", "down", "down web", "down -p other", "stack rollback"])(
  "davit %s uses the context of the folder's Compose file",
  async (command) => {
    const cli = (await twoClusters(`x-davit: {context: staging}\n${WEB}`)).cli();
    expect(await cli.run(...command.split(" ")), cli.stderr).toBe(3);
    expect(cli.cluster?.host).toBe(STAGING);
  },
);

test.each([
  ["service rollback shop_web", STAGING],
  ["stack rollback shop", STAGING],
  ["stack ls", STAGING],
  ["stack ls --context production", PRODUCTION],
  ["deploy -d -f other.yaml", PRODUCTION],
])(
  "in a folder whose Compose file names the context staging, the command davit %s connects to %s",
  async (command, host) => {
    const { cli, home } = await twoClusters(`x-davit: {context: staging}\n${WEB}`);
    writeFileSync(join(home, "other.yaml"), `name: other\n${WEB}`);
    const harness = cli();
    await harness.run(...command.split(" "));
    expect(harness.cluster?.host).toBe(host);
  },
);

test("`stack config` works even if the context named in the Compose file does not exist on this machine", async () => {
  const cli = (await twoClusters(`x-davit: {context: edge}\n${WEB}`)).cli();
  expect(await cli.run("stack", "config"), cli.stderr).toBe(0);
});

test("on a terminal, `stack rm` asks for confirmation only if a context selected the cluster, and the prompt names that context", async () => {
  const { cli, client } = await twoClusters();
  await cli().run("deploy", "--detach");
  const declining = cli({ answers: ["n"] });
  await declining.run("stack", "rm", "shop", "--volumes", "--detach");
  expect(declining.asked).toEqual(["[production] Remove shop and delete the data of the volumes? [y/N] "]);
  expect(await client("GET /v1/stacks")).toHaveLength(1);
  for (const [options, flags] of [
    [{ answers: [], env: { DAVIT_HOST: PRODUCTION } }, []],
    [{ answers: [] }, ["-y"]],
    [{}, []],
  ] as const) {
    await cli().run("deploy", "--detach");
    const remover = cli(options);
    expect(await remover.run("stack", "rm", "shop", "--detach", ...flags)).toBe(0);
    expect([remover.asked, await client("GET /v1/stacks")]).toEqual([[], []]);
  }
});

test("`context add` checks the address and token, and saves the token where only the user can read it", async () => {
  const { cli, url, tokenOf, file, home } = await twoClusters();
  const token = await tokenOf("viewer");
  for (const [stdin, args, message] of [
    ["", ["api", url], "needs a token"],
    ["wrong", ["api", url, "--token-stdin"], "cannot add the context api"],
    ["", ["api", url, "--token-stdin"], "standard input is empty"],
    [token, ["api", STAGING, "--token-stdin"], "takes no token"],
    ["", ["api", join(home, "none.sock")], "--skip-check adds it anyway"],
    ["", ["api", "./davit.sock"], "is not absolute"],
    ["", ["default", url], "is not a valid name"],
    ["", ["staging", PRODUCTION], "it already exists and points to ssh://root@staging.test"],
  ] as const) {
    const refused = cli({ stdin });
    expect(await refused.run("context", "add", ...args), message).not.toBe(0);
    expect(refused.stderr).toContain(message);
  }
  expect(readFileSync(file, "utf8")).not.toContain('"api"');
  const adder = cli({ stdin: `${token}\r\n`, env: { DAVIT_TOKEN: "of-another-cluster" } });
  expect(await adder.run("context", "add", "api", url, "--token-stdin"), adder.stderr).toBe(0);
  expect(statSync(file).mode & 0o777).toBe(0o600);
  await adder.run("context", "ls");
  await adder.run("context", "ls", "--json");
  expect(adder.stdout).toMatch(/ api +http:\S+ +saved\n\* production /);
  expect(adder.stdout).not.toContain(token);
});

test("after the current context is removed, commands use the coordinator on this machine", async () => {
  const cli = (await twoClusters()).cli();
  expect(await cli.run("context", "rm", "production", "typo")).toBe(3);
  expect(await cli.run("context", "rm", "production")).toBe(0);
  await cli.run("stack", "ls");
  expect(cli.cluster).toEqual({});
});

test("`context use` warns if an environment variable overrides the selected context", async () => {
  const cli = (await twoClusters()).cli({ env: { DAVIT_HOST: PRODUCTION } });
  await cli.run("context", "use", "staging");
  expect(cli.stderr).toContain("DAVIT_HOST is set in this shell and chooses the cluster instead");
});

test.each(["{", "[]", '{"contexts": [{"name": 1}]}'])(
  "when the contexts file contains %s, the CLI reports the file's path, and --host still works",
  async (text) => {
    const { cli, file } = await twoClusters();
    writeFileSync(file, text);
    const damaged = cli();
    expect(await damaged.run("stack", "ls")).toBe(2);
    expect(damaged.stderr).toContain(`cannot read ${file}`);
    expect(await damaged.run("stack", "ls", "--host", "/a.sock")).toBe(0);
  },
);

test("`context use` reports when it cannot save the contexts", async () => {
  const { cli, home } = await twoClusters();
  mkdirSync(join(home, "other"));
  writeFileSync(join(home, "other/davit"), "");
  const blocked = cli({ env: { XDG_CONFIG_HOME: join(home, "other") } });
  expect(await blocked.run("context", "use", "default")).not.toBe(0);
  expect(blocked.stderr).toContain("cannot write");
});
