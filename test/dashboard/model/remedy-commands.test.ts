// Tests which commands of a remedy the dashboard offers for copying.

import { expect, test } from "vitest";
import { isOfferedForCopying } from "#dashboard/model/remedy-commands.ts";

test.each([
  "davit node add root@10.0.0.1:22 --name n1",
  String.raw`davit token create 'it'\''s $5, a && b'`,
  "sudo davit status",
  "systemctl restart docker",
  "journalctl -u davit",
  "df -h",
  "docker system df",
  "davit volume export a > old.tar",
  "davit stop a && davit volume use b && davit start a",
])("the dashboard offers to copy: %s", (command) => {
  expect(isOfferedForCopying(command)).toBe(true);
});

test.each([
  "users",
  "rm -rf data",
  "davit status && rm -rf data",
  "davit status; rm -rf data",
  "davit status | sh",
  "davit node label NODE a=$(id)",
])("the dashboard only shows: %s", (command) => {
  expect(isOfferedForCopying(command)).toBe(false);
});
