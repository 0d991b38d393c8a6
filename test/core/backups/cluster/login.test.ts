// Tests how the failure to open the cluster's repository is explained.

import { expect, test } from "vitest";
import { accessError } from "#core/backups/cluster/login.ts";

test.each([
  ["subprocess ssh: anne@nas: Permission denied (publickey,password).; Fatal: EOF", "the server refuses the login"],
  ["Fatal: create repository at sftp:davit:/a failed: permission denied", "the login may not create this folder"],
  ["Access Denied.", "Access Denied."],
])("the failure '%s' names the repository, the host and the cause", (failure, cause) => {
  expect(accessError("sftp:anne@nas:/a", "n1", failure).message).toBe(`cannot open sftp:anne@nas:/a from n1: ${cause}`);
});
