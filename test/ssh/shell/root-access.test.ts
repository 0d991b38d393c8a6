// Tests the classification of sudo's error messages. The messages come from the sources of sudo 1.9 and sudo-rs.

import { expect, onTestFinished, test } from "vitest";
import { DialPolicy } from "#ssh/connection/dial-policy.ts";
import { classifySudoError, findRootAccess } from "#ssh/shell/root-access.ts";
import { connectAsUser } from "#ssh/shell/user-connection.ts";
import { credentialsOf, makeKey, startFakeHost } from "../fake-host.ts";

test.each([
  ["password-needed", "sudo: a password is required"],
  ["password-needed", "sudo: interactive authentication is required"],
  ["wrong-password", "Sorry, try again.\nsudo: no password was provided\nsudo: 1 incorrect password attempt"],
  ["wrong-password", "sudo: Authentication failed, try again.\nsudo: maximum 3 incorrect authentication attempts"],
  ["refused", "admin is not in the sudoers file."],
  ["refused", "Sorry, user admin is not allowed to execute '/usr/bin/true' as root on web-1."],
  ["refused", "sudo: I'm sorry admin. I'm afraid I can't do that"],
  ["refused", "sudo: /etc/sudo.conf is owned by uid 1000, should be 0"],
])("a sudo failure is classified as %s when sudo prints: %s", (answer, said) => {
  expect(classifySudoError(said)).toBe(answer);
});

test.each([
  ['Please login as the user "ubuntu" rather than the user "root".', "write ubuntu@ in place of root@"],
  ["This account is currently not available.", "`ssh HOST true`"],
])("the error repeats a host that answers every command with: %s", async (output, hint) => {
  const key = makeKey();
  const host = await startFakeHost({ authorized: [key.publicKey], onCommand: () => `${output}\n\n` });
  onTestFinished(() => host.close());
  const login = { ...host.target, ...credentialsOf(key), jump: [], knownHosts: [], acceptNewHostKey: true };
  const result = await findRootAccess(await connectAsUser(login, new DialPolicy()), undefined);
  expect(result).toHaveProperty("problem.message", expect.stringContaining(output));
  expect(result).toHaveProperty("problem.hint", expect.stringContaining(hint));
});
