// Tests how the CLI reaches a coordinator over ssh://, against an SSH server on loopback.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { connectTo } from "../../src/cli/connect.ts";
import { makeKey, startFakeHost } from "../ssh/fake-host.ts";

test("when the coordinator's socket does not respond over SSH, the CLI treats it as unavailable, so that waiting commands retry", async () => {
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
  writeFileSync(join(home, ".ssh", "known_hosts"), `[127.0.0.1]:${port} ${host.hostKey}\n`);
  const address = { kind: "ssh", target: `root@127.0.0.1:${port}`, path: join(home, "davit.sock") } as const;
  const client = await connectTo(address, { HOME: home });
  await expect(client("GET /v1/health")).rejects.toMatchObject({
    code: "unavailable",
    hint: expect.stringContaining("start the coordinator") as unknown,
  });
});
