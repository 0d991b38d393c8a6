// Tests how commands are taken out of a remedy's text.

import { expect, test } from "vitest";
import { commandsIn, onlyCommandIn } from "./commands.ts";

test.each([
  ["Remove the cause; davit tries again by itself.", []],
  ["Run davit node add root@10.0.0.1:22 --name n1. It asks first.", ["davit node add root@10.0.0.1:22 --name n1"]],
  ["Read the logs (davit job logs a), then run davit job run a again.", ["davit job logs a", "davit job run a"]],
  ["Run 'davit node check --all': it tests the network", ["davit node check --all"]],
  ["Run davit token revoke 'a, b' or davit top", ["davit token revoke 'a, b'", "davit top"]],
])("the commands are found in: %s", (remedy, commands) => {
  expect(commandsIn(remedy)).toEqual(commands);
});

test("a remedy fails its test if it has several commands, or one that cannot be pasted", () => {
  expect(() => onlyCommandIn("Run davit top, or davit ps.")).toThrow("the commands in");
  expect(() => onlyCommandIn("Run davit node drain NODE.")).toThrow("leaves NODE open");
  expect(() => onlyCommandIn("Run davit grant add pr-* port=80.")).toThrow("a shell would change");
  expect(onlyCommandIn("Run davit node add root@HOST.", { HOST: "a" })).toEqual(["node", "add", "root@a"]);
});
