// Tests backups to an SFTP account that may write only in its home folder.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 1 });
  await lab.on("n1", "useradd -m -p '*' ann && ssh-keygen -q -t ed25519 -N '' -f /root/ann");
  await lab.on("n1", "install -D -m 644 /root/ann.pub /home/ann/.ssh/authorized_keys");
  await cluster.coordinator.must(["secret", "create", "ann_key", "-"], { stdin: await lab.on("n1", "cat /root/ann") });
});
afterAll(() => cluster.down());

test.each([
  ["short", "sftp:ann@HOST:backups"],
  ["url", "sftp://ann@HOST:22/backups"],
])(
  "a relative path in the %s form is in the user's home, and its backup has the file that `after` deletes",
  async (name, place) => {
    const { coordinator } = cluster;
    const backup = { repository: place.replace("HOST", lab.ip("n1")), ssh_key: "ann_key", after: "rm /data/note" };
    const app = { image: `${lab.registry}/web:v1`, volumes: ["data:/data"], stop_grace_period: "0s" };
    const stdin = JSON.stringify({ name, services: { app }, volumes: { data: { "x-davit": { backup } } } });
    const folder = `/var/lib/docker/volumes/${name}_data/_data`;
    await coordinator.must(["deploy", "-f", "-"], { stdin });
    await lab.on("n1", `echo kept >${folder}/note`);

    expect(await coordinator.must(["volume", "backup", `${name}_data`])).toContain("it is crash-consistent");
    expect(await lab.on("n1", `ls /home/ann/backups/${name}_data`)).toContain("snapshots");
    expect(await lab.on("n1", `ls ${folder}`)).toBe("");

    await coordinator.must(["volume", "restore", `${name}_data`, "--yes"]);
    expect(await lab.on("n1", `cat ${folder}/note`)).toBe("kept");
  },
  400_000,
);
