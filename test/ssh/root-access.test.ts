// Tests the classification of sudo's error messages. The messages come from the sources of sudo 1.9 and sudo-rs.

import { expect, test } from "vitest";
import { classifySudoError } from "../../src/ssh/root-access.ts";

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
