// Tests which name davit suggests for a mistyped one.

import { expect, test } from "vitest";
import { closestMatch } from "#core/base/closest-match.ts";

test("a long name with one typing error gets a suggestion, and an unrelated name gets none", () => {
  const name = "customer-portal-preview-1234_background-worker";
  expect(closestMatch(name.replace("worker", "workr"), ["web", name])).toBe(name);
  expect(closestMatch("database", ["web", name])).toBeUndefined();
});
