// Tests running real programs on the host. Every call must return, whatever the program does.

import { expect, test } from "vitest";
import { runOnHost } from "#workers/agent/os/run-command.ts";

test("running a host program returns its stdout, stderr and exit code", async () => {
  expect(await runOnHost(["sh", "-c", "cat; echo bad >&2; exit 3"], { stdin: "in" })).toEqual({
    exitCode: 3,
    stdout: "in",
    stderr: "bad\n",
  });
});

test("running a host program that does not exist returns exit code 127", async () => {
  expect(await runOnHost(["davit-no-such-program"])).toMatchObject({ exitCode: 127 });
});

test.each([
  ["that does not end", "echo begun; exec sleep 10"],
  ["that has ended, and whose child keeps its output", "echo begun; sleep 10 & exit 0"],
  ["that does not end, and whose child keeps its output", "sleep 10 & echo begun; wait"],
])("a host program times out with exit code 124 (case: a program %s)", async (_, script) => {
  const end = await runOnHost(["sh", "-c", script], { timeoutMs: 1_000 });
  expect(end).toEqual({ exitCode: 124, stdout: "begun\n", stderr: "timed out after 1 s" });
});
