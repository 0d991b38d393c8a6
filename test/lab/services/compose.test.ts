// Tests a typical published Compose file on real hosts, with bind-mounted project files and the host names that
// applications rely on.

import { createHash } from "node:crypto";
import { chownSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { BINARY, type Cluster, sharedCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { fetchPage, LabStack } from "../harness/stack.ts";

const lab = testLab();
let cluster: Cluster;
let folder: string;

beforeAll(async () => {
  cluster = await sharedCluster(lab);
  folder = mkdtempSync(join(lab.directory, "project-"));
});
afterAll(async () => {
  rmSync(folder, { recursive: true, force: true });
  await cluster.down();
});

const USER = 1_000;

function composeFile(image: string): string {
  return `services:
  web:
    image: ${image}
    user: "${USER}:${USER}"
    ports: ["8300:8080"]
    links: ["db:mysql"]
    extra_hosts: ["host.docker.internal:host-gateway"]
    volumes:
      - ./site:/www/site:ro
      - ./uploads:/uploads
      - ./app.conf:/etc/app.conf
  db:
    image: ${image}
    container_name: shop_postgres
    hostname: database
    volumes: ["./data:/data"]
`;
}

test("deploying a Compose project uploads its bind-mounted files and makes all service names resolve, and redeploying updates a read-only folder", async () => {
  const shop = new LabStack(cluster, "ordinary");
  for (const name of ["site", "uploads"]) mkdirSync(join(folder, name));
  for (const path of ["site/index.html", "uploads/first", "app.conf"]) writeFileSync(join(folder, path), "old\n");
  for (const path of ["uploads", "uploads/first"]) chownSync(join(folder, path), USER, USER);
  writeFileSync(join(folder, "compose.yaml"), composeFile(shop.image("v1")));
  const deploy = () => cluster.coordinator.cli(["deploy", "--name", shop.name], { cwd: folder });
  const inside = (service: string, ...argv: readonly string[]) =>
    cluster.coordinator.cli(["service", "exec", `${shop.name}_${service}`, "--", ...argv]);
  const first = await deploy();
  expect(first.exitCode, first.stderr).toBe(0);
  expect(first.stderr).toContain("'./data' does not exist, so its volume is empty at the first deploy");

  const files = ["/www/site/index.html", "/uploads/first", "/etc/app.conf"];
  expect((await inside("web", "cat", ...files)).stdout).toBe("old\nold\nold\n");
  expect((await inside("web", "sh", "-c", "echo mine > /uploads/second")).stderr).toBe("");
  expect((await inside("web", "touch", "/www/site/new")).stderr).toContain("Read-only file system");
  expect((await inside("db", "touch", "/data/first")).stderr).toBe("");

  const addressOf = async (from: string, name: string): Promise<string | undefined> =>
    /Name:.*\nAddress: (\S+)/.exec((await inside(from, "nslookup", "-type=a", name)).stdout)?.[1];
  const address = await addressOf("web", "db");
  expect(address).toMatch(/^10\.210\./);
  for (const name of ["mysql", "shop_postgres", "database"]) expect(await addressOf("web", name), name).toBe(address);
  expect(await addressOf("db", "mysql")).toBeUndefined();
  const page = "http://host.docker.internal:8300/site/index.html";
  expect((await inside("web", "wget", "-qO-", page)).stdout).toBe("old\n");

  const database = await shop.containers("db");
  for (const path of ["site/index.html", "uploads/first"]) writeFileSync(join(folder, path), "new\n");
  writeFileSync(join(folder, "site", "more.html"), "more\n");
  const second = await deploy();
  expect(second.exitCode, second.stderr).toBe(0);
  expect(second.stdout).toContain("folder ./site changed");
  expect((await inside("web", "cat", ...files, "/uploads/second", "/www/site/more.html")).stdout).toBe(
    "new\nnew\nold\nmine\nmore\n",
  );
  expect(await shop.containers("db")).toEqual(database);
  expect(await fetchPage(cluster, "n2", 8300, "/site/index.html")).toBe("new\n");

  await cluster.coordinator.must(["service", "rollback", `${shop.name}_web`]);
  expect((await inside("web", "cat", ...files, "/uploads/second")).stdout).toBe("old\nold\nold\nmine\n");

  // the method that docs/compose.md recommends for folders that are too large to send with a deploy
  mkdirSync(join(folder, "large"));
  const numbers = Buffer.alloc(
    3_000_000,
    Uint8Array.from({ length: 256 }, (_, at) => at),
  );
  writeFileSync(join(folder, "large", "numbers"), numbers);
  const filling = `tar -c -C large . | '${BINARY}' service exec -i ${shop.name}_db -- busybox tar -x -C /data`;
  await runOrThrow(["bash", "-o", "pipefail", "-c", filling], { cwd: folder, env: cluster.coordinator.environment });
  expect((await inside("db", "busybox", "sha256sum", "/data/numbers")).stdout).toContain(
    createHash("sha256").update(numbers).digest("hex"),
  );
  await shop.remove();
});
