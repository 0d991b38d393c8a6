// Runs the script that compares a volume's files with an earlier time, on real files.

import { expect, onTestFinished, test } from "vitest";
import { filesSince } from "#ssh/host-data/host-volumes.ts";
import { localHosts, LocalNode } from "#test/coordinator/volumes/local-hosts.ts";

test("a volume's files are compared with an earlier time, and a volume that cannot be read is an error", async () => {
  const host = new LocalNode("n1");
  host.reset();
  onTestFinished(() => host.remove());
  host.sh("mkdir -p volumes/broken volumes/data/_data/sub; cd volumes/data/_data; touch -d @100 sub/old; touch new");
  const shell = localHosts(host).shell(host.node);
  expect(await filesSince(shell, "data", 200_500)).toEqual({ files: 2, olderFiles: 1, isChanged: true });
  expect(await filesSince(shell, "data", Date.UTC(2200))).toEqual({ files: 2, olderFiles: 2, isChanged: false });
  for (const name of ["broken", "absent"]) await expect(filesSince(shell, name, 0)).rejects.toThrow("cannot check");
});
