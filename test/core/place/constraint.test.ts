// Tests the parsing of placement constraints and which nodes meet them.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  describeUnmetConstraint,
  matcherOf,
  meetsConstraint,
  parseConstraint,
  renderConstraint,
} from "#core/facts/nodes/constraint.ts";
import { CONSTRAINT_OPERATORS } from "#core/model/services/service-spec.ts";
import { WorldModel } from "#test/fakes/world-model.ts";

function isMet(text: string, labels: Record<string, string> = {}): boolean {
  const world = new WorldModel();
  const id = world.node("Web-1", labels);
  const parsed = parseConstraint(text);
  const node = world.state.node.get(id);
  if ("problem" in parsed || node === undefined) expect.fail(JSON.stringify(parsed));
  const status = world.state.nodeStatus.get(id);
  return meetsConstraint(
    parsed.constraint,
    node,
    status === undefined ? undefined : { ...status, engineLabels: { gpu: "yes" } },
  );
}

function problem(text: string): string {
  const parsed = parseConstraint(text);
  return "problem" in parsed ? parsed.problem : renderConstraint(parsed.constraint);
}

describe("constraint evaluation", () => {
  const labels = { zone: "B", disk_gb: "500", empty: "", version: "1.2.3" };
  test.each([
    ["node.labels.zone == b", true],
    ["node.labels.zone==B", true],
    ["node.labels.zone != b", false],
    ["node.labels.rack != r1", true],
    ["node.labels.rack == r1", false],
    ["node.labels.zone in (a, b)", true],
    ["node.labels.zone in ( a )", false],
    ["node.labels.zone notin (a)", true],
    ["node.labels.zone not in (a, b)", false],
    ["node.labels.rack notin (r1)", true],
    ["node.labels.rack in (r1)", false],
    ["node.labels.zone exists", true],
    ["node.labels.empty exists", true],
    ["node.labels.rack exists", false],
    ["node.labels.rack !exists", true],
    ["node.labels.rack not exists", true],
    ["engine.labels.gpu exists", true],
    ["node.labels.disk_gb >= 500", true],
    ["node.labels.disk_gb > 500", false],
    ["node.labels.disk_gb<=500.0", true],
    ["node.labels.disk_gb < 1000", true],
    ["node.labels.version > 1", false],
    ["node.labels.rack < 5", false],
    ["node.labels.rack >= 5", false],
    ["node.hostname == web-*", true],
    ["node.hostname == WEB-?", true],
    ["node.hostname != web-*", false],
    ["node.hostname == web", false],
    ["node.hostname == w*b*1", true],
    ["node.hostname in (db-*, web-*)", true],
    ["node.platform.os == linux", true],
    ["node.platform.arch == x86_64", true],
    ["node.platform.arch == amd64", true],
    ["node.platform.arch != arm64", true],
    ["node.role == worker", true],
    ["node.ip == 10.0.0.11", true],
    ["node.ip == 10.0.0.0/8", true],
    ["node.ip != 10.0.0.0/24", false],
    ["node.ip == 192.168.0.0/16", false],
    ["node.ip in (192.168.0.0/16, 10.0.0.8/29)", true],
    ["node.ip == 10.0.*", true],
  ])("the placement constraint %s evaluates to %s", (text, expected) => {
    expect(isMet(text, labels)).toBe(expected);
  });
});

describe("constraint parsing", () => {
  test.each([
    ["disk == ssd", /^'disk' is not an attribute of a node: node\.id, .*engine\.labels\.NAME$/],
    ["node.hostnam == n1", /did you mean node\.hostname\?/],
    ["node.label.disk == ssd", /did you mean node\.labels\.disk\?/],
    ["engin.labels.a.b exists", /did you mean engine\.labels\.a\.b\?/],
    ["node.labels. == x", /names no label/],
    ["node.labels.disk = ssd", /'=' is not an operator; did you mean ==\?/],
    ["node.labels.disk => 5", /did you mean >=\?/],
    ["node.labels.disk exist", /did you mean exists\?/],
    ["node.labels.disk like s*", /'like' is not an operator: == !=/],
    ["node.labels.zone in a, b", /write its values in parentheses: in \(a, b\)/],
    ["node.labels.zone in ()", /there are no values/],
    ["node.labels.disk_gb >= 500GB", /'500GB' is not a number/],
    ["node.labels.disk_gb < ", /'' is not a number/],
    ["node.labels.disk == ", /its value is empty/],
    ["node.labels.disk == a\\", /ends in the middle of an escape/],
    ["node.ip == 10.0.0.0/33", /is not an IP network: write 10\.0\.0\.0\/8/],
    ["node.ip in (10.0.0.1, 10.0/8)", /'10\.0\/8' is not an IP network/],
    ["node.role == wrker", /'wrker' is not a role: write manager or worker/],
    ["node.role == leader", /'leader' is not a role/],
    ["node.role", /is not a constraint: write node\.labels\.disk == ssd/],
    ["", /is not a constraint/],
  ])("the invalid constraint '%s' is rejected with an explanation", (text, expected) => {
    expect(problem(text)).toMatch(expected);
  });

  test("a parsed constraint is rendered in a form that parses to the same constraint", async () => {
    const value = fc.constantFrom("a", "b-*", "10.0.0.0/8", "5", "1.5", "?x", "a, b");
    await fc.assert(
      fc.property(
        fc.constantFrom("node.ip", "node.hostname", "node.labels.a.b"),
        fc.constantFrom(...CONSTRAINT_OPERATORS),
        value,
        (attribute, operator, text) => {
          const first = parseConstraint(renderConstraint({ attribute, operator, value: text }));
          if ("problem" in first) return;
          expect(parseConstraint(renderConstraint(first.constraint))).toEqual(first);
        },
      ),
    );
  });

  test("the constraint parser never throws, whatever the input", async () => {
    await fc.assert(
      fc.property(fc.string({ maxLength: 80 }), (text) => {
        for (const written of [text, `node.labels.a ${text}`])
          expect(Object.keys(parseConstraint(written))).toHaveLength(1);
      }),
    );
  });
});

describe("glob patterns", () => {
  test("in a constraint pattern, * matches any text, ? matches one character, and a backslash escapes the next character", () => {
    const cases = [
      ["*", "", true],
      ["a*", "a", true],
      ["a*c", "abbc", true],
      ["a*c", "abcd", false],
      ["a?c", "ac", false],
      ["*b*", "abc", true],
      ["a\\*", "a*", true],
      ["a\\*", "ab", false],
      ["**a**", "xa", true],
    ] as const;
    for (const [pattern, value, expected] of cases)
      expect(`${pattern} ${value} ${matcherOf("node.hostname", pattern)(value)}`).toBe(
        `${pattern} ${value} ${expected}`,
      );
  });

  test("constraint pattern matching agrees with a regular expression and stays fast with many stars", async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.constantFrom("a", "b", "*", "?"), { maxLength: 8 }),
        fc.array(fc.constantFrom("a", "b"), { maxLength: 8 }),
        (pattern, value) => {
          const expression = new RegExp(`^${pattern.join("").replaceAll("*", ".*").replaceAll("?", ".")}$`);
          if (pattern.length === 0) return;
          expect(matcherOf("node.hostname", pattern.join(""))(value.join(""))).toBe(expression.test(value.join("")));
        },
      ),
    );
    expect(matcherOf("node.hostname", `${"a*".repeat(60)}b`)("a".repeat(2_000))).toBe(false);
  });
});

test("the message for an unmet placement constraint names the label that the nodes lack or have", () => {
  const told = (text: string): string => {
    const parsed = parseConstraint(text);
    return "problem" in parsed ? parsed.problem : describeUnmetConstraint(parsed.constraint).plural;
  };
  expect(told("node.labels.disk == ssd")).toBe("lack label disk=ssd");
  expect(told("node.labels.gpu exists")).toBe("lack label gpu");
  expect(told("node.labels.gpu !exists")).toBe("have label gpu");
  expect(told("engine.labels.zone in (a, b)")).toBe("lack engine label zone in (a, b)");
  expect(told("node.labels.gb >= 5")).toBe("lack label gb >= 5");
});
