// Tests how the CLI reaches a coordinator over ssh://, against an SSH server on loopback.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { connectTo, socketTarget } from "#cli/connection/connect.ts";
import { createClient } from "#client/client.ts";
import { INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { makeKey, startFakeHost } from "#test/ssh/fake-host.ts";

async function setUp(knownKey?: string) {
  const key = makeKey();
  const host = await startFakeHost({ authorized: [key.publicKey], allowsSocketForwarding: true });
  const home = mkdtempSync(join(tmpdir(), "davit-ssh-"));
  onTestFinished(async () => {
    await host.close();
    rmSync(home, { recursive: true });
  });
  const { port } = host.target;
  mkdirSync(join(home, ".ssh"));
  writeFileSync(join(home, ".ssh", "id_ed25519"), key.privateKey, { mode: 0o600 });
  writeFileSync(join(home, ".ssh", "known_hosts"), `[127.0.0.1]:${port} ${knownKey ?? host.hostKey}\n`);
  const address = { kind: "ssh", target: `root@127.0.0.1:${port}`, path: join(home, "davit.sock") } as const;
  return { address, home, port };
}

test("when the coordinator's socket does not respond over SSH, the CLI treats it as unavailable, so that waiting commands retry", async () => {
  const { address, home } = await setUp();
  const client = await connectTo(address, { HOME: home });
  await expect(client("GET /v1/health")).rejects.toMatchObject({
    code: "unavailable",
    hint: expect.stringContaining("start the coordinator") as unknown,
  });
});

test("with two addresses, a changed host key keeps its hint, which names the entry to remove", async () => {
  const { address, home, port } = await setUp(makeKey().publicKey);
  const client = await connectTo([{ kind: "socket", path: join(home, "gone.sock") }, address], { HOME: home });
  await expect(client("GET /v1/nodes")).rejects.toMatchObject({
    hint: expect.stringContaining(`ssh-keygen -R '[127.0.0.1]:${port}'`) as unknown,
  });
});

test("the only command for an installed coordinator that does not answer starts its service", async () => {
  const client = createClient({
    ...socketTarget(`${INSTALLED_DATA_DIR}/davit.sock`),
    socketPath: "/nonexistent/davit.sock",
  });
  await expect(client("GET /v1/health")).rejects.toMatchObject({
    hint: "start the coordinator: `sudo systemctl start davit`",
  });
});
