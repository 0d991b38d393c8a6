// Runs into the dangers of stacks on real hosts with Redis, in a script and in a terminal, and looks at what then runs.

import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const lab = testLab();
const DEPLOY = "davit deploy --no-wait-monitor";
const COMMIT = "git add . && git -c user.name=Ann -c user.email=ann@example.com commit -qm next";
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  await pushImages(lab, "/apps:redis-");
  copyFileSync(lab.pathOf("n1", "/usr/bin/docker"), join(cluster.coordinator.dataDir, "docker"));
});
afterAll(() => cluster.down());

const redis = (version = 1, more: object = {}) => ({ image: `${lab.registry}/apps:redis-${version}`, ...more });
const onN1 = { deploy: { placement: { constraints: ["node.hostname == n1"] } } };

function open(name: string, services: object, more: object = {}) {
  const folder = new ProjectFolder(cluster, name);
  const write = (next: object, rest = more): void => folder.write("compose.yaml", { services: next, ...rest });
  write(services);
  const answering = (answer: string, line: string) => folder.run(`echo ${answer} | script -qec '${line}' /dev/null`);
  /** Neither a script nor the answer no changes a service. Then the answer yes goes on. */
  const expectDanger = async (line: string, words: string, check: () => Promise<unknown> = async () => undefined) => {
    const versions = async () =>
      (await cluster.coordinator.get<{ index: number }[]>(`/v1/services?stack=${name}`)).map(({ index }) => index);
    const before = await versions();
    const script = await folder.run(line);
    expect([script.exitCode, script.stderr]).toEqual([4, expect.stringContaining(words)]);
    const terminal = await answering("n", line);
    const screen = terminal.stdout.replaceAll(/\s+/g, " ");
    expect([terminal.exitCode, screen]).toEqual([4, expect.stringContaining(words)]);
    expect(screen.match(/\[y\/N\]/g)).toHaveLength(1);
    expect(await versions()).toEqual(before);
    await check();
    const agreed = await answering("y", line);
    expect(agreed.exitCode, agreed.stdout).toBe(0);
  };
  return { folder, write, answering, expectDanger, must: (line: string) => folder.must(line) };
}

test("a lost line of .env and another env file leave the live value alone", async () => {
  const { must, expectDanger } = open("keys", { app: redis(1, { environment: { KEY: "${KEY}", A: "${A}" } }) });
  const key = () => must("davit exec app sh -c 'echo =$KEY'");
  await must(`printf 'KEY=live\\nA=1' > .env; printf 'KEY=other\\nA=1' > other.env; ${DEPLOY}; echo A=1 > .env`);
  await expectDanger(DEPLOY, "would lose the value of KEY", async () => expect(await key()).toBe("=live"));
  expect([await key(), await must(DEPLOY)]).toEqual(["=", expect.not.stringContaining("danger")]);
  await expectDanger(`${DEPLOY} --env-file other.env`, "was deployed with .env");
  expect(await key()).toBe("=other");
  await expectDanger("davit down -v --env-file .env", "was deployed with other.env", key);
});

test("a service whose profile is forgotten keeps its container", async () => {
  const tool = redis(1, { profiles: ["tools"] });
  const { must, write, folder, answering } = open("profiles", { app: redis(), tool });
  await must(`${DEPLOY} --profile tools`);
  const before = await folder.containers("tool");
  write({ app: redis(2), tool });
  await must("davit deploy");
  expect((await answering("n", DEPLOY)).exitCode).toBe(0);
  expect(await folder.containers("tool")).toEqual(before);
  expect(await must("davit exec tool redis-cli ping")).toBe("PONG");
});

test("staging cannot lose its db to production's on a shared network unasked", async () => {
  const networks = ["default", "shared"];
  const loop = "redis-server --dir /tmp >/dev/null & while :; do redis-cli -h db incr $$ME; sleep 0.2; done";
  const app = redis(1, {
    networks,
    init: true,
    command: ["sh", "-c", loop],
    environment: { ME: "${COMPOSE_PROJECT_NAME}" },
  });
  const shared = { networks: { shared: { external: true } } };
  const [prod, staging] = ["prod", "staging"].map((name) => open(name, { app, db: redis(1, { networks }) }, shared));
  if (prod === undefined || staging === undefined) expect.fail();
  for (const stack of [prod, staging]) await stack.must(DEPLOY);
  onTestFinished(async () => {
    await prod.must("davit stack rm staging prod");
  });
  const strayWrites = () => prod.must("davit exec db redis-cli get staging");
  expect(await staging.folder.run("davit down db")).toMatchObject({ exitCode: 4 });
  staging.write({ app, cache: redis(1, { networks: { default: { aliases: ["db"] } } }) });
  await staging.must("davit deploy");
  staging.write({ app, cache: redis(1, { networks }) });
  await staging.expectDanger(DEPLOY, "would lead to prod_db", async () => expect(await strayWrites()).toBe(""));
  await waitUntil("the danger was real", 60_000, async () => (await strayWrites()) !== "");
});

test("a renamed db does not leave its caller without it unasked, and the hint keeps the name", async () => {
  const app = redis(1, { environment: { DB_HOST: "db" } });
  const { must, write, expectDanger } = open("renamed", { app, db: redis() });
  const ping = async () => expect(await must("davit exec app redis-cli -h db ping")).toBe("PONG");
  await must(DEPLOY);
  write({ app, cache: redis(1, { networks: { default: { aliases: ["db"] } } }) });
  await must("davit deploy");
  await ping();
  write({ app, store: redis() });
  await expectDanger(DEPLOY, "renamed_app still has the name db", ping);
});

test("a stale checkout does not undo a newer deployment", async () => {
  const { must, write, expectDanger } = open("commits", { app: redis() });
  await must(
    `git init -qb main && GIT_COMMITTER_DATE=2020-01-01T00:00:00Z sh -c '${COMMIT}' && git clone -q . ../stale`,
  );
  await must(DEPLOY);
  write({ app: redis(2) });
  await must(`${COMMIT} && davit deploy`);
  await expectDanger(`cd ../stale && ${DEPLOY} -p commits`, "would undo the newer commit");
});

test("a database's port stays closed on a host with a public address", async () => {
  await lab.on("n2", "ip address add 198.51.100.7/32 dev lo");
  onTestFinished(async () => {
    await lab.on("n2", "ip address del 198.51.100.7/32 dev lo");
  });
  const { must, write, expectDanger, folder } = open("ports", { db: redis(1, { ports: ["6379:6379"] }) });
  await waitUntil("n2 has reported", 120_000, async () => (await must(`${DEPLOY} --dry-run`)).includes("danger"));
  const ping = async () => (await folder.run(`timeout 5 redis-cli -h ${lab.ip("n2")} ping`)).stdout.trim();
  await expectDanger(DEPLOY, "to the internet: n2 has a public address", async () => expect(await ping()).toBe(""));
  expect(await ping()).toBe("PONG");
  write({ db: redis(1, { ports: ["0.0.0.0:6380:6379"] }) });
  expect(await must(DEPLOY)).toContain("0.0.0.0:6380:6379");
});

test("no image with .env reaches the registry unasked", async () => {
  // The lab's registry keeps the images of earlier runs.
  const image = `${lab.registry}/pushed:${crypto.randomUUID()}`;
  const { folder, expectDanger } = open("pushed", { web: { build: ".", image } });
  folder.write("Dockerfile", `FROM ${redis().image}\nCOPY . /app`);
  folder.write(".env", "KEY=secret");
  const docker = `DOCKER_HOST=unix://${lab.engineSocket("n1")}`;
  const isPushed = async () => (await folder.run(`${docker} docker pull ${image}`)).exitCode === 0;
  await expectDanger(`${docker} ${DEPLOY} --build`, "copies .env", async () => expect(await isPushed()).toBe(false));
  expect(await isPushed()).toBe(true);
});

test("a renamed volume does not leave its data behind unasked, and the hint keeps it", async () => {
  const { must, write, folder, expectDanger } = open(
    "data",
    { db: redis(1, { volumes: ["a:/data"] }) },
    { volumes: { a: {} } },
  );
  await must(`${DEPLOY} && davit exec db redis-cli set row 1 && davit exec db redis-cli save`);
  write({ db: redis(1, { volumes: ["b:/data"] }) }, { volumes: { b: {} } });
  const [, name] = /'name: (\S+)'/.exec((await folder.run(DEPLOY)).stderr) ?? [];
  write({ db: redis(1, { volumes: ["b:/data"] }) }, { volumes: { b: { name } } });
  expect(await must(`${DEPLOY} >/dev/null 2>&1 && davit exec db redis-cli get row`)).toBe("1");
  write({ db: redis(1, { volumes: ["b:/data"] }) }, { volumes: { b: {} } });
  await expectDanger(DEPLOY, "instead of data_a");
});

test("a renamed database starts neither beside the old one nor empty unasked", async () => {
  const volumes = { volumes: { db: {}, store: {} } };
  const { must, write, folder, expectDanger } = open("moved", { db: redis(1, { volumes: ["db:/data"] }) }, volumes);
  await must(`${DEPLOY} && davit exec db redis-cli set row 1 && davit exec db redis-cli save`);
  write({ db2: redis(1, { volumes: ["db:/data"] }) });
  const alone = await folder.run(`${DEPLOY} db2`);
  expect(alone).toMatchObject({ exitCode: 4, stderr: expect.stringContaining("moved_db2 beside moved_db") });
  await must("davit deploy --remove-orphans");
  expect(await must("davit exec db2 redis-cli get row")).toBe("1");
  write({ store: redis(1, { volumes: ["store:/data"] }) });
  await expectDanger(`${DEPLOY} --remove-orphans`, "moved_store instead of moved_db");
});

test("a rollback goes all the way or nowhere, and never to a deployment that did not work", async () => {
  const broken = (attempt: number) => redis(1, { command: ["sh", "-c", `exit ${attempt}`] });
  const { must, write, folder, expectDanger, answering } = open("undo", { app: broken(1), worker: redis() });
  expect((await folder.run(DEPLOY)).exitCode).toBe(6);
  write({ app: redis(), worker: redis() });
  await must("davit deploy");
  for (const line of ["davit rollback --yes", "davit rollback app"]) {
    expect(await folder.run(line)).toMatchObject({ exitCode: 4, stderr: expect.stringContaining("corrected file") });
    expect((await answering("y", line)).exitCode).toBe(4);
  }
  for (const attempt of [2, 3]) {
    write({ app: broken(attempt), worker: redis(2) });
    expect((await folder.run("davit deploy")).exitCode).toBe(6);
  }
  await expectDanger("davit rollback", "must also return undo_worker from version 2 to 1");
  expect((await folder.tasks("worker")).map(({ image }) => image)).toEqual([redis().image]);
});

test("stack rm --volumes asks in a terminal, and deletes in a script", async () => {
  const { must, answering } = open("removed", { db: redis(1, { volumes: ["a:/data"] }) }, { volumes: { a: {} } });
  await must(DEPLOY);
  expect((await answering("n", "davit stack rm removed --volumes")).exitCode).toBe(4);
  expect(await must("davit exec db redis-cli ping")).toBe("PONG");
  await must("davit stack rm removed --volumes");
  expect(await must("davit volume ls")).not.toContain("removed_a");
});

test("new code waits for its backup, and does not run without one unasked", async () => {
  const { stdout } = await cluster.coordinator.cli(["stack", "ls", "--json"]);
  const others = (JSON.parse(stdout) as { name: string }[]).map(({ name }) => name);
  if (others.length > 0) await cluster.coordinator.must(["stack", "rm", "--volumes", ...others]);
  const db = (version: number) => redis(version, { ...onN1, volumes: ["a:/data", "./start.sh:/start.sh:ro"] });
  const { must, write, folder, expectDanger } = open("saved", { db: db(1) }, { volumes: { a: {} } });
  await must(`echo one > start.sh; ${DEPLOY} && davit backup --to n2:/srv/backups --yes`);
  expect(await must(`echo two > start.sh; ${DEPLOY}`)).toContain("backing up saved before its update");

  await lab.crash("n2");
  await waitUntil("n2 is away", 60_000, async () => !/n2.* ready/.test(await must("davit node ls")));
  write({ db: db(2) });
  const waiting = folder.must("davit deploy");
  await lab.start("n2");
  expect(await waiting).not.toContain("danger");
  expect(await must("davit rollback --data --dry-run")).toContain("returns to deployment 2");

  await lab.on("n2", "mv /srv/backups /srv/gone");
  write({ db: db(1) });
  await expectDanger(DEPLOY, "without a backup");
  write({ db: db(2) });
  await must(`${DEPLOY} --no-backup`);
});
