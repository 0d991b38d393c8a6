// Tests the lines that a waiting command shows, on a terminal and in a pipe.

import { expect, test } from "vitest";
import { ProgressPrinter } from "#cli/operations/wait/progress.ts";
import { statusOf, waitReasonOf } from "#cli/operations/wait/service-status.ts";
import { Harness } from "../../harness.ts";
import { renderScreen } from "../../screen.ts";
import { progressView, taskView } from "../../views.ts";

const DONE = { state: "converged", done: true, healthy: 2, updated: 2, message: "every task is healthy" } as const;
const waitingWith = (reason: string) =>
  progressView("db", { tasks: [taskView("db.1", { state: "preparing", reason })] });

function start(isTerminal: boolean) {
  const cli = new Harness({ isTerminal });
  return { cli, printer: new ProgressPrinter(cli.context()), screen: () => renderScreen(cli.screen) };
}

test("a pipe gets a reason once the service is late, and none for a service that only waits for it", () => {
  const { cli, printer } = start(false);
  const web = progressView("web", {
    awaitedDependency: "db",
    message: "waiting for its dependency db: none of its tasks is healthy yet",
  });
  printer.show([waitingWith("downloading the image: 1 MiB"), web]);
  cli.elapse(9_000);
  expect(cli.stderr).toBe("");
  cli.elapse(2_000);
  printer.show([waitingWith("downloading the image: 2 MiB"), web]);
  cli.elapse(60_000);
  expect(cli.stderr).toBe("  … db   1 of 2 healthy  db.1 on n1: downloading the image: 1 MiB\n");
  printer.show([progressView("db", DONE), web]);
  expect(cli.stderr).toMatch(/✓ db .* 71.0 s\n {2}… web {2}waiting for db .*healthy yet\n$/);
});

test("a terminal shows the whole reason of a late service within its width, and takes it back", () => {
  const { cli, printer, screen } = start(true);
  printer.show([waitingWith(`\u001b[2J${"a long reason ".repeat(12)}ends`)]);
  expect(screen()).toBe("  … db  1 of 2 healthy\n");
  cli.elapse(3_000);
  expect(screen()).toMatch(/^.*\n {6}db.1 on n1: a long.*\n.*\n.* ends\n$/);
  expect(screen()).not.toMatch(/.{80}/);
  printer.finish([progressView("db", DONE)], "");
  cli.elapse(3_000);
  expect(screen()).toBe("  ✓ db  2 of 2 healthy on n1   3.0 s\n");
});

test("with more services than rows, a terminal shows the unfinished ones, and all at the end", () => {
  const { printer, screen } = start(true);
  const done = Array.from({ length: 40 }, (_, index) => progressView(`s${index}`, DONE));
  printer.show([...done, progressView("web")]);
  expect(screen()).toBe("  40 of 41 are done\n  … web  1 of 2 healthy\n");
  printer.finish([...done, progressView("web", DONE)], "");
  expect(screen()).toMatch(/^( {2}✓ .*\n){41}$/);
});

test("a failed service's line gives the reason unless the command's error does", () => {
  const { cli, printer } = start(false);
  const views = ["a", "b"].map((name) => progressView(name, { ...DONE, ok: false, message: `${name} broke` }));
  printer.finish(views, "davit: a: a broke");
  expect(cli.stderr).toBe("  ✗ a  failed\n  ✗ b  failed  b broke\n");
});

test.each([
  ["removed", { state: "removed", message: "removed", tasks: [] }],
  ["run 1 succeeded", { isJob: true, message: "run 1 succeeded" }],
  ["completed", { state: "watching", healthy: 0, tasks: [taskView("web.1", { state: "complete" })] }],
  ["2 of 2 healthy", { tasks: [taskView("web.1", { unseenSince: "2026-01-01T00:00:00.000Z" })] }],
] as const)("the status '%s' claims no healthy task where none runs", (status, changes) => {
  expect(statusOf(progressView("web", { ...DONE, ...changes }))).toBe(status);
});

test("a late service names the task that it waits for, even if the coordinator gives no reason", () => {
  expect(waitReasonOf(progressView("web"))).toBe("web.2 on n1: starting");
});

test("a service is not called blocked before its dependency has failed", () => {
  const { cli, printer } = start(false);
  const blocked = (name: string, failedDependency: string) =>
    progressView(name, { done: true, ok: false, failedDependency });
  const others = [blocked("web", "db"), blocked("proxy", "web"), progressView("cache")];
  printer.show([progressView("db", { state: "unplaceable", ok: false }), ...others]);
  expect(cli.stderr).toBe("");
  printer.show([progressView("db", { done: true, ok: false }), ...others]);
  expect(cli.stderr).toMatch(/blocked by db.*blocked by web/s);
});

test.each([true, false])("the warning of a healthy task has a line of its own (terminal: %s)", (isTerminal) => {
  const { cli, printer } = start(isTerminal);
  const reason = "port 80 is open only on loopback";
  const tasks = [
    taskView("web.1", { desired: "shutdown", reason: "it is stopping" }),
    taskView("web.2", { healthy: true, reason }),
  ];
  printer.finish([progressView("web", { ...DONE, tasks })], "");
  expect(cli.stderr).toContain(`\nwarning: web.2 on n1: ${reason}\n`);
});
