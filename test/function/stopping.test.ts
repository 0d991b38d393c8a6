// Tests how long a function may work after its task was told to stop.

import { expect, test } from "vitest";
import { FUNCTION_IMAGE, RUNTIME_VARIABLES, stopTimeoutMs } from "#core/model/functions/function.ts";
import { start, stopFunctionsAfterEach } from "./running.ts";

stopFunctionsAfterEach();

const withGrace = (graceMs: number) => ({ env: [`${RUNTIME_VARIABLES.stopGraceMs}=${graceMs}`] });

test.each([
  [FUNCTION_IMAGE, {}, 10_000, 40_000],
  [FUNCTION_IMAGE, { [RUNTIME_VARIABLES.timeoutMs]: "120000" }, 10_000, 130_000],
  [FUNCTION_IMAGE, {}, 3_000, 3_000],
  ["nginx", {}, 10_000, 10_000],
])(
  "a container of %s with the variables %j and a grace period of %i ms may take %i ms to stop",
  (image, env, stopGraceMs, expected) => {
    expect(stopTimeoutMs({ image, env, stopGraceMs })).toBe(expected);
  },
);

test("a task that stops waits for work that was passed to waitUntil of @vercel/functions", async () => {
  const running = await start(`export default () => {
    const work = new Promise((resolve) => process.once("SIGTERM", () => setTimeout(resolve, 50)));
    globalThis[Symbol.for("@vercel/request-context")].get().waitUntil(work.then(() => console.log("saved")));
    return new Response(""); };`);
  await running.ask();
  running.child.kill("SIGTERM");
  await running.untilLogged("saved");
  expect(await running.child.exited).toBe(0);
});

test("work that outlasts the grace period is reported in the log", async () => {
  const source =
    'export default (request, env, context) => (context.waitUntil(new Promise(() => {})), new Response(""));';
  const running = await start(source, withGrace(600));
  await running.ask();
  running.child.kill("SIGTERM");
  await running.untilLogged("the task ends before work passed to waitUntil has finished");
  expect(await running.child.exited).toBe(0);
});
