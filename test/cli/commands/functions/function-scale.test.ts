// Tests the flags of `davit function deploy` for autoscaling and sleep.

import { expect, test } from "vitest";
import { scaleKeyOf } from "#cli/commands/functions/scale-flags.ts";

test("the flags of a function become x-davit.scale, and --idle alone means what it meant without autoscaling", () => {
  expect(scaleKeyOf({})).toBeUndefined();
  expect(scaleKeyOf({ idle: "1m", replicas: "3" })).toEqual({ min: 0, idle: "1m" });
  expect(scaleKeyOf({ sleep: "light" })).toEqual({ min: 0, sleep: "light" });
  expect(scaleKeyOf({ min: "2", max: "6", targetRequests: "50", targetCpu: "0.7", host: ["a.test"] })).toEqual({
    min: "2",
    max: "6",
    requests: "50",
    cpu: "0.7",
  });
});

test.each([
  ["need --max", { targetCpu: "1" }],
  ["need --max", { min: "1", idle: "1m" }],
  ["--max needs", { max: "2" }],
  ["use --min", { max: "2", targetCpu: "1", replicas: "2" }],
  ["needs --host", { max: "2", targetRequests: "5" }],
])("flags for scaling that do not work together are refused with the words %s", (words, flags) => {
  expect(() => scaleKeyOf(flags)).toThrow(words);
});
