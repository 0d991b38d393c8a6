// Tests how a snapshot records the deployment and the images that wrote its data.

import { expect, test } from "vitest";
import { parseSnapshots } from "#core/protocol/restic-output.ts";
import { parseWrittenBy, writtenByPattern } from "#core/protocol/written-by-pattern.ts";

test("any name of an image comes back unchanged, and makes no pattern that could match a file", () => {
  for (const image of ["registry:5000/team/app:1@sha256:ab", "..", "../../**", "[a-z]?\\", "a,b $HOME\n\u001B[2J"]) {
    const writtenBy = { deployment: 12, images: [image, "redis:7"] };
    expect(writtenByPattern(writtenBy)).toMatch(/^\/davit-written-by\/12,[\w%.,-]+$/);
    expect(parseWrittenBy([writtenByPattern(writtenBy)])).toEqual(writtenBy);
  }
});

test("a listing shows what each snapshot has recorded, and nothing for an older or a garbled one", () => {
  const patterns = [[writtenByPattern({ images: ["a"] })], [], ["/davit-written-by/x,%E0"]];
  const listing = JSON.stringify(patterns.map((excludes) => ({ short_id: "a", time: "", excludes })));
  const bare = { id: "a", atMs: 0 };
  expect(parseSnapshots(listing, () => 0)).toEqual([{ ...bare, images: ["a"] }, bare, bare]);
});

test("the number and the length of the recorded images are limited", () => {
  const { images = [] } = parseWrittenBy([writtenByPattern({ images: Array<string>(99).fill("x".repeat(999)) })]);
  expect([images.length, images[0]?.length]).toEqual([16, 512]);
});
