// Takes disks and whole hosts away from databases. No database may start empty, and each must have all its rows once
// the printed remedy is done.

import { afterAll, beforeAll, expect, test } from "vitest";
import { AGENT_BINARY } from "#ssh/base/paths.ts";
import { pushImages } from "../apps/images.ts";
import { BINARY, type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";
import { DATA, DatabaseProject, DEPLOY, expectRows, quotedIn, untilStatus } from "./database-project.ts";

const lab = testLab();
const VOLUMES = "/var/lib/docker/volumes";
/** `disk` is where the disk is mounted: at the data, or above it. */
const CASES = [
  { name: "hostbelow", source: "/mnt/below/pg", disk: "/mnt/below" },
  { name: "hostat", source: "/mnt/at", disk: "/mnt/at" },
  { name: "namedbelow", source: "data", disk: `${VOLUMES}/namedbelow_data` },
  { name: "namedat", source: "data", disk: `${VOLUMES}/namedat_data/_data` },
  { name: "localbelow", source: "./data", disk: `${VOLUMES}/localbelow_data` },
  { name: "localat", source: "./data", disk: `${VOLUMES}/localat_data/_data` },
];
let cluster: Cluster;
let projects: DatabaseProject[];
let others: ProjectFolder;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
  await pushImages(lab, "/apps:postgres15-1");
  projects = CASES.map(({ name }) => new DatabaseProject(cluster, name));
  for (const [index, project] of projects.entries()) {
    const { source } = CASES[index] ?? {};
    project.compose({ mount: `${source}:${DATA}`, volumes: source === "data" ? { data: {} } : {}, node: "n2" });
    await project.fill();
    await project.must("davit stop");
  }
  await lab.on("n2", CASES.map(({ name, disk }) => `mv ${disk} /srv/${name} && mkdir ${disk}`).join(" && "));
  await mountDisks();
  for (const project of projects) await project.must("davit start");
  others = new ProjectFolder(cluster, "others");
  const deploy = { placement: { constraints: ["node.hostname == n2"] } };
  const web = (folder: string) => ({ image: others.image("v1"), volumes: [`${folder}:/data`], deploy });
  const services = { queue: web("/srv/queue"), tmp: web("/tmp/cache"), run: web("/run/cache"), shm: web("/srv/shm") };
  await lab.on("n2", "mkdir /srv/shm && mount -t tmpfs none /srv/shm");
  others.write("compose.yaml", { services });
  await others.must(DEPLOY);
  await lab.on("n2", "touch /srv/queue/job /tmp/cache/page /run/cache/page /srv/shm/page");
  await others.must("davit restart");
  await others.must("davit backup --to n1:/srv/backups --yes");
});
afterAll(() => cluster.down());

const mountDisks = () => lab.on("n2", CASES.map(({ name, disk }) => `mount --bind /srv/${name} ${disk}`).join(" && "));

async function untilAllWait() {
  for (const project of projects) await project.untilReason("db", /waits for its data/);
  expect(await lab.on("n2", "docker ps --format '{{.Names}}' | grep _db || true")).toBe("");
}

test("after a power cut without their disks, databases wait, are not backed up, and continue when the disks are back", async () => {
  await lab.on("n2", "rm -r /srv/queue/job /tmp/cache && sync");
  await lab.crash("n2");
  await lab.start("n2");
  await untilAllWait();
  for (const service of ["queue", "tmp", "run", "shm"]) await others.untilHealthy(service, 1);
  for (const { name } of CASES) await untilStatus(cluster, new RegExp(`${name}_db(?:(?!error:).)*disk mounted\\?`));
  expect(await lab.on("n2", "ls -A /mnt/below /mnt/at")).toBe("/mnt/at:\n\n/mnt/below:");
  const backup = await others.run("davit backup 2>&1");
  expect(backup.exitCode, backup.stdout).not.toBe(0);
  for (const { name } of CASES) expect(backup.stdout).toMatch(new RegExp(`${name}.*(has lost its files|is gone)`));
  expect((await projects[0]?.run(DEPLOY))?.stderr).toContain("/mnt/below/pg on n2 is missing");
  await mountDisks();
  for (const project of projects) await expectRows(project);
  await untilStatus(cluster, /^(?!.*_db)/);
  await others.must("davit backup");
});

test("a node without a coordinator waits too", async () => {
  await cluster.coordinator.stop();
  await lab.reboot("n2");
  await waitUntil("the others run", 120_000, async () => (await lab.on("n2", "docker ps")).includes("others_queue"));
  expect(await lab.on("n2", "docker ps --format '{{.Names}}' | grep host || true")).toBe("");
  await cluster.coordinator.start();
  await untilAllWait();
  await mountDisks();
  for (const project of projects) await expectRows(project);
});

test("old files under a mount point do not pass for the data, unless their owner adopts them", async () => {
  for (const project of projects) await project.must("davit stop");
  const leaveOldCopy = ({ name, disk }: (typeof CASES)[number]) => `umount ${disk} && cp -a /srv/${name}/. ${disk}`;
  await lab.on("n2", CASES.map(leaveOldCopy).join(" && "));
  await mountDisks();
  for (const project of projects) {
    await project.must("davit start");
    await project.must(`davit exec db psql -U postgres -c "alter table t add column is_on_disk boolean"`);
  }
  const isOnDisk = async (project: ProjectFolder) =>
    (await project.run(`davit exec db psql -U postgres -c "select is_on_disk from t"`)).exitCode === 0;
  await lab.reboot("n2");
  await untilAllWait();
  for (const project of projects) await project.untilReason("db", /has other files, because nothing is mounted at/);
  const backup = await others.run("davit backup 2>&1");
  for (const { name } of CASES) expect(backup.stdout).toMatch(new RegExp(`${name}.*(has lost its files|is gone)`));
  await mountDisks();
  for (const project of projects) {
    await expectRows(project);
    expect(await isOnDisk(project), project.name).toBe(true);
  }

  await lab.reboot("n2");
  await untilAllWait();
  for (const project of projects) {
    const pattern = new RegExp(`${project.name}_db(?:(?!error:).)*?there now, run (davit volume adopt \\S+ --node n2)`);
    await project.must(`${quotedIn(await untilStatus(cluster, pattern), pattern)} --yes`);
    await expectRows(project);
    expect(await isOnDisk(project), project.name).toBe(false);
    await project.must("davit restart");
  }
  await untilStatus(cluster, /^(?!.*_db)/);
}, 600_000);

test("data that its owner copies to a new disk, and then to a larger one, starts without a question", async () => {
  for (const size of ["small", "large"]) {
    for (const project of projects) await project.must("davit stop");
    const move = ({ name, disk }: (typeof CASES)[number]) =>
      `cp -a ${disk} /srv/${name}-${size} && (umount ${disk} || true) && mount --bind /srv/${name}-${size} ${disk}`;
    await lab.on("n2", CASES.map(move).join(" && "));
    for (const project of projects) await project.must("davit start");
    for (const project of projects) await expectRows(project);
  }
}, 600_000);

test("on a reinstalled host, databases wait until the printed remedies bring their rows back", async () => {
  const [below, at, named, , local] = projects;
  if (!below || !at || !named || !local) return expect.fail("no projects");
  await others.must("davit backup && davit down -v");
  await below.must("davit stop");
  const files = await lab.on("n2", "tar -cz -C /mnt below | base64");
  await below.must("davit start");
  await lab.destroy("n2");
  await lab.add("n2", "ready");
  await lab.copy(BINARY, "n2", AGENT_BINARY);
  await untilStatus(cluster, /the host key changed/);
  const add = `davit node add --name n2 root@${lab.ip("n2")} --identity ${lab.identityPath} --accept-host-key --yes`;
  expect((await others.must(add)).replaceAll(/\s+/g, " ")).toContain("services wait until n2 has their files again");
  await below.untilReason("db", /waits for its data/);
  await at.untilReason("db", /waits for its data/);
  expect(await lab.on("n2", "docker ps -q; ls /mnt")).toBe("");

  await untilStatus(cluster, /copy the files back to \/mnt\/below\/pg on n2/);
  below.write("files", files);
  await below.must("base64 -d files >files.tgz");
  await lab.copy(`${below.path}/files.tgz`, "n2", "/root/files.tgz");
  await lab.on("n2", "mkdir /root/x && tar -xz -C /root/x -f /root/files.tgz && mv /root/x/below /mnt/");
  await expectRows(below);

  for (const project of [named, local]) {
    const pattern = new RegExp(`(davit volume restore ${project.name}_data --node \\w+)`);
    await project.must(`${quotedIn(await untilStatus(cluster, pattern), pattern)} --yes`);
    await expectRows(project);
  }

  const adopt = /(davit volume adopt \/mnt\/at --node n2)/;
  await at.must(quotedIn(await untilStatus(cluster, adopt), adopt));
  await at.untilHealthy("db", 1);
}, 600_000);
