// Tests secrets on real hosts with a database and an application that share a password. The password is changed while
// both run and survives a reboot without the coordinator. Its plain text must appear only in the memory of the nodes
// that need it.

import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow, runCommand } from "../harness/run-command.ts";

const lab = testLab();
let cluster: Cluster;
let folder: string;
let image: string;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  folder = mkdtempSync(join(lab.directory, "project-"));
  image = await pushRedis();
});
afterAll(async () => {
  rmSync(folder, { recursive: true, force: true });
  await cluster.down();
});

/** Pushes an image with Redis and a shell to start it. */
async function pushRedis(): Promise<string> {
  const root = mkdtempSync(join(lab.directory, "redis-"));
  const copy = (from: string, to = from): void => {
    mkdirSync(dirname(join(root, to)), { recursive: true });
    cpSync(from, join(root, to), { dereference: true });
  };
  const busybox = (await runOrThrow(["which", "busybox"])).trim();
  for (const name of ["sh", "cat", "ls", "sleep"]) copy(busybox, `/bin/${name}`);
  // in Debian, redis-server is the same program as redis-check-rdb
  copy("/usr/bin/redis-check-rdb", "/bin/redis-server");
  copy("/usr/bin/redis-cli", "/bin/redis-cli");
  const libraries = await runOrThrow(["ldd", "/usr/bin/redis-check-rdb", "/usr/bin/redis-cli"]);
  for (const [, path = ""] of libraries.matchAll(/(\/\S+\.so\S*)/g)) if (existsSync(path)) copy(path);
  mkdirSync(join(root, "tmp"));
  await lab.pushImage("redis:v1", root, ["/bin/redis-server"]);
  rmSync(root, { recursive: true, force: true });
  return `${lab.registry}/redis:v1`;
}

/** Passes the password to the server on stdin, because an argument or a file would expose it. */
const START = `exec redis-server - <<END
requirepass $$(cat /run/secrets/db)
dir /data
appendonly yes
protected-mode no
END`;

function composeFile(): string {
  const node = (name: string): object => ({ placement: { constraints: [`node.hostname==${name}`] } });
  return JSON.stringify({
    name: "shop",
    services: {
      db: {
        image,
        command: ["sh", "-c", START],
        volumes: ["data:/data"],
        secrets: ["db", { source: "shared", target: "/etc/shared.key", uid: "7", mode: "0400" }],
        deploy: node("n1"),
      },
      app: {
        image,
        command: ["sleep", "1000000"],
        init: true,
        healthcheck: { test: ["CMD", "redis-cli", "-h", "db", "ping"] },
        "x-davit": { secret_env: { REDISCLI_AUTH: "db" } },
        deploy: node("n1"),
      },
    },
    volumes: { data: {} },
    secrets: { db: { file: "./db.txt" }, shared: { external: true } },
  });
}

const FIRST = "planted-first-5f1c";
const SECOND = "planted-second-9b27";
const SHARED = "planted-shared-d310";

async function deploy(password: string): Promise<string> {
  writeFileSync(join(folder, "db.txt"), `${password}\n`);
  return await cluster.coordinator.must(["deploy"], { cwd: folder });
}

/** Runs a Redis command from the application's container and returns the reply. */
async function ask(...words: readonly string[]): Promise<string> {
  const argv = ["service", "exec", "shop_app", "--", "redis-cli", "-h", "db", ...words];
  return (await cluster.coordinator.cli(argv)).stdout.trim();
}

test("a database and its application share a secret password, and a redeploy changes it for both", async () => {
  const { coordinator } = cluster;
  writeFileSync(join(folder, "compose.yaml"), composeFile());
  await coordinator.must(["secret", "create", "shared", "-"], { stdin: SHARED });
  await deploy(FIRST);
  expect(await ask("set", "stock", "7")).toBe("OK");
  const shown = ["sh", "-c", "cat /run/secrets/db /etc/shared.key; ls -ln /etc/shared.key"];
  const files = await coordinator.must(["service", "exec", "shop_db", "--", ...shown]);
  expect(files).toMatch(new RegExp(`^${FIRST}\n${SHARED}-r-------- .* 7 `));

  const plan = await deploy(SECOND);
  expect(plan).toContain("secret shop_db: its value changed");
  expect(await ask("get", "stock")).toBe("7");
  const asBefore = "read -r word; REDISCLI_AUTH=$word redis-cli -h db get stock";
  const stale = await coordinator.cli(["service", "exec", "-i", "shop_app", "--", "sh", "-c", asBefore], {
    stdin: `${FIRST}\n`,
  });
  expect(`${stale.stdout}${stale.stderr}`).toMatch(/WRONGPASS|NOAUTH/);
});

test("a node that reboots without the coordinator still has its secrets, and a node that does not need them never gets them", async () => {
  const { coordinator } = cluster;
  await coordinator.stop();
  await lab.reboot("n1");
  await waitUntil("the database runs again", 60_000, async () => {
    const found = await lab.containers("n1", "davit.service=shop_db");
    return found.some(({ State }) => State === "running");
  });
  expect(await lab.on("n1", "cat /run/davit/secrets/*.444.0.0; stat -f -c %T /run/davit/secrets")).toBe(
    `${SECOND}\ntmpfs`,
  );
  await coordinator.start();
  await coordinator.untilConnected();
  expect(await lab.on("n2", "ls /run/davit/secrets /var/lib/davit/secrets 2>/dev/null | wc -l")).toBe("0");
});

test("secret values appear in no log, event, API response or process list, and in none of davit's files on nodes or the coordinator", async () => {
  const { coordinator } = cluster;
  const said = [
    await coordinator.must(["stack", "config", "--explain"], { cwd: folder }),
    await coordinator.must(["stack", "config", "--json"], { cwd: folder }),
    await coordinator.must(["service", "inspect", "shop_db"]),
    await coordinator.must(["service", "inspect", "shop_app"]),
    await coordinator.must(["secret", "inspect", "shared"]),
    coordinator.log,
  ];
  for (const path of ["events?past=1", "audit", "metrics", "secrets", "tasks", "stacks/shop", "nodes/n1/state"])
    said.push(await coordinator.text(`/v1/${path}`));
  for (const node of cluster.nodes) said.push(await lab.on(node, "ps axww -o args; journalctl --no-pager -o cat"));
  const forms = [FIRST, SECOND, SHARED].flatMap((value) => [
    value,
    Buffer.from(value).toString("base64").slice(0, -4),
    Buffer.from(`${value}\n`).toString("base64").slice(0, -4),
  ]);
  for (const form of forms) expect(said.filter((text) => text.includes(form))).toEqual([]);

  const finding = (values: readonly string[], ...more: readonly string[]): string =>
    ["grep", "-rlaF", ...values.flatMap((value) => ["-e", value]), ...more].join(" ");
  expect((await runCommand(["sh", "-c", finding(forms, coordinator.dataDir)])).stdout).toBe("");
  const folders = "/etc /var /root /home /opt /usr/local";
  // Docker stores container environment variables in its own files, as docs/secrets.md documents
  const ofEngine = ["--exclude=config.v2.json", "--exclude=meta.db"];
  for (const node of cluster.nodes) {
    const found = await lab.on(node, `${finding(forms, ...ofEngine, folders)}; ${finding([SHARED], folders)}; true`);
    expect([node, found]).toEqual([node, ""]);
  }
});
