// Tests how many sessions the search for a socket on another machine occupies.

import { expect, onTestFinished, test } from "vitest";
import { findRemoteSocket } from "#cli/connection/remote-socket.ts";
import { INSTALLED_SOCKET } from "#ssh/base/paths.ts";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { connectAsUser } from "#ssh/shell/user-connection.ts";
import { credentialsOf, makeKey, startFakeHost } from "#test/ssh/fake-host.ts";

const SUDO_SOCKET = "/run/davit-sudo.a1b2c3/davit.sock";
const OPENED_BY_SUDO = `denied\n${SUDO_SOCKET}\n`;

/** Connects to a host that gives these answers to its commands, in order. */
async function hostAnswering(...answers: string[]) {
  const key = makeKey();
  const host = await startFakeHost({
    authorized: [key.publicKey],
    allowsSocketForwarding: false,
    onCommand: () => answers.shift() ?? "",
  });
  onTestFinished(() => host.close());
  const login = { ...host.target, ...credentialsOf(key), jump: [], knownHosts: [], acceptNewHostKey: true };
  const connection = await connectAsUser(login, new DialPolicy());
  return { commands: host.commands, find: (path: string) => findRemoteSocket(connection, path) };
}

test("sudo runs once for the installed socket, whether its path is given or not", async () => {
  const { commands, find } = await hostAnswering(OPENED_BY_SUDO, OPENED_BY_SUDO);
  const paths = [...(await Promise.all([find(INSTALLED_SOCKET), find("")])), await find("")];
  expect([paths, commands.length]).toEqual([[SUDO_SOCKET, SUDO_SOCKET, SUDO_SOCKET], 1]);
});

test("a socket that was missing, or that sudo could not open, is looked for again", async () => {
  const { find } = await hostAnswering("", "denied\n", OPENED_BY_SUDO);
  expect(await find(INSTALLED_SOCKET)).toBe(INSTALLED_SOCKET);
  await expect(find("")).rejects.toMatchObject({ code: "forbidden" });
  expect(await find("")).toBe(SUDO_SOCKET);
});
