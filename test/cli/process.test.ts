// Runs the CLI as a separate process to test its behaviour with pipes, without a terminal, and with invalid settings.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";

const MAIN = join(import.meta.dirname, "../../src/main.ts");
const SERVICES = 490;

function folderWithLargeFile(): string {
  const folder = mkdtempSync(join(tmpdir(), "davit-process-"));
  const services = Array.from({ length: SERVICES }, (_, at) => `  service-${at}: {image: "web:v1"}\n`);
  writeFileSync(join(folder, "compose.yaml"), `name: large\nservices:\n${services.join("")}`);
  return folder;
}

function shell(script: string, cwd: string, env: Readonly<Record<string, string>> = {}) {
  const { PATH = "" } = process.env;
  const child = Bun.spawnSync(["bash", "-o", "pipefail", "-c", script], {
    cwd,
    stdin: "ignore",
    env: { PATH, HOME: cwd, DAVIT: `${process.execPath} ${MAIN}`, ...env },
  });
  return { code: child.exitCode, stdout: child.stdout.toString(), stderr: child.stderr.toString() };
}

test("large CLI output arrives complete even when the pipe is read slowly", () => {
  const { code, stdout } = shell("$DAVIT stack config --json | (sleep 0.3; cat)", folderWithLargeFile());
  expect(code).toBe(0);
  expect(
    (JSON.parse(stdout) as { readonly stack: { readonly services: readonly unknown[] } }).stack.services,
  ).toHaveLength(SERVICES);
});

test("the CLI exits silently with 0 when the reader closes the pipe", () => {
  const { code, stdout, stderr } = shell("$DAVIT stack config --json | head -1", folderWithLargeFile());
  expect({ code, stdout, stderr }).toEqual({ code: 0, stdout: "{\n", stderr: "" });
});

test.each(["--version", "stack config", "up --check"])(
  "`davit %s` fails when its output meets a full disk",
  (words) => {
    const { code, stderr } = shell(`$DAVIT ${words} > /dev/full`, folderWithLargeFile());
    expect(code).toBe(1);
    expect(stderr).toMatch(/^davit: cannot write to standard output: the disk is full\n {2}hint: do not use .*\n$/);
  },
);

test("a CLI command fails if its output is cut off midway, and with --json it reports that error as JSON", () => {
  const { code, stderr } = shell("ulimit -f 2; $DAVIT stack config --json > cut.json", folderWithLargeFile());
  expect(code).toBe(1);
  expect(JSON.parse(stderr)).toMatchObject({ error: { message: expect.stringContaining("standard output: EFBIG") } });
});

test("the exit code reports a failure also when standard error is on a full disk", () => {
  const cwd = folderWithLargeFile();
  expect(shell("$DAVIT stack config > /dev/full 2>&1", cwd).code).toBe(1);
  expect(shell("$DAVIT node ls > /dev/full 2>&1", cwd).code).toBe(5);
});

test("without a terminal the CLI prints no colours and fails instead of waiting at a prompt", () => {
  const cwd = mkdtempSync(join(tmpdir(), "davit-process-"));
  const { code, stdout, stderr } = shell("$DAVIT registry login registry.test", cwd);
  expect({ code, stdout }).toEqual({ code: 2, stdout: "" });
  expect(stderr).toMatch(/^davit: cannot log in to registry\.test: no user name was given\n {2}hint: .*\n$/);
  expect(stderr).not.toContain("\u001b");
});

test("the CLI exits with 2 for an invalid DAVIT_HOST, and with 5 when the coordinator is not running", () => {
  const cwd = mkdtempSync(join(tmpdir(), "davit-process-"));
  expect(shell("$DAVIT node ls", cwd, { DAVIT_HOST: "nonsense" })).toMatchObject({ code: 2 });
  const absent = shell("$DAVIT node ls", cwd);
  expect(absent.code).toBe(5);
  expect(absent.stderr).toContain(`the coordinator does not answer at ${cwd}/.local/share/davit/davit.sock`);
  expect(shell("$DAVIT node ls", cwd, { DAVIT_HOST: "http://127.0.0.1:1" }).stderr).toContain("set DAVIT_TOKEN");
});

test("the CLI warns that DAVIT_TOKEN is not used for the coordinator's socket", () => {
  const cwd = mkdtempSync(join(tmpdir(), "davit-process-"));
  const stderrWith = (env: Record<string, string>) => shell("$DAVIT node ls", cwd, env).stderr;
  expect(stderrWith({ DAVIT_TOKEN: "t" })).toContain("warning: DAVIT_TOKEN is not used");
  expect(stderrWith({ DAVIT_TOKEN: "t", DAVIT_HOST: "http://127.0.0.1:1" })).not.toContain("warning");
});

test("`davit up` suggests `davit deploy` when given docker compose arguments, and `davit up --check` reports whether its options are valid", () => {
  const cwd = folderWithLargeFile();
  for (const words of ["-d", "compose.yaml"]) {
    const { code, stderr } = shell(`$DAVIT up ${words}`, cwd);
    expect([code, stderr]).toEqual([2, expect.stringMatching(/^davit: .*\n {2}hint: .* davit deploy -[df]/)]);
  }
  expect(shell("$DAVIT up --check --data-dir new", cwd)).toMatchObject({ code: 0, stdout: "the options are valid\n" });
  const wrong = shell("$DAVIT up --check --data-dir compose.yaml", cwd);
  expect(wrong).toMatchObject({ code: 2, stdout: "", stderr: expect.stringContaining("it is a file") });
});
