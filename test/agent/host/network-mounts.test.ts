// Tests which entries of a host's table of mounts count as network file systems.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { networkMountsIn } from "#workers/agent/host/network-mounts.ts";

test("shares count, unless they are Docker's volumes or a local disk covers a part of them", () => {
  const table = [
    "/dev/sda1 / ext4 rw 0 0",
    "systemd-1 /mnt/nas autofs rw 0 0",
    "nas:/a /mnt/nas nfs4 rw 0 0",
    "pool /mnt/nas2 fuse.mergerfs rw 0 0",
    "//nas/b /mnt/mixed cifs rw 0 0",
    "/dev/sdb1 /mnt/mixed/db ext4 rw 0 0",
    "nas:/c /var/lib/docker/volumes/c/_data nfs rw 0 0",
    "nfsd /proc/fs/nfsd nfsd rw 0 0",
  ];
  expect(networkMountsIn(table.join("\n"))).toEqual(["/mnt/nas"]);
});

test("any path is read as it was before the kernel escaped it", async () => {
  const property = fc.property(fc.string(), (name) => {
    const escaped = name.replaceAll("\\", "\\134").replaceAll(" ", "\\040");
    expect(networkMountsIn(`nas:/a /${escaped}x nfs rw 0 0\n`)).toEqual([`/${name}x`]);
  });
  await fc.assert(property, { seed: 1 });
});
