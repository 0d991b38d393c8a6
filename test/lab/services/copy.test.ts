// Tests `davit cp` with Docker 20.10 and 28: owners, a single mounted file, and an image whose /etc/localtime is a link.

import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { BINARY, type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";

const lab = testLab();
let cluster: Cluster;

function folderWithShell() {
  const { dataDir, environment: env } = cluster.coordinator;
  const cwd = mkdtempSync(join(dataDir, "copy-"));
  return {
    cwd,
    sh: (script: string) => runOrThrow(["sh", "-ec", `davit() { ${BINARY} "$@"; }; ${script}`], { cwd, env }),
  };
}

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: ["ready", "docker28"] });
  const { cwd, sh } = folderWithShell();
  await sh(
    'chmod 755 .; mkdir bin etc zones; cp "$(command -v busybox)" bin; touch zones/UTC; ln -s /zones/UTC etc/localtime',
  );
  await lab.pushImage("zoned:1", cwd, ["/bin/busybox", "sleep", "1d"]);
});
afterAll(() => cluster.down());

async function deployOn(node: string, name: string, mounts: readonly string[]) {
  const { cwd, sh } = folderWithShell();
  const red = {
    image: `${lab.registry}/zoned:1`,
    user: "1000:1000",
    stop_grace_period: "0s",
    volumes: ["./data:/data", ...mounts],
    deploy: { placement: { constraints: [`node.hostname == ${node}`] } },
  };
  writeFileSync(join(cwd, "compose.yaml"), JSON.stringify({ name: `${name}-${node}`, services: { red } }));
  await sh("mkdir data; echo old | tee data/settings.js single fixed; chown -R 1000:1000 data single; davit deploy");
  return { cwd, sh };
}

test.each(["n1", "n2"])("on %s, the program can write what is copied into its volume", async (node) => {
  const { sh } = await deployOn(node, "owners", []);
  await sh(`mkdir -p new/lib more; echo new | tee data/settings.js new/lib/a more/b; chmod 600 new/lib/a
    davit cp ./data/settings.js red:/data/settings.js; davit cp new red:/data
    tar -cz --owner=501 -C more . | davit cp - red:/data`);
  expect(await sh("davit exec -T red /bin/busybox find /data ! -user 1000")).toBe("");
  expect(await sh("davit exec -T red /bin/busybox cat /data/settings.js /data/new/lib/a /data/b")).toBe(
    "new\nnew\nnew",
  );
});

test.each(["n1", "n2"])("on %s, files go in and out of a container that mounts /etc/localtime", async (node) => {
  await lab.on(node, "test -e /etc/localtime || { rm -f /etc/localtime; touch /etc/localtime; }");
  const { sh } = await deployOn(node, "zone", ["/etc/localtime:/etc/localtime:ro"]);
  await sh("head -c 30000000 /dev/urandom >data/large; davit cp data/. red:/data; davit cp red:/data back");
  expect(await sh("diff -r data back; davit cp red:/ - | tar -t")).toContain("data/large");
  await expect(sh("davit cp red:/data/none .")).rejects.toThrow("there is no file or directory /data/none");
});

test.each(["n1", "n2"])("on %s, a copy onto a single mounted file lasts, unless that is read-only", async (node) => {
  const { cwd, sh } = await deployOn(node, "single", ["./single:/etc/a.conf", "./fixed:/etc/b.conf:ro"]);
  await sh("echo new >edited; davit cp edited red:/etc/a.conf; davit restart red; davit cp red:/etc/a.conf back");
  expect(readFileSync(join(cwd, "back"), "utf8")).toBe("new\n");
  await expect(sh("davit cp edited red:/etc/b.conf")).rejects.toThrow("read-only");
});
