// Tests how the CLI reads Compose files, and its messages and exit codes for input that it cannot use.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../harness.ts";
import { folderWith, shop } from "./running-shop.ts";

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
    const { createClient } = await import("#client/client.ts");
    const cli = new Harness({ client: createClient({ kind: "socket", socketPath: "/nonexistent/davit.sock" }) });
    expect(await cli.run("node", "ls", "--json")).toBe(5);
    expect(JSON.parse(cli.stderr)).toMatchObject({
      error: { code: "unavailable", hint: expect.stringContaining("davit up") },
    });
    expect(cli.stdout).toBe("");
  });
});
