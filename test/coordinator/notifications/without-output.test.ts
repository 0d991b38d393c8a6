// Tests that a notification has no output of a container, a health check or a hook.

import { expect, test } from "vitest";
import { QUOTE_OUTPUT } from "#core/facts/services/quoted-output.ts";
import { composeMessage } from "#core/notifications/message.ts";
import { describeCommandFailure } from "#workers/agent/engine/run-command.ts";
import { findFailure } from "#workers/agent/volumes/backup/before-text.ts";
import { serviceDown } from "./problem-examples.ts";

function messageAbout(reason: string) {
  const problem = serviceDown("web", { reason });
  const entry = { problem, isPresent: true, sinceMs: 0, startedAt: "2026-03-01T02:14:03.000Z" };
  return composeMessage({ id: "msg_1", createdAt: "2026-03-01T02:15:20.000Z", coordinator: "manager" }, [
    { kind: "new", entry: { ...entry, occurrences: [], recentReportsMs: [] }, consequences: [] },
  ]);
}

test.each([
  ["web.1: unhealthy", ": pg_isready …: exit code 2: planted"],
  ["version 2 failed: web.1 on n1: unhealthy: GET :80/up: 500", " Internal Server Error: planted"],
  ["db.1: health check fails", ": planted\nplanted; it is not restarted because it has data"],
  ["web.1: post_start hook seed …: exit code 1", ": planted"],
  ["web.1: post_start hook seed: timed out after 300 s", ": planted"],
  ["the command before the backup failed with exit code 1", ": planted"],
  ["line 2 of the 'before' text failed with exit code 1", ": planted"],
  [
    "shop_db does not start on the restored files",
    ": planted. It did in an earlier trial. Its last output:\n  planted",
  ],
])("a notification ends the reason after `%s`, and names the command that shows the output", (words, output) => {
  const message = messageAbout(words + output);
  expect(JSON.stringify(message)).not.toContain("planted");
  expect(message.text).toContain(`Reason: ${words}. For the output, run \`davit status\``);
});

const hookFailure = (exitCode?: number): string =>
  describeCommandFailure("seed", { exitCode, output: "planted" }, 1_000);
const WRITTEN: Readonly<Record<keyof typeof QUOTE_OUTPUT, readonly string[]>> = {
  unhealthy: [QUOTE_OUTPUT.unhealthy("planted")],
  failingCheck: [QUOTE_OUTPUT.failingCheck("planted")],
  startHook: [hookFailure(1), hookFailure()].map(QUOTE_OUTPUT.startHook),
  backupHook: ["before", "after"].map((name) => QUOTE_OUTPUT.backupHook("planted", name, 1)),
  backupText: [QUOTE_OUTPUT.backupText("planted", findFailure("\ndavit: exit code 1 in line 2").failure ?? "")],
  trial: [QUOTE_OUTPUT.trial("planted", "shop_db")],
};

test.each(Object.values(WRITTEN).flat())("a notification lacks the output that davit quotes in `%s`", (reason) => {
  expect(JSON.stringify(messageAbout(reason))).not.toContain("planted");
});

test("a reason without such output stays whole", () => {
  const reason = "web.1: exit code 137: ended by SIGKILL";
  expect(messageAbout(reason).problems).toMatchObject([{ reason }]);
});
