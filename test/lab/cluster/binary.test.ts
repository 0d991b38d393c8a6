// Tests the built binary without hosts, for bugs that exist only in the packed executable and not in the sources.

import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { TokenCreated } from "#contract/access/access.ts";
import type { VersionView } from "#contract/cluster/system.ts";
import { BINARY, CoordinatorProcess } from "../harness/cluster.ts";
import { runOrThrow, runCommand } from "../harness/run-command.ts";

test("during an upgrade, two binaries fit into the 300 MiB that a joining host must have free in /usr", () => {
  expect(2 * statSync(BINARY).size).toBeLessThan(300 * 1024 * 1024);
});

describe("the binary in a project folder", () => {
  const folder = mkdtempSync(join(tmpdir(), "davit-project-"));
  /** Each script of the project appends its name to this file when it runs. */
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
    // an optional dependency that packages bundled in davit try to load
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

  /** Clears the test runner's own settings, so that only the folder's files could affect davit. */
  const env = { DAVIT_HOST: undefined, DAVIT_LOG: undefined, NODE_ENV: undefined };

  test("`stack config` reads Compose variables literally from .env, and ignores other env files and the project's scripts", async () => {
    const result = await runCommand([BINARY, "stack", "config", "--json"], { cwd: folder, env });
    expect(result.stderr).toBe("");
    expect(existsSync(ran)).toBe(false);
    expect(result.stdout).toContain("$2a$08$abcdefgh");
    expect(result.stdout).toContain("one#two");
    expect(result.stdout).toContain("example/app:staging");
  });

  test("`stack config` reads the file of --env-file instead of .env", async () => {
    const argv = [BINARY, "stack", "config", "--env-file", "release.env"] as const;
    expect((await runCommand(argv, { cwd: folder, env })).stdout).toContain("example/app:release");
  });

  test("`stack config` bundles a function without running the preload, plugins and macros of bunfig.toml", async () => {
    const result = await runCommand([BINARY, "stack", "config"], { cwd: join(folder, "hello"), env });
    expect(result).toMatchObject({ exitCode: 0, stderr: "" });
    expect(existsSync(ran)).toBe(false);
  });

  test("a coordinator started in a project folder runs none of the project's code and reads none of its settings", async () => {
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

  test("an agent started in a project folder runs none of the project's code and reads none of its settings", async () => {
    // use an empty config directory, so that no agent starts if this machine is a node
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
    // as after a machine crash: the newest changes are only in the write-ahead log
    await first.kill();
  });
  afterAll(() => rmSync(folder, { recursive: true, force: true }));

  test("a coordinator started from a backup has the original tokens, registry logins and keys", async () => {
    const dataDir = join(folder, "second");
    mkdirSync(dataDir, { mode: 0o700 });
    await runOrThrow(["tar", "-xzf", file, "-C", dataDir]);
    const second = new CoordinatorProcess(dataDir, ["--listen", address]);
    await second.start();
    const env = { DAVIT_HOST: `http://${address}`, DAVIT_TOKEN: token };
    expect(await second.must(["registry", "ls"], { env })).toContain("ann");
    // the epoch continues from the backup, which distinguishes the new coordinator from the old one
    expect((await second.get<VersionView>("/v1/version")).epoch).toBe(2);
    await second.stop();
    expect(statSync(join(dataDir, "secret.key")).mode & 0o777).toBe(0o600);
  });

  test.each([
    [["secret.key"], "davit.db is missing"],
    [["secret.key", "davit.db"], "davit.db-wal is missing"],
    [["davit.db", "davit.db-wal"], "secret.key is missing"],
  ])(
    "the coordinator refuses to start from a data directory that contains only the files %j, and names the missing file",
    async (kept, problem) => {
      const dataDir = mkdtempSync(join(folder, "part-"));
      for (const name of kept) cpSync(join(first.dataDir, name), join(dataDir, name));
      // systemd restarts a failed unit, so the second start must fail in the same way
      for (const _ of [1, 2]) {
        const result = await runCommand([BINARY, "up", "--data-dir", dataDir, "--listen", "off"], {
          timeoutMs: 20_000,
        });
        expect(result).toMatchObject({ exitCode: 1, stderr: expect.stringContaining(problem) });
      }
    },
  );
});

test("the binary contains no node_modules path of the machine that built it", () => {
  expect(readFileSync(BINARY).includes(join(import.meta.dirname, "../../../node_modules"))).toBe(false);
});
