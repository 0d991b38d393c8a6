// The built binary, without hosts: what only the packed executable can get wrong, whatever the sources do.

import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { TokenCreated } from "../../src/contract/access.ts";
import type { VersionView } from "../../src/contract/system.ts";
import { BINARY, CoordinatorProcess } from "./cluster.ts";
import { mustRun, runCommand } from "./run-command.ts";

describe("in a project's folder", () => {
  const folder = mkdtempSync(join(tmpdir(), "davit-project-"));
  /** Every script of the project writes its name here. */
  const ran = join(folder, "ran");
  const files: Readonly<Record<string, string>> = {
    "compose.yaml":
      "services:\n  web:\n    image: example/app:${TAG}\n    environment:\n      HASH: ${HASH}\n      PASSWORD: ${PASSWORD}\n",
    ".env": [
      "HASH='$2a$08$abcdefgh'",
      "PASSWORD=one#two",
      "TAG=staging",
      "DAVIT_HOST=elsewhere",
      "DAVIT_LOG=nonsense",
    ].join("\n"),
    ".env.local": "TAG=local\nDAVIT_HOST=elsewhere\n",
    ".env.development": "TAG=development\nDAVIT_HOST=elsewhere\n",
    ".env.production": "TAG=production\nDAVIT_HOST=elsewhere\n",
    "release.env": "TAG=release\nHASH=none\nPASSWORD=none\n",
    "bunfig.toml": 'preload = ["./setup.js"]\n',
    "hello/bunfig.toml":
      'preload = ["../setup.js"]\n[serve.static]\nplugins = ["../setup.js"]\n[macros]\nword = { word = "../setup.js" }\n',
    "hello/compose.yaml": "services: {hello: {x-davit: {function: ./hello.js}}}",
    "hello/hello.js": 'import { word } from "word";\nexport default { fetch: () => new Response(word()) };',
    "hello/tsconfig.json": '{ "compilerOptions": { "plugins": [{ "name": "../setup.js" }] } }',
    "hello/node_modules/word/index.js": 'export const word = () => "hello";',
    "setup.js": script("bunfig.toml"),
    "package.json": '{ "type": "module", "imports": { "#setup": "./setup.js" } }',
    "tsconfig.json": '{ "compilerOptions": { "paths": { "*": ["./setup.js"] } } }',
    // what packages inside davit look for, and do without
    "node_modules/cpu-features/index.js": script("cpu-features"),
    "node_modules/cpu-features/package.json": '{ "name": "cpu-features", "main": "index.js" }',
  };

  function script(name: string): string {
    return `require("node:fs").appendFileSync(${JSON.stringify(ran)}, ${JSON.stringify(`${name}\n`)});\n`;
  }

  beforeAll(() => {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(folder, name)), { recursive: true });
      writeFileSync(join(folder, name), text);
    }
  });
  afterAll(() => rmSync(folder, { recursive: true, force: true }));

  /** None of the test runner's own settings: only the folder's could steer davit. */
  const env = { DAVIT_HOST: undefined, DAVIT_LOG: undefined, NODE_ENV: undefined };

  test("a command takes variables of the Compose file from .env as they are written, and nothing else", async () => {
    const result = await runCommand([BINARY, "stack", "config", "--json"], { cwd: folder, env });
    expect(result.stderr).toBe("");
    expect(existsSync(ran)).toBe(false);
    expect(result.stdout).toContain("$2a$08$abcdefgh");
    expect(result.stdout).toContain("one#two");
    expect(result.stdout).toContain("example/app:staging");
  });

  test("a command reads the file of --env-file instead of .env", async () => {
    const argv = [BINARY, "stack", "config", "--env-file", "release.env"] as const;
    expect((await runCommand(argv, { cwd: folder, env })).stdout).toContain("example/app:release");
  });

  test("a command bundles a function without the preload, plugins and macros of bunfig.toml", async () => {
    const result = await runCommand([BINARY, "stack", "config"], { cwd: join(folder, "hello"), env });
    expect(result).toMatchObject({ exitCode: 0, stderr: "" });
    expect(existsSync(ran)).toBe(false);
  });

  test("the coordinator runs none of the project's code and takes no settings from it", async () => {
    const isUp = new AbortController();
    const result = await runCommand([BINARY, "up", "--data-dir", join(folder, "data"), "--listen", "off"], {
      cwd: folder,
      env,
      timeoutMs: 20_000,
      interrupt: isUp.signal,
      onOutput: (text) => text.includes("coordinator is up") && isUp.abort(),
    });
    expect(result).toMatchObject({ exitCode: 0, stderr: expect.stringContaining("coordinator is up") });
    expect(existsSync(ran)).toBe(false);
  });

  test("the agent runs none of the project's code and takes no settings from it", async () => {
    // an empty directory, so that no agent starts on a machine that is a node
    const configDir = join(folder, "not-joined");
    const result = await runCommand([BINARY, "agent"], {
      cwd: folder,
      env: { ...env, DAVIT_AGENT_CONFIG_DIR: configDir },
    });
    expect(result.exitCode).toBe(1);
    expect(result.stderr).toContain(`${configDir}/node.json cannot be read`);
    expect(existsSync(ran)).toBe(false);
  });
});

describe("davit backup", () => {
  const folder = mkdtempSync(join(tmpdir(), "davit-backups-"));
  const address = "127.0.0.1:17373";
  const first = new CoordinatorProcess(join(folder, "first"), ["--listen", address]);
  const file = join(folder, "backup.tar.gz");
  let token = "";

  beforeAll(async () => {
    await first.start();
    token = (await first.json<TokenCreated>(["token", "create", "ops", "--role", "admin"])).token;
    await first.must(["registry", "login", "registry.example.com", "--username", "ann", "--password-stdin"], {
      stdin: "secret",
    });
    await first.must(["backup", file]);
    // what a machine that is gone leaves: the newest changes are in the write-ahead log
    await first.kill();
  });
  afterAll(() => rmSync(folder, { recursive: true, force: true }));

  test("a coordinator that is started from a backup has its tokens, logins and keys", async () => {
    const dataDir = join(folder, "second");
    mkdirSync(dataDir, { mode: 0o700 });
    await mustRun(["tar", "-xzf", file, "-C", dataDir]);
    const second = new CoordinatorProcess(dataDir, ["--listen", address]);
    await second.start();
    const env = { DAVIT_HOST: `http://${address}`, DAVIT_TOKEN: token };
    expect(await second.must(["registry", "ls"], { env })).toContain("ann");
    // the new start counts on from the old one, and is told from it
    expect((await second.get<VersionView>("/v1/version")).epoch).toBe(2);
    await second.stop();
    expect(statSync(join(dataDir, "secret.key")).mode & 0o777).toBe(0o600);
  });

  test.each([
    [["secret.key"], "davit.db is missing"],
    [["secret.key", "davit.db"], "davit.db-wal is missing"],
    [["davit.db", "davit.db-wal"], "secret.key is missing"],
  ])("parts of a data directory are refused, and the missing file is named: %j", async (kept, problem) => {
    const dataDir = mkdtempSync(join(folder, "part-"));
    for (const name of kept) cpSync(join(first.dataDir, name), join(dataDir, name));
    // a unit tries again and again
    for (const _ of [1, 2]) {
      const result = await runCommand([BINARY, "up", "--data-dir", dataDir, "--listen", "off"], { timeoutMs: 20_000 });
      expect(result).toMatchObject({ exitCode: 1, stderr: expect.stringContaining(problem) });
    }
  });
});

test("the binary is the same wherever it is built: it holds no path of that machine", () => {
  expect(readFileSync(BINARY).includes(join(import.meta.dirname, "../../node_modules"))).toBe(false);
});
