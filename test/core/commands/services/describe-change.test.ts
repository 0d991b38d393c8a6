// Tests the words with which a plan describes a changed service.

import { expect, test } from "vitest";
import { describeSpecChange } from "#core/commands/services/describe-change.ts";
import { serviceOf } from "#test/fakes/stacks.ts";

const plain = serviceOf("shop", "web");

test("the first and the last setting of a service's endpoint are named like any other", () => {
  const changed = { ...plain, reach: { drainMs: 60_000, names: ["www"] } };
  expect(describeSpecChange(plain, changed)).toEqual(["drain default → 60 s", "network aliases"]);
  expect(describeSpecChange(changed, plain)).toEqual(["drain 60 s → default", "network aliases"]);
});
