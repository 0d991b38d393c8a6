// Records the data and interfaces of a release, so that released.test.ts can check later versions against them. Creates
// one record of every kind in a lab cluster, then saves the data, API responses, OpenAPI document and commands in
// FOLDER. Run it as root, once per release: `bun test/released/record.ts BINARY FOLDER`. FOLDER/project must already
// hold the previous release's Compose project, extended with the new features.

import { Database } from "bun:sqlite";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import type { RolloutView } from "#contract/services/rollouts.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { MEMBER_FILE } from "#core/pair/pair-record.ts";
import { AGENT_BINARY, INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { cleanLab, CoordinatorProcess, joinNodes, waitUntil } from "#test/lab/harness/cluster.ts";
import { testLab } from "#test/lab/harness/lab.ts";
import { InstalledCoordinator } from "#test/lab/harness/pair-cluster.ts";
import { runOrThrow } from "#test/lab/harness/run-command.ts";
import { acmeServerOf, startAcmeServer } from "#test/lab/harness/servers/acme-server.ts";
import { SECRETS, writeBlobs } from "./recorded-files.ts";

const FILES = ["davit.db", "secret.key", MEMBER_FILE] as const;
/** Larger layers would bloat the repository. Their images are recorded as after a restore: without layers. */
const MAX_BLOB_BYTES = 64 * 1024;

const [binary, folder] = process.argv.slice(2);
if (binary === undefined || folder === undefined) throw new Error("usage: bun test/released/record.ts BINARY FOLDER");
const project = join(folder, "project");
const lab = testLab();
const { directory: acmeDirectory, caFile } = acmeServerOf(lab);
const options = ["--listen", "off", "--acme-directory", acmeDirectory, "--acme-ca", caFile];
await cleanLab(lab);
await lab.run("prepare", "quiet");
const dataDir = mkdtempSync(join(lab.directory, "data-"));
const recorded = new CoordinatorProcess(dataDir, options, binary);
try {
  const installed = await install(binary);
  await fill(installed);
  await addTenant(installed);
  await editAndRollBack(installed);
  await failDeployment(installed);
  await undoWithData(installed);
  await restoreSleepingStack(installed);
  await addStandby(installed, binary);
  await cutPowerDuringMove(installed);
  await recorded.start();
  await leaveUnfinished(recorded);
  await freeAddress(recorded);
} finally {
  await recorded.stop();
  await lab.down();
}
saveData(dataDir);
await saveAnswers(dataDir, binary);
saveJson("commands.json", await commandsOf(binary, []));

function save(name: string, content: string | Uint8Array): void {
  writeFileSync(join(folder ?? "", `${name}.gz`), gzipSync(content));
}

function saveJson(name: string, value: unknown): void {
  save(name, JSON.stringify(value));
}

/** Installs the coordinator on n1, and joins n1, n2 and the edge node e1. */
async function install(program: string): Promise<InstalledCoordinator> {
  const nodes = await lab.up(2, "ready");
  await lab.addSite("branch", "ready", "e1");
  await lab.registryUp();
  for (const node of nodes) {
    await lab.copy(program, node, AGENT_BINARY);
    await lab.copy(caFile, node, caFile);
  }
  await lab.on("n1", `${AGENT_BINARY} install ${options.join(" ")}`);
  const coordinator = new InstalledCoordinator(lab, ["n1"], program);
  await joinNodes(lab, coordinator, nodes);
  await coordinator.must(["node", "update", "n1", "--gateway", lab.ip("n1")]);
  await lab.copy(program, "e1", "/usr/local/bin/davit");
  await lab.on("e1", `davit join ${await coordinator.must(["node", "invite", "e1", "--site", "branch"])}`);
  return coordinator;
}

/** Creates a record of every kind through the CLI, as a user would. */
async function fill(coordinator: CoordinatorProcess): Promise<void> {
  await startAcmeServer(lab, { hosts: `${lab.ip("n1")} shop.example.com` });
  const run = (...argv: string[]): Promise<string> => coordinator.must(argv, { env: { REGISTRY: lab.registry } });
  const user = ["--username", "reader", "--password-stdin"];
  await coordinator.must(["registry", "login", lab.registry, ...user], { stdin: "secret" });
  await ownCertificate(coordinator);
  await pushImages(coordinator);
  await coordinator.must(["secret", "create", "smtp_password", "-"], { stdin: SECRETS.smtp_password });
  await run("node", "label", "n1", "rack=a", "davit.ingress=on");
  await run("token", "create", "release", "--role", "deployer", "--stack", "shop");
  await run("token", "create", "old", "--role", "viewer");
  await run("token", "revoke", "old");
  const deploy = ["deploy", "-f", join(project, "compose.yaml"), "--env-file", join(project, "shop.env")];
  // Deploys an earlier version first. The update to the final version then waits at its canary.
  await coordinator.must(deploy, { env: { REGISTRY: lab.registry, TAG: "v2" }, timeoutMs: 300_000 });
  await run(...deploy, "--detach");
  await waitUntil("the canary waits and the others are done", 180_000, async () => {
    const rollouts = await coordinator.get<readonly RolloutView[]>("/v1/rollouts");
    return rollouts.length > 0 && rollouts.every((rollout) => rollout.waitsForPromotion || !rollout.isUnderWay);
  });
  await run("job", "run", "shop_report");
  await waitUntil("the certificate of shop.example.com is there", 60_000, async () =>
    (await run("certificate", "ls", "--json")).includes('"valid"'),
  );
  await backUp(coordinator);
  await waitUntil("the second copies are complete", 120_000, async () => {
    const volumes = await coordinator.get<readonly VolumeView[]>("/v1/volumes");
    return volumes.filter(({ copy }) => copy?.at !== undefined).length === 2;
  });
  const old = { services: { db: { image: `${lab.registry}/web:v1`, volumes: ["data:/data"] } }, volumes: { data: {} } };
  await coordinator.must(["deploy", "-f", "-", "--name", "old"], { stdin: JSON.stringify(old) });
  await run("stack", "rm", "old");
}

/** Makes one backup after a `before` command, one with a pause, and one of live files. */
async function backUp(coordinator: CoordinatorProcess): Promise<void> {
  await coordinator.must(["exec", "shop_notes", "touch", "/cache/first"]);
  for (const volume of ["shop_dumps", "shop_notes", "shop_cache"]) {
    await coordinator.must(["volume", "backup", volume]);
    await coordinator.must(["volume", "backup", volume, "--verify"]);
  }
  const { backup } = await coordinator.get<VolumeView>("/v1/volumes/shop_notes");
  if (backup?.pauseMs === undefined) throw new Error("shop_notes was not paused. Its service must keep writing");
}

/** Adds the stack `blog` with a confined token, a grant and a limit. A move of its volume leaves old data. */
async function addTenant(coordinator: CoordinatorProcess): Promise<void> {
  await coordinator.must(["token", "create", "blog-ci", "--stack", "blog", "--confined"]);
  await coordinator.must(["grant", "add", "blog", "host=blog.example.com"]);
  await coordinator.must(["limits", "--stack", "blog", "--tasks", "20"]);
  const db = { image: `${lab.registry}/web:v1`, stop_grace_period: "1s", volumes: ["posts:/posts"] };
  const stdin = JSON.stringify({ services: { db }, volumes: { posts: {} } });
  await coordinator.must(["deploy", "-f", "-", "--name", "blog"], { stdin });
  await coordinator.must(["exec", "blog_db", "touch", "/posts/first"]);
  await coordinator.must(["volume", "move", "blog_posts", await nodeWithout(coordinator, "blog_posts")]);
}

/** Adds the stack `wiki`, whose mounted file has been edited. A rollback has restored the first content. */
async function editAndRollBack(coordinator: CoordinatorProcess): Promise<void> {
  const wiki = mkdtempSync(join(dataDir, "wiki-"));
  const web = { image: `${lab.registry}/web:v1`, stop_grace_period: "1s", volumes: ["./wiki.conf:/etc/wiki.conf"] };
  writeFileSync(join(wiki, "compose.yaml"), JSON.stringify({ name: "wiki", services: { web } }));
  for (const content of ["first", "second"]) {
    writeFileSync(join(wiki, "wiki.conf"), content);
    await coordinator.must(["deploy", "-f", join(wiki, "compose.yaml")]);
  }
  await coordinator.must(["rollback", "wiki_web", "--yes"]);
}

/** Adds the stack `cart`. Its second deployment has updated the worker and removed the cache, but web has gone back. */
async function failDeployment(coordinator: CoordinatorProcess): Promise<void> {
  const service = (tag: string): object => ({ image: `${lab.registry}/web:${tag}`, stop_grace_period: "1s" });
  const deploy = ["deploy", "-f", "-", "--name", "cart"];
  const good = { web: service("v1"), worker: service("v1"), cache: service("v1") };
  await coordinator.must(deploy, { stdin: JSON.stringify({ services: good }) });
  const stdin = JSON.stringify({ services: { web: service("bad"), worker: service("v2") } });
  const { exitCode, stderr } = await coordinator.cli([...deploy, "--yes"], { stdin });
  if (exitCode !== 6) throw new Error(`the deployment of cart must fail with 6, but ended with ${exitCode}: ${stderr}`);
  await waitUntil("the rollouts of cart have ended", 180_000, async () => {
    const rollouts = await coordinator.get<readonly RolloutView[]>("/v1/rollouts");
    return rollouts.every((rollout) => rollout.waitsForPromotion || !rollout.isUnderWay);
  });
}

/** Adds the stack `diary` and the cluster's backups. An update has made a backup, and was undone with its data. */
async function undoWithData(coordinator: CoordinatorProcess): Promise<void> {
  const deploy = (tag: string): Promise<string> => {
    const db = { image: `${lab.registry}/web:${tag}`, stop_grace_period: "1s", volumes: ["days:/days"] };
    const stdin = JSON.stringify({ services: { db }, volumes: { days: {} } });
    return coordinator.must(["deploy", "-f", "-", "--name", "diary", "--wait-monitor"], { stdin });
  };
  await deploy("v1");
  await coordinator.must(["exec", "diary_db", "touch", "/days/first"]);
  await coordinator.must(["backup", "--to", "n2:/srv/cluster", "--exclude", "shop", "--yes"], { timeoutMs: 300_000 });
  await deploy("v2");
  await coordinator.must(["rollback", "-p", "diary", "--data", "--yes"], { timeoutMs: 300_000 });
}

/** Adds the stack `cafe`, which may sleep. It was down, its folder with data was edited, and its data was restored. */
async function restoreSleepingStack(coordinator: CoordinatorProcess): Promise<void> {
  const cafe = mkdtempSync(join(dataDir, "cafe-"));
  const web = { image: `${lab.registry}/web:v1`, stop_grace_period: "1s", volumes: ["./menu:/menu", "tabs:/tabs"] };
  const file = { name: "cafe", "x-davit": { idle: "1h" }, services: { web }, volumes: { tabs: {} } };
  writeFileSync(join(cafe, "compose.yaml"), JSON.stringify(file));
  mkdirSync(join(cafe, "menu"));
  const run = (...argv: string[]): Promise<string> => coordinator.must(argv, { timeoutMs: 300_000 });
  const deploy = (content: string): Promise<string> => {
    writeFileSync(join(cafe, "menu", "today"), content);
    return run("deploy", "-f", join(cafe, "compose.yaml"));
  };
  await deploy("first");
  await run("exec", "cafe_web", "touch", "/menu/written", "/tabs/first");
  await run("stack", "rm", "cafe");
  await deploy("first");
  await deploy("second");
  await run("stack", "restore", "cafe", "--yes");
}

async function nodeWithout(coordinator: CoordinatorProcess, volume: string): Promise<string> {
  const { nodes } = await coordinator.get<VolumeView>(`/v1/volumes/${volume}`);
  return nodes.includes("n1") ? "n2" : "n1";
}

/** Adds a standby and stops it. The primary then continues alone, so its data can be opened without the hosts. */
async function addStandby(coordinator: InstalledCoordinator, program: string): Promise<void> {
  await lab.add("n3", "ready");
  await lab.copy(program, "n3", AGENT_BINARY);
  await joinNodes(lab, coordinator, ["n3"]);
  await coordinator.must(["standby", "add", "n2"], { timeoutMs: 300_000 });
  await new InstalledCoordinator(lab, ["n2"]).stop();
  await waitUntil("the primary continues alone", 60_000, async () => (await coordinator.view())?.isPaired === false);
}

/** Pushes `app:1`, which a service runs and has a VOLUME, and `notes:1`, which is small enough to be recorded whole. */
async function pushImages(coordinator: CoordinatorProcess): Promise<void> {
  const web = `${lab.registry}/web:v1`;
  await lab.on("n1", `docker pull -q ${web} && docker commit --change 'VOLUME /cache' $(docker create ${web}) app:1`);
  await lab.on("n1", "echo notes > notes && tar -c notes | docker import - notes:1");
  for (const name of ["app:1", "notes:1"]) {
    const archive = join(dataDir, "image.tar");
    const saved = await fetch(`http://engine/images/${name}/get`, { unix: lab.engineSocket("n1") });
    writeFileSync(archive, await saved.bytes());
    await coordinator.must(["image", "push", archive]);
  }
}

/** Starts a move, cuts the power of all hosts, and copies the primary's data to this machine. */
async function cutPowerDuringMove(coordinator: CoordinatorProcess): Promise<void> {
  // The added latency keeps the move from finishing before the hosts are destroyed.
  await lab.shape("n1", 300);
  await coordinator.must(["volume", "move", "shop_data", await nodeWithout(coordinator, "shop_data"), "--detach"]);
  await lab.crash("n1");
  const from = join(lab.directory, "hosts", "n1", "root", INSTALLED_DATA_DIR);
  for (const name of [...FILES, "davit.db-wal", "images"])
    cpSync(join(from, name), join(dataDir, name), { recursive: true });
  await lab.destroy("n1", "n2", "n3", "e1");
}

/** Starts a deletion and a removal. Their records stay, because the hosts are gone. */
async function leaveUnfinished(coordinator: CoordinatorProcess): Promise<void> {
  await coordinator.must(["volume", "rm", "old_data", "--detach"]);
  await coordinator.must(["node", "rm", "n3", "--force", "--yes"]);
}

/** Creates a quarantined address: a removed service's address stays reserved until all nodes have seen the removal. */
async function freeAddress(coordinator: CoordinatorProcess): Promise<void> {
  const stdin = JSON.stringify({ services: { web: { image: "web:v1" } } });
  await coordinator.must(["deploy", "-f", "-", "--name", "gone", "--detach"], { stdin });
  await coordinator.must(["stack", "rm", "gone", "--detach"]);
}

async function ownCertificate(coordinator: CoordinatorProcess): Promise<void> {
  const [key, certificate] = ["own.key", "own.crt"].map((name) => join(dataDir, "..", name)) as [string, string];
  const subject = ["-subj", "/CN=own.example.com", "-addext", "subjectAltName=DNS:own.example.com", "-days", "3650"];
  const made = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-keyout", key, "-out", certificate];
  await runOrThrow(["openssl", "req", "-x509", "-nodes", ...made, ...subject]);
  await coordinator.must(["certificate", "add", "own", "--cert", certificate, "--key", key]);
}

function saveData(from: string): void {
  const database = new Database(join(from, "davit.db"));
  database.run("PRAGMA wal_checkpoint(TRUNCATE)");
  database.close();
  for (const name of FILES) save(name, readFileSync(join(from, name)));
  const blobs = readdirSync(join(from, "images"))
    .map((name) => [name, readFileSync(join(from, "images", name))] as const)
    .filter(([, content]) => content.length <= MAX_BLOB_BYTES);
  saveJson("blobs.json", Object.fromEntries(blobs.map(([name, content]) => [name, content.toString("base64")])));
  saveJson("recorded.json", { atMs: Date.now(), registry: lab.registry });
}

/** Saves the release's API responses for this data while no node is reachable. */
async function saveAnswers(from: string, program: string): Promise<void> {
  const copy = mkdtempSync(join(tmpdir(), "davit-record-"));
  for (const name of FILES) cpSync(join(from, name), join(copy, name));
  writeBlobs(folder ?? "", copy);
  const coordinator = new CoordinatorProcess(copy, options, program);
  await coordinator.start();
  try {
    const openapi = await coordinator.get<{ readonly paths: Readonly<Record<string, object>> }>("/v1/openapi.json");
    saveJson("openapi.json", openapi);
    const answers: Record<string, unknown> = {};
    for (const path of await readablePaths(coordinator, Object.keys(openapi.paths)))
      answers[path] = await coordinator.get(path);
    saveJson("answers.json", answers);
    const metrics = await coordinator.text("/v1/metrics");
    saveJson("metrics.json", [...new Set([...metrics.matchAll(/^# TYPE (\S+ \S+)$/gm)].map((match) => match[1]))]);
  } finally {
    await coordinator.stop();
    rmSync(copy, { recursive: true, force: true });
  }
}

/**
 * Returns every API path that serves plain JSON from the stored data alone, including the path of each existing
 * resource.
 */
async function readablePaths(coordinator: CoordinatorProcess, paths: readonly string[]): Promise<readonly string[]> {
  const named: Readonly<Record<string, string>> = {
    stacks: "name",
    services: "name",
    nodes: "name",
    jobs: "name",
    volumes: "name",
    secrets: "name",
  };
  const found = ["/v1/audit", "/v1/stacks/cart/deployments", "/v1/stacks/diary/deployments"];
  for (const [list, key] of Object.entries(named)) {
    const items = await coordinator.get<Readonly<Record<string, readonly Readonly<Record<string, string>>[]>>>(
      `/v1/${list}`,
    );
    for (const item of Object.values(items).flat()) found.push(`/v1/${list}/${item[key]}`);
  }
  const plain = ["stacks", "services", "tasks", "nodes", "jobs", "volumes", "networks", "rollouts", "certificates"];
  const more = [
    "ingress",
    "tokens",
    "registries",
    "authority",
    "secrets",
    "images",
    "volume-deletions",
    "removed-nodes",
    "grants",
    "sites",
    "limits",
    "cluster-backup",
  ];
  return [...[...plain, ...more].map((name) => `/v1/${name}`).filter((path) => paths.includes(path)), ...found];
}

type Commands = Readonly<Record<string, readonly string[]>>;

/** Returns each command with the flags that its help text lists. */
async function commandsOf(program: string, words: readonly string[]): Promise<Commands> {
  const help = await runOrThrow([program, ...words, "--help", ...(words[0] === "up" ? [] : ["--all"])]);
  const flags = [...new Set([...help.matchAll(/^ +(?:-\w +)?\[?(--[a-z][a-z-]*)/gm)].map((match) => match[1] ?? ""))];
  const found: Record<string, readonly string[]> = { [words.join(" ")]: flags.sort() };
  const [, listed = ""] = help.split(/^COMMANDS$/m);
  for (const [, name = ""] of listed.matchAll(/^ {2}([a-z][a-z-]*) /gm))
    Object.assign(found, await commandsOf(program, [...words, name]));
  return found;
}
