// Tests that the hashes of a service's specification are computed once.

import { expect, test } from "vitest";
import { specHashes } from "#core/model/services/spec-hash.ts";
import { serviceOf } from "#test/fakes/stacks.ts";

test("a specification is hashed only once with each hash function", () => {
  const spec = serviceOf("shop", "web", { replicas: 1 });
  let calls = 0;
  const numbered = (): string => `hash ${++calls}`;
  const first = specHashes(spec, numbered);
  expect([specHashes(spec, numbered), calls]).toEqual([first, 2]);
  expect(specHashes({ ...spec, labels: { a: "1" } }, numbered)).toEqual({ ...first, hash: "hash 3" });
  expect(specHashes(spec, () => "other")).toEqual({ hash: "other", templateHash: "other" });
});
