// Tests that refused requests are aggregated by actor, action and subject, with a bounded number of entries per actor.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  addDeniedRequest,
  MAX_SUBJECTS,
  OTHER_SUBJECTS,
  type DeniedRequest,
  type DeniedRequestsByActor,
} from "#core/facts/access/denied-requests.ts";

function refusal(actor: string, action: string, subject: string, atMs: number): DeniedRequest {
  return { actor, action, subject, message: "", count: 1, firstAtMs: atMs, lastAtMs: atMs };
}

describe("refused requests", () => {
  test("repeated refused requests become one audit log entry with a count and the times of the first and last request", () => {
    const known: DeniedRequestsByActor = new Map();
    for (const atMs of [5, 7, 9]) addDeniedRequest(known, refusal("ann", "scale", "shop_web", atMs));
    expect(addDeniedRequest(known, refusal("ann", "scale", "shop_web", 11))).toMatchObject({
      count: 4,
      firstAtMs: 5,
      lastAtMs: 11,
    });
    expect(addDeniedRequest(known, refusal("bob", "scale", "shop_web", 12))).toMatchObject({ count: 1, firstAtMs: 12 });
  });

  test("the audit log counts every refused request, but keeps a limited number of entries per caller, however many resources the caller tries", async () => {
    const requests = fc.array(
      fc.record({ action: fc.constantFrom("scale", "deploy"), subject: fc.integer({ max: 200, min: 0 }) }),
      { maxLength: 400 },
    );
    await fc.assert(
      fc.property(requests, (all) => {
        const known: DeniedRequestsByActor = new Map();
        all.forEach(
          ({ action, subject }, at) => void addDeniedRequest(known, refusal("ann", action, `${subject}`, at)),
        );
        const entries = [...(known.get("ann")?.values() ?? [])];
        expect(entries.reduce((sum, { count }) => sum + count, 0)).toBe(all.length);
        expect(entries.length).toBeLessThanOrEqual(MAX_SUBJECTS + 2);
        expect(entries.filter(({ subject }) => subject === OTHER_SUBJECTS).length).toBeLessThanOrEqual(2);
      }),
      { numRuns: 50 },
    );
  });
});
