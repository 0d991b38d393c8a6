// Tests backups to an SFTP account that may write only in its home folder.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";
import { quotedIn, untilStatus } from "../volumes/database-project.ts";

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
    const stdin = JSON.stringify({ services: { app }, volumes: { data: { "x-davit": { backup } } } });
    const folder = `/var/lib/docker/volumes/${name}_data/_data`;
    await coordinator.must(["deploy", "-p", name, "-f", "-"], { stdin });
    await lab.on("n1", `echo kept >${folder}/note`);

    expect(await coordinator.must(["volume", "backup", `${name}_data`])).toContain("it is crash-consistent");
    expect(await lab.on("n1", `ls /home/ann/backups/${name}_data`)).toContain("snapshots");
    expect(await lab.on("n1", `ls ${folder}`)).toBe("");

    await coordinator.must(["volume", "restore", `${name}_data`, "--yes"]);
    expect(await lab.on("n1", `cat ${folder}/note`)).toBe("kept");
  },
  400_000,
);

test("a removed stack's volume comes back from the cluster's backup without its Compose file", async () => {
  const project = new ProjectFolder(cluster, "bakery");
  const place = `sftp:ann@${lab.ip("n1")}:cluster`;
  const db = { image: `${lab.registry}/web:v1`, volumes: ["db:/data"], stop_grace_period: "0s" };
  const readOrders = (): Promise<string> => lab.on("n1", "cat /var/lib/docker/volumes/bakery_db/_data/orders");
  for (const { name } of await cluster.coordinator.get<{ name: string }[]>("/v1/stacks"))
    await project.must(`davit stack rm --volumes ${name}`);
  project.write("compose.yaml", { services: { db }, volumes: { db: {} } });
  project.write("key", `${await lab.on("n1", "cat /root/ann")}\n`);
  await project.must("davit deploy && davit exec db sh -c 'echo rye >/data/orders'");
  await project.must(`davit backup --to ${place} --key-file key --yes && davit down -v`);

  for (const from of ["", `--from ${place}`]) {
    expect(await project.must(`davit volume snapshots bakery_db ${from}`)).toContain("whole cluster");
    await project.must(`davit volume restore bakery_db ${from} --node n1 --yes`);
    expect(await readOrders()).toBe("rye");
    await project.must("davit volume rm bakery_db --yes");
  }

  const failing = `#!/bin/sh\ncase " $* " in *" restore "*) echo Fatal: out of order >&2; exit 1;; esac; exec /root/restic "$@"`;
  await lab.on("n1", `mv /usr/bin/restic /root && echo '${failing}' >/usr/bin/restic && chmod +x /usr/bin/restic`);
  expect(await project.run("davit volume restore bakery_db --node n1 --yes")).toMatchObject({ exitCode: 1 });
  const status = await untilStatus(cluster, /remove the cause and run/i);
  await lab.on("n1", "mv /root/restic /usr/bin");
  await project.must(`${quotedIn(status, /the cause and run (davit .*?)[.,] /)} --yes`);
  expect(await project.must("davit deploy db")).not.toContain("is new");
  expect(await project.must("davit exec db cat /data/orders")).toBe("rye");
}, 400_000);
