// Tests `davit docker` with a script in place of the docker command, and `davit docker serve` on a real socket.

import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { serve, until } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

async function setUp() {
  const { client } = await serve();
  const folder = mkdtempSync(join(tmpdir(), "davit-test-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const env = { PATH: folder, XDG_RUNTIME_DIR: folder, DOCKER_CONTEXT: "other" };
  return { folder, harness: () => new Harness({ client, cwd: folder, env }) };
}

test("davit docker passes all arguments to docker, sets only its own server, and returns docker's exit code", async () => {
  const { folder, harness } = await setUp();
  const script =
    '#!/bin/sh\ntest -S "${DOCKER_HOST#unix://}" && echo "$* [$DOCKER_CONTEXT] $DOCKER_HOST" >seen\nexit 7\n';
  writeFileSync(join(folder, "docker"), script, { mode: 0o755 });
  expect(await harness().run("docker", "service", "create", "--host", "a:1.1.1.1", "--help", "--", "-x")).toBe(7);
  const [seen, socket = ""] = readFileSync(join(folder, "seen"), "utf8").trim().split(" unix://");
  expect([seen, existsSync(socket)]).toEqual(["service create --host a:1.1.1.1 --help -- -x []", false]);
});

test("davit docker refuses flags that choose another server, and says if docker is not installed", async () => {
  const { harness } = await setUp();
  const [withFlag, withoutDocker] = [harness(), harness()];
  expect(await withFlag.run("docker", "-l", "debug", "--context", "other", "ps")).not.toBe(0);
  expect(withFlag.stderr).toContain("cannot pass --context to docker");
  expect(await withoutDocker.run("docker", "ps")).not.toBe(0);
  expect(withoutDocker.stderr).toContain("cannot run docker: it is not installed");
});

test("davit docker serve listens on a private socket until Ctrl-C, and replaces no other file or server", async () => {
  const { folder, harness } = await setUp();
  const [first, second] = [harness(), harness()];
  const path = join(folder, "davit-docker.sock");
  const ended = first.run("docker", "serve");
  await until(() => first.canInterrupt, 60_000);
  expect([first.stdout, statSync(path).mode & 0o777]).toEqual([`DOCKER_HOST=unix://${path}\n`, 0o600]);
  expect((await fetch("http://docker/_ping", { unix: path })).headers.get("api-version")).toBe("1.50");
  writeFileSync(join(folder, "file"), "data");
  for (const socket of [path, "file"]) expect(await second.run("docker", "serve", "--socket", socket)).not.toBe(0);
  expect(second.stderr).toMatch(/another program listens on it[^]*is not a socket/);
  first.interrupt();
  expect([await ended, existsSync(path)]).toEqual([0, false]);
});
