// Tests how the API's views show times.

import { expect, test } from "vitest";
import { toIsoTime } from "#api/views/base/view-helpers.ts";

test.each([
  [1_500, "1970-01-01T00:00:01.500Z"],
  [1e15, "9999-12-31T00:00:00.000Z"],
  [1e18, "9999-12-31T00:00:00.000Z"],
])("the time %d is shown with a year of four digits", (atMs, text) => {
  expect(toIsoTime(atMs)).toBe(text);
});
