// Tests when restic's connection to an SFTP server is tried again. `ssh` and `sleep` are stand-ins.

import { afterAll, beforeEach, expect, test } from "vitest";
import { LocalNode } from "#test/coordinator/volumes/local-hosts.ts";
import script from "#workers/agent/volumes/backup/connect-sftp.sh" with { type: "text" };

const host = new LocalNode("n1");
const REFUSED = "ssh: connect to host backup port 22: Connection refused";

/** `ssh` echoes its input, or fails with the text of the file `error`. The wait ends that. Like rclone, its server sends no exit code. */
beforeEach(() => {
  host.reset();
  host.program("connect", script);
  host.program("ssh", "#!/bin/sh\n[ ! -e error ] || { cat error >&2; exit 255; }\ncat; exit 255\n");
  host.program("sleep", '#!/bin/sh\necho "waited $1" >&2; rm error\n');
});
afterAll(() => host.remove());

const connect = (): string => host.sh("echo request | PATH=$PWD/bin:$PATH connect answered ssh 2>&1 || echo code $?");

test("a connection waits out the limit of a server that has just answered, and loses no input", () => {
  expect(connect()).toBe("request\ncode 255");
  host.sh(`echo '${REFUSED}' >error`);
  expect(connect()).toBe("waited 31\nrequest\ncode 255");
});

test.each([
  ["has never answered", "", REFUSED],
  ["has answered long ago", "touch -d '2 minutes ago' answered", REFUSED],
  ["refuses the key", "touch answered", "Permission denied (publickey)."],
])("a connection fails at once if the server %s", (_case, before, error) => {
  host.sh(`echo '${error}' >error; ${before}`);
  expect(connect()).toBe(`${error}\ncode 255`);
});
