// Tests how the agent finds the files in which it may authorize a one-time SSH key.

import { expect, test } from "vitest";
import { keysFilesOf } from "#workers/agent/volumes/base/one-time-keys.ts";

test.each([
  ["port 22\nauthorizedkeysfile .ssh/authorized_keys\n", ["/var/lib/davit-ssh/.ssh/authorized_keys"]],
  ["AuthorizedKeysFile /etc/ssh/keys/%u %h/keys\n", ["/etc/ssh/keys/davit", "/var/lib/davit-ssh/keys"]],
  ["", ["/var/lib/davit-ssh/.ssh/authorized_keys"]],
])("from the sshd settings %j, davit determines that the key files are %j", (settings, files) => {
  expect(keysFilesOf(settings)).toEqual(files);
});
