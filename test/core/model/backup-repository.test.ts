// Tests the parsing of backup repository addresses as users write them.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseRepository } from "#core/model/volumes/backup-repository.ts";

test.each([
  ["/mnt/nas/", { kind: "directory", path: "/mnt/nas" }],
  ["n2:/srv/backups", { kind: "node", node: "n2", path: "/srv/backups" }],
  ["sftp:ann@nas.example:/backups", { kind: "sftp", user: "ann", host: "nas.example", path: "/backups" }],
  ["sftp:nas:backups/", { kind: "sftp", host: "nas", path: "backups" }],
  ["sftp://nas:23/backups", { kind: "sftp", host: "nas", port: 23, path: "backups" }],
  ["sftp://nas:2222//backups", { kind: "sftp", host: "nas", port: 2222, path: "/backups" }],
  ["s3:https://s3.example:9000/bucket/folder/", { kind: "s3", url: "s3:https://s3.example:9000/bucket/folder" }],
  ["s3:s3.amazonaws.com/bucket", { kind: "s3", url: "s3:s3.amazonaws.com/bucket" }],
])("%s is parsed as a backup repository", (text, place) => {
  expect(parseRepository(text)).toEqual(place);
});

test.each([
  "",
  "backups",
  "n2:backups",
  "n2:/srv/../etc",
  "https://nas/backups",
  "sftp:-oProxyCommand=x:/backups",
  "sftp:ann@nas",
  "sftp:nas:",
  "sftp:nas:../backups",
  "sftp:nas:~/backups",
  "sftp:nas:23/backups",
  "sftp://nas:99999//backups",
  "s3:https://",
  "/a\nb",
])("'%s' is rejected as a backup repository", (text) => {
  expect(parseRepository(text)).toBeUndefined();
});

test("a parsed backup repository never has parts that a shell or restic could misinterpret", async () => {
  const part = fc.constantFrom(
    "n2",
    "sftp:",
    "s3:",
    "https://",
    "/srv",
    "/",
    "..",
    ":",
    "@",
    "-o",
    "'",
    '"',
    ",",
    " ",
    "\n",
  );
  const texts = fc.array(part, { maxLength: 8 }).map((parts) => parts.join(""));
  await fc.assert(
    fc.property(texts, (text) => {
      const place = parseRepository(text);
      if (place === undefined) return;
      const { host = "x", user = "x" } = place.kind === "sftp" ? place : {};
      expect(`${host}${user}`).toMatch(/^[a-zA-Z0-9][\w.-]*$/);
      expect(JSON.stringify(place)).not.toMatch(/\/\.\.\/|\\n/);
    }),
    { seed: 3, numRuns: 2_000 },
  );
});
