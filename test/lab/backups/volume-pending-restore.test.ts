// Tests on real hosts that a restore which waits for its repository is shown, can be cancelled, and deletes no data that
// was written meanwhile.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { LabStack } from "../harness/stack.ts";

const lab = testLab();
const DATA = "/var/lib/docker/volumes/shop_data/_data";
const RESTORE = ["volume", "restore", "shop_data", "--yes", "--delete-previous"];
let cluster: Cluster;

const davit = (...argv: readonly string[]): Promise<string> => cluster.coordinator.must(argv);

function untilStatusHas(text: string): Promise<number> {
  return waitUntil(text, 120_000, async () => (await cluster.coordinator.cli(["status"])).stdout.includes(text));
}

async function scale(replicas: number): Promise<void> {
  await davit("service", "scale", `shop_db=${replicas}`);
  const count = async (): Promise<number> => Number(await lab.on("n1", "docker ps -q | wc -l"));
  await waitUntil("the containers are scaled", 60_000, async () => (await count()) === replicas);
}

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  await lab.on("n1", "mount -t tmpfs -o size=60m tmpfs /var/lib/docker/volumes && systemctl restart docker");
  const stack = new LabStack(cluster, "shop");
  const deploy = { placement: { constraints: ["node.hostname==n1"] } };
  const db = { image: stack.image("v1"), volumes: ["data:/data"], stop_grace_period: "0s", deploy };
  await stack.mustDeploy({ db }, { data: {} });
  await lab.on("n1", `head -c 35M /dev/urandom > ${DATA}/large`);
  await davit("volume", "backup", "shop_data", "--to", "n2:/srv/backups");
  await scale(0);
});
afterAll(() => cluster.down());

test("a waiting restore with --delete-previous does not delete what a task has written since the command", async () => {
  await lab.on("n2", "systemctl stop davit-agent");
  await davit(...RESTORE, "--detach");
  await untilStatusHas("has an unfinished restore");
  await scale(1);
  await lab.on("n1", `docker exec $(docker ps -q) sh -c 'echo new > /data/order'`);
  await scale(0);
  await lab.on("n2", "systemctl start davit-agent");
  await untilStatusHas("has a failed restore");
  expect((await cluster.coordinator.cli(["status"])).stdout).toMatch(/used\s+or\s+changed\s+since/);
  expect(await lab.on("n1", `ls ${DATA}`)).toBe("large\norder");
}, 900_000);

test("the same command deletes the data if nothing has used it since", async () => {
  await davit(...RESTORE);
  expect(await lab.on("n1", `ls ${DATA}`)).toBe("large");
}, 900_000);

test("cancelling a restore ends restic and leaves no partial data", async () => {
  const restic = "/usr/local/bin/restic";
  const script = `[[ " $* " = *" restore "* ]] && exec sleep 987; exec /usr/bin/restic "$@"`;
  await lab.on("n1", `rm ${DATA}/large; echo kept > ${DATA}/order`);
  await lab.on("n1", `printf '#!/bin/bash\\n%s\\n' '${script}' > ${restic}; chmod +x ${restic}`);
  const traces = (): Promise<string> =>
    lab.on("n1", "pgrep -xf 'sleep 987' | wc -l; docker volume ls -q | grep -c davit-incoming || true");
  await davit("volume", "restore", "shop_data", "--yes", "--detach");
  await waitUntil("restic downloads", 60_000, async () => (await traces()) === "1\n1");
  expect(await davit("volume", "restore", "shop_data", "--cancel")).toContain("It has not changed the data");
  await waitUntil("nothing is left", 60_000, async () => (await traces()) === "0\n0");
  expect(await lab.on("n1", `ls ${DATA}`)).toBe("order");
}, 900_000);
