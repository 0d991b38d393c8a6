// Tests the dangers and safe defaults of nodes, volumes, functions and the coordinator, in a script and in a terminal.
// The tests share one cluster, and the last two take a node and the coordinator's state from it.

import { readFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { startReceiver } from "#test/fakes/http-receiver.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const WAIT_MS = 180_000;
const API_ADDRESS = "127.0.0.1:7491";
const NOW = "--no-wait-monitor";
const lab = testLab();
const WEB = `${lab.registry}/web:v1`;
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2, up: ["--listen", API_ADDRESS] });
});
afterAll(() => cluster.down());

function projectWith(name: string, services: object, volumes: object = {}): ProjectFolder {
  const project = new ProjectFolder(cluster, name);
  project.write("compose.yaml", { services, volumes });
  return project;
}

async function deployOnN1(project: ProjectFolder): Promise<void> {
  await project.must(`davit node pause n2 && davit deploy ${NOW} && davit node activate n2`);
}

async function inTerminal(project: ProjectFolder, answer: string, line: string) {
  const { exitCode, stdout } = await project.run(`echo ${answer} | script -qec '${line}' /dev/null`);
  return { exitCode, screen: stdout.replaceAll(/\s+/g, " ") };
}

/** Expects that a script is refused for the danger, and that the answer no declines it. */
async function expectRefusal(project: ProjectFolder, line: string, danger: string): Promise<void> {
  expect(await project.run(line)).toMatchObject({ exitCode: 4, stderr: expect.stringContaining(danger) });
  expect(await inTerminal(project, "n", line)).toEqual({ exitCode: 4, screen: expect.stringContaining(danger) });
}

async function agree(project: ProjectFolder, line: string): Promise<void> {
  const { exitCode, screen } = await inTerminal(project, "y", line);
  expect([exitCode, screen.match(/\[y\/N\]/g)?.length], screen).toEqual([0, 1]);
}

const ask = async (port: number, path = "/"): Promise<string> =>
  (await fetch(`http://${lab.ip("n1")}:${port}${path}`, { keepalive: false })).text();

test("with pull_policy: always, an unchanged file gets the new image, and keeps it while the registry is down", async () => {
  const image = `${lab.registry}/web:always`;
  const push = (tag: string) =>
    lab.on(
      "n2",
      `docker pull ${lab.registry}/web:${tag} && docker tag ${lab.registry}/web:${tag} ${image} && docker push ${image}`,
    );
  const project = projectWith("pulled", { web: { image, pull_policy: "always", ports: ["8071:8080"] } });
  for (const tag of ["v1", "v2"]) {
    await push(tag);
    await project.must(`davit deploy ${NOW}`);
    expect(await ask(8071)).toContain(`version=${tag}`);
  }
  await lab.registryDown();
  const result = await project.run(`davit deploy ${NOW}`);
  await lab.registryUp();
  expect(result).toMatchObject({ exitCode: 0, stderr: expect.stringContaining("keep their present image") });
  expect(await ask(8071)).toContain("version=v2");
  await project.remove();
});

test("a drain or a removal that would stop a service changes nothing, and deleting its volume asks in a terminal", async () => {
  const project = projectWith(
    "held",
    { db: { image: WEB, volumes: ["data:/data"] }, web: { image: WEB } },
    { data: {} },
  );
  await deployOnN1(project);
  const [task] = await project.tasks("db");
  for (const verb of ["drain", "rm"])
    await expectRefusal(project, `davit node ${verb} n1`, "held_db would stop, because its data is on n1: held_data");
  expect(await project.tasks("db")).toMatchObject([{ id: task?.id, healthy: true }]);
  expect(await project.must("davit node drain n1 --move-volumes")).not.toContain("danger");
  await project.untilHealthy("db", 1, ["n2"]);
  await project.must("davit node activate n1");
  await agree(project, "davit node drain n2");
  await project.must("davit node activate n2 && davit down");
  const declined = await inTerminal(project, "n", "davit volume rm held_data");
  expect(declined).toEqual({ exitCode: 4, screen: expect.stringContaining("Delete the data of held_data?") });
  expect(await project.must("davit volume rm held_data")).toContain("removed volume held_data");
});

test("a function keeps the settings that an update forgets until the user agrees, and never serves an ignored file", async () => {
  const project = new ProjectFolder(cluster, "site");
  const files = { ".gitignore": "*.sql", "index.html": "page", "dump.sql": "rows" };
  for (const [path, text] of Object.entries(files)) project.write(path, text);
  const deploy = `davit function deploy . --name site --publish 8072 ${NOW}`;
  await project.must(`${deploy} -e KEY=1`);
  await expectRefusal(project, deploy, "site would lose the variable KEY");
  expect(await project.must(`${deploy} -e KEY=1`)).toContain("nothing to change");
  // A function of an early release lacks this variable.
  await project.must(`davit service update fn-site_site --env-rm DAVIT_FUNCTION_OMITS_IGNORED ${NOW}`);
  expect(await project.must(`${deploy} -e KEY=1`)).toContain("Git ignores are not sent: dump.sql");
  await agree(project, deploy);
  expect([await ask(8072), await ask(8072, "/dump.sql")]).toEqual(["page", expect.not.stringContaining("rows")]);
  await project.must("davit function rm site");
});

test("an empty allow is refused, and an export to Kubernetes is private", async () => {
  const ingress = [{ host: "open.test", port: 8080, allow: [] }];
  const project = projectWith("open", { web: { image: WEB, "x-davit": { ingress } } });
  expect(await project.run("davit deploy")).toMatchObject({
    exitCode: 2,
    stderr: expect.stringContaining("would admit everybody"),
  });
  project.write("compose.yaml", { services: { web: { image: WEB, environment: ["PASSWORD=planted"] } } });
  expect(await project.must("davit export --kubernetes -o k8s >/dev/null 2>&1 && stat -c %a k8s/* | sort -u")).toBe(
    "600",
  );
});

test("`davit backup now` writes no file until the user agrees", async () => {
  const project = new ProjectFolder(cluster, "keys");
  await expectRefusal(project, "davit backup now", "back up no data");
  expect(await project.must("ls")).toBe("");
  await agree(project, "davit backup now");
  expect(await project.must("ls")).toBe("now");
});

test("a remote script sends no private SSH key, even with --yes, unless it names the key", async () => {
  const project = new ProjectFolder(cluster, "laptop");
  project.write(".ssh/id_ed25519", readFileSync(lab.identityPath, "utf8"));
  const token = await project.must("chmod 600 .ssh/* && davit token create laptop --role admin 2>/dev/null");
  await lab.add("n3", "ready");
  // This user does not exist, so the command line cannot log in to authorize a temporary key.
  const add = `HOME=$PWD DAVIT_HOST=http://${API_ADDRESS} DAVIT_TOKEN=${token} davit node add stranger@${lab.ip("n3")} --accept-host-key --yes`;
  await expectRefusal(project, add, "private SSH keys would be sent");
  expect((await inTerminal(project, "y", add)).screen).toContain("accepted none");
  expect((await project.run(`${add} --identity .ssh/id_ed25519`)).stderr).toContain("accepted none");
  await lab.destroy("n3");
});

test("a viewer reads no value of a label, and a notification has no output of a health check", async () => {
  const receiver = startReceiver();
  const healthcheck = { test: "echo planted; false", interval: "1s", retries: 1 };
  const project = projectWith("sick", { web: { image: WEB, labels: { dsn: "db://ann:planted@db" }, healthcheck } });
  await project.must(`davit notify add webhook ${receiver.url} && davit deploy --detach`);
  const token = await project.must("davit token create ann 2>/dev/null");
  const shown = await project.must(
    `DAVIT_HOST=http://${API_ADDRESS} DAVIT_TOKEN=${token} davit service inspect sick_web --json`,
  );
  expect(JSON.parse(shown)).toMatchObject({ spec: { template: { container: { labels: { dsn: "********" } } } } });
  const messages = (): string => receiver.requests.map(({ body }) => body).join();
  await waitUntil("the notification arrives", WAIT_MS, () => messages().includes("sick_web"));
  expect(messages()).toContain("For the output, run `davit status`");
  expect(messages()).not.toContain("planted");
  expect(await project.must("davit events")).toContain("planted");
  await project.remove();
});

test("a restore and the status name the token that was revoked after the backup", async () => {
  const { coordinator } = cluster;
  const project = new ProjectFolder(cluster, "restored");
  await project.must("davit token create stolen && davit backup state.tar.gz && davit token revoke stolen");
  await coordinator.stop();
  const restore = `davit restore state.tar.gz --data-dir ${coordinator.dataDir} --force`;
  expect(await project.run(restore)).toMatchObject({ exitCode: 4, stdout: expect.stringMatching(/since: .*stolen/) });
  expect((await inTerminal(project, "n", restore)).exitCode).toBe(4);
  await agree(project, restore);
  await coordinator.start();
  await coordinator.untilConnected();
  expect((await project.run("davit status")).stdout).toMatch(/revoked them since: .*stolen/);
  await project.must("davit restore --dismiss");
});

test("an empty second copy is promoted only with consent", async () => {
  const db = { image: WEB, volumes: ["data:/data"] };
  const project = projectWith("copied", { db }, { data: { "x-davit": { copies: 2, copy_every: "1h" } } });
  const volume = (): Promise<VolumeView> => cluster.coordinator.get("/v1/volumes/copied_data");
  await deployOnN1(project);
  await waitUntil("it has a second copy", WAIT_MS, async () => (await volume()).copy?.at !== undefined);
  await project.must("davit exec db touch /data/late");
  await lab.crash("n1");
  await waitUntil(
    "n1 is dead",
    WAIT_MS,
    async () => (await project.run("davit node confirm-dead n1 --yes")).exitCode === 0,
  );
  await expectRefusal(project, "davit volume promote copied_data", "the copy of copied_data on n2 is EMPTY");
  expect((await volume()).nodes).toEqual(["n1"]);
  await agree(project, "davit volume promote copied_data");
  expect((await volume()).nodes).toEqual(["n2"]);
});
