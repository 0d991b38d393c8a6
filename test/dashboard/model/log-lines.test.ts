// Tests how the dashboard merges log lines, and the query that it sends for a search.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { LogLine } from "#contract/services/tasks.ts";
import { mergeLines, toLogQuery } from "#dashboard/model/log-lines.ts";

test("overlapping parts of a log give each line once and in order, even if tasks write the same text at the same time", async () => {
  const log = Array.from({ length: 20 }, (_, index): LogLine => {
    const at = new Date(index >> 1).toISOString();
    return { task: "web.1", taskId: `t${index % 2}`, node: "n1", stream: "stdout", at, text: "same" };
  });
  const property = fc.property(fc.array(fc.subarray(log)), (parts) => {
    const merged = [...parts, log].reduce<readonly LogLine[]>(mergeLines, []);
    expect(merged.map(({ at }) => at)).toEqual(log.map(({ at }) => at));
    expect(new Set(merged)).toEqual(new Set(log));
  });
  await fc.assert(property);
});

test("a search for plain text matches exactly that text", async () => {
  const property = fc.property(fc.string({ minLength: 1 }), (text) => {
    expect(new RegExp(toLogQuery({ text, isRegex: false }).grep ?? "").exec(text)?.[0]).toBe(text);
  });
  await fc.assert(property);
});
