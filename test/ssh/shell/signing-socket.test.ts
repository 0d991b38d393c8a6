// Tests that a login works with only public keys and the socket on which another process signs.

import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createAgent } from "ssh2";
import { expect, onTestFinished, test } from "vitest";
import type { Credentials } from "#ssh/base/target.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { serveAsAgent } from "#ssh/keys/agent-protocol.ts";
import { collectOffers } from "#ssh/keys/offers.ts";
import { connectAsUser } from "#ssh/shell/user-connection.ts";
import { makeKey, startFakeHost } from "../fake-host.ts";

async function serve(credentials: Credentials): Promise<string> {
  const offers = await collectOffers({ user: "root", host: "localhost", port: 22 }, credentials);
  const path = join(mkdtempSync(join(tmpdir(), "davit-sign-")), "agent.sock");
  const server = createServer((stream) => void serveAsAgent(stream, () => offers));
  await new Promise<void>((resolve) => void server.listen(path, resolve));
  onTestFinished(() => void server.close());
  return path;
}

test.each(["ed25519", "ecdsa", "rsa"])(
  "the socket signs a login with an %s key from a file or an agent",
  async (type) => {
    const file = join(mkdtempSync(join(tmpdir(), "davit-sign-")), "key");
    execFileSync("ssh-keygen", [
      "-q",
      "-t",
      type,
      ...(type === "rsa" ? ["-b", "2048"] : []),
      "-N",
      "",
      "-C",
      "",
      "-f",
      file,
    ]);
    const identities = [readFileSync(`${file}.pub`, "utf8").trim()];
    const host = await startFakeHost({ authorized: identities });
    onTestFinished(() => host.close());
    const fromFile = await serve({ identities: [readFileSync(file, "utf8")] });
    for (const agentSocket of [fromFile, await serve({ identities: [], agentSocket: fromFile })]) {
      const login = { ...host.target, identities, agentSocket, jump: [], knownHosts: [], acceptNewHostKey: true };
      const connection = await connectAsUser(login, new DialPolicy());
      connection.close();
      expect(connection.hostKey).toBe(host.hostKey);
    }
  },
);

test("the socket does not sign with a key of the agent that IdentitiesOnly excludes", async () => {
  const [named, other] = [makeKey(), makeKey()];
  const agentSocket = await serve({ identities: [named.privateKey, other.privateKey] });
  const agent = createAgent(await serve({ identities: [named.publicKey], identitiesOnly: true, agentSocket }));
  const error = await new Promise((resolve) => agent.sign(other.publicKey, Buffer.from("data"), {}, resolve));
  expect(error).toBeInstanceOf(Error);
});
