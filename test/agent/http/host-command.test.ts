// Tests the commands that the coordinator runs on a node's host through the agent.

import { expect, test } from "vitest";
import { runHostCommand } from "#workers/agent/http/host-command.ts";

async function* body(head: object | string, ...input: readonly string[]): AsyncGenerator<Uint8Array> {
  const line = typeof head === "string" ? head : `${JSON.stringify(head)}\n`;
  // split into chunks at arbitrary points
  for (const piece of line.match(/[^]{1,7}/g) ?? []) yield Buffer.from(piece);
  for (const text of input) yield Buffer.from(text);
}

test("a host command receives its input and returns its stdout, stderr and exit code", async () => {
  const script = 'cat; echo "$1" >&2; exit 3';
  const end = await runHostCommand(
    body({ argv: ["sh", "-c", script, "x", "a b"], timeoutMs: 5_000 }, "one\n", "two\n"),
  );
  expect(end).toEqual({ exitCode: 3, stdout: "one\ntwo\n", stderr: "a b\n" });
});

test("a host command returns an exit code even if it ignores its input, hangs or does not exist", async () => {
  const large = "x".repeat(1_000_000);
  expect(await runHostCommand(body({ argv: ["true"], timeoutMs: 5_000 }, large, large))).toMatchObject({ exitCode: 0 });
  expect(await runHostCommand(body({ argv: ["sleep", "60"], timeoutMs: 50 }))).toMatchObject({ exitCode: 124 });
  expect(await runHostCommand(body({ argv: ["/no/such"], timeoutMs: 5_000 }, "x"))).toMatchObject({ exitCode: 127 });
});

test.each([
  [""],
  ["{}\n"],
  ['{"argv":[],"timeoutMs":1}\n'],
  ['{"argv":["true"]}\n'],
  ['{"argv":["true"],"timeoutMs":5}'],
])("the agent refuses the malformed request %j to run a command on its host", async (head) => {
  await expect(runHostCommand(body(head))).rejects.toMatchObject({ code: "invalid_input" });
});
