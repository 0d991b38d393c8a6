// Runs the real script that restricts what the cluster's key may do on a node.

import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { SSH_COMMAND_SCRIPT } from "#ssh/install/access.ts";

test.each(["", "id", "davit remove everything"])(
  "the cluster's SSH key is not allowed to run the command '%s' on a node",
  (command) => {
    const env = { PATH: process.env["PATH"], SSH_ORIGINAL_COMMAND: command };
    expect(spawnSync("sh", ["-c", SSH_COMMAND_SCRIPT], { env, encoding: "utf8" })).toMatchObject({
      status: 126,
      stdout: "",
      stderr: "this key opens streams to the agent only\n",
    });
  },
);
