// Tests when a request to a coordinator on another machine contains a private key.

import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { JoinProgressPrinter } from "#cli/operations/nodes/join-progress.ts";
import { JoinPrompts } from "#cli/operations/nodes/join-prompts.ts";
import { UserKeys } from "#cli/operations/nodes/user-keys.ts";
import type { JoinRequest } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { withTemporaryKey } from "#ssh/shell/temporary-key.ts";
import { connectAsUser } from "#ssh/shell/user-connection.ts";
import { makeKey, startFakeHost } from "#test/ssh/fake-host.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";

const { privateKey, publicKey } = makeKey();
/** This is the coordinator's own machine, so the command line does not try to log in. */
const REQUEST = {
  user: "admin",
  host: "127.0.0.1",
  port: 22,
  identities: [privateKey],
  jump: [],
  knownHosts: [],
  acceptNewHostKey: false,
};
const HTTPS = { DAVIT_HOST: "https://davit.test" };

const echo = (request: JoinRequest): Promise<JoinRequest> => Promise.resolve(request);

function keysFor(options: HarnessOptions, areNamed = false): UserKeys {
  const context = { ...new Harness(options).context(), isCoordinatorLocal: () => false };
  return new UserKeys(context, new JoinPrompts(context, new JoinProgressPrinter(context)), areNamed);
}

async function overSsh(): Promise<HarnessOptions> {
  const host = await startFakeHost({ authorized: [publicKey], onCommand: () => "folder\n", acceptsListeners: true });
  onTestFinished(() => host.close());
  const home = mkdtempSync(join(tmpdir(), "davit-keys-"));
  mkdirSync(join(home, ".ssh"));
  writeFileSync(join(home, ".ssh/id_ed25519"), privateKey);
  writeFileSync(join(home, ".ssh/known_hosts"), `127.0.0.1 ${host.hostKey}\n`);
  return { env: { HOME: home, DAVIT_HOST: `ssh://root@127.0.0.1:${host.target.port}` } };
}

test("over ssh:// the request has only the public key and a socket, even with --identity", async () => {
  const sent = await keysFor(await overSsh(), true).use(REQUEST, echo);
  expect(sent).toEqual({
    ...REQUEST,
    identities: [publicKey.trim()],
    identitiesOnly: true,
    agentSocket: expect.stringMatching(/agent\.sock$/) as unknown,
  });
});

test("if the primary does not find the socket, a user who declines keeps the key", async () => {
  const send = (): Promise<never> => Promise.reject(new DavitError("ssh_failed", "no key", { kind: "no_ssh_key" }));
  const keys = keysFor({ ...(await overSsh()), answers: ["n"] });
  await expect(keys.use(REQUEST, send)).rejects.toThrow("nothing was changed");
});

test("if there is no other way, a key is sent only after one yes, or if --identity names it", async () => {
  await expect(keysFor({ env: HTTPS, answers: ["n"] }).use(REQUEST, echo)).rejects.toThrow("nothing was changed");
  await expect(keysFor({ env: HTTPS }).use(REQUEST, echo)).rejects.toMatchObject({ kind: "ssh_keys_sent" });
  const agreed = keysFor({ env: HTTPS, answers: ["y"] });
  for (const keys of [agreed, agreed, keysFor({ env: HTTPS }, true)])
    expect(await keys.use(REQUEST, echo)).toEqual(REQUEST);
});

test("a temporary key is authorized on the host, and sent instead of the user's", async () => {
  const host = await startFakeHost({ authorized: [publicKey], onCommand: () => "added\n" });
  onTestFinished(() => host.close());
  const request = { ...REQUEST, ...host.target, acceptNewHostKey: true };
  const { identities } = await withTemporaryKey(await connectAsUser(request, new DialPolicy()), request, echo);
  expect(identities).toEqual([expect.stringContaining("PRIVATE KEY")]);
  expect(identities).not.toContain(privateKey);
  expect(host.commands.join()).toContain("davit-temporary");
});
