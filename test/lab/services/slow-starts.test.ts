// Tests on a real host what happens to starts that take long or never end: a migration, a recovery, a program that hangs,
// an image for another architecture, and a trial restore. The tests run together, because they mostly wait.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { databaseImage, databaseService, POSTGRES, pushDatabaseImage } from "../harness/databases/databases.ts";
import { pushForeignImage } from "../harness/images/foreign-image.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const lab = testLab();
const image = databaseImage(lab);
const TEST_MS = 900_000;
const REDIS = "redis-server --protected-mode no --dir /data";
const WITH_DATA = { image, volumes: ["data:/data"], stop_grace_period: "0s" };
const CHECKED = {
  ...WITH_DATA,
  healthcheck: { test: "redis-cli -e dbsize", interval: "5s", start_interval: "5s", retries: 2 },
};
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: ["ready"] });
  await pushDatabaseImage(lab);
  await pushForeignImage(lab);
});
afterAll(() => cluster.down());

async function expectHealthyAgain(project: ProjectFolder, attempt: number): Promise<void> {
  await waitUntil(
    `attempt ${attempt} of ${project.name} is healthy`,
    480_000,
    async () => (await project.tasks("db")).some((task) => task.attempt === attempt && task.healthy === true),
    5_000,
  );
}

test.concurrent.each([
  ["crash", "davit exec crash_db redis-cli shutdown", 3],
  ["restart", "davit service restart restart_db --detach", 2],
])(
  "a database that hangs after a %s is restarted",
  async (name, cause, attempt) => {
    const project = new ProjectFolder(cluster, name);
    const command = ["sh", "-c", `rm /data/hang && while sleep 1; do echo waiting; done; exec ${REDIS}`];
    await project.mustDeploy({ db: { ...CHECKED, command } }, ["data"]);
    await waitUntil("the version has passed its monitor time", 60_000, async () =>
      (await project.must(`davit rollout history ${name}_db --json`)).includes('"stable": true'),
    );
    await project.must(`davit exec ${name}_db touch /data/hang`);
    await project.run(cause);
    await expectHealthyAgain(project, attempt);
  },
  TEST_MS,
);

test.concurrent(
  "a Redis that loads its data for five minutes is not restarted",
  async () => {
    const project = new ProjectFolder(cluster, "loading");
    const command = `${REDIS} --enable-debug-command yes --rdbcompression no --key-load-delay 100000 --loading-process-events-interval-bytes 1024`;
    await project.mustDeploy({ db: { ...CHECKED, command } }, ["data"]);
    await project.must("davit exec loading_db redis-cli debug populate 3000 key 10000");
    await project.run("davit exec loading_db redis-cli shutdown save");
    await expectHealthyAgain(project, 2);
    expect(await project.must("davit exec loading_db redis-cli dbsize")).toBe("3000");
  },
  TEST_MS,
);

test.concurrent(
  "a migration of PostgreSQL outlasts the progress deadline, and the update can then go on",
  async () => {
    const project = new ProjectFolder(cluster, "migrate");
    const services = (sql: string) => ({
      db: databaseService(lab, POSTGRES, "n1"),
      web: {
        image,
        command: ["sh", "-c", `psql -h db -U app -c '${sql}' && exec redis-server`],
        ports: ["6390:6379"],
        depends_on: { db: { condition: "service_healthy" } },
        "x-davit": { update: { progress_deadline: "40s" } },
      },
    });
    await project.mustDeploy(services("select 1"), [POSTGRES.name]);
    const update = await project.deploy(services("select pg_sleep(70)"), [], [POSTGRES.name]);
    expect(update).toMatchObject({ exitCode: 6, stderr: expect.stringContaining("may be migrating") as unknown });
    await project.untilHealthy("web", 2);
    await project.must("davit rollout resume migrate_web");
    await project.untilHealthy("web", 1);
    expect(await project.tasks("web")).toMatchObject([{ specVersion: 2, attempt: 1 }]);
  },
  TEST_MS,
);

test.concurrent(
  "an image for another architecture is named as such, and is not pulled at each attempt",
  async () => {
    const project = new ProjectFolder(cluster, "foreign");
    const { stderr } = await project.deploy({ web: { image: project.image("foreign") } });
    expect(stderr).toContain("is not built for linux/amd64, the architecture of n1");
    await waitUntil("ten attempts", 600_000, async () => ((await project.tasks("web"))[0]?.attempt ?? 0) >= 10, 5_000);
    const pulls = Number(await lab.on("n1", "journalctl -u docker | grep -c 'no matching manifest'"));
    expect(pulls).toBeOneOf([3, 4, 5]);
  },
  TEST_MS,
);

test.concurrent(
  "a restored backup can be verified, and a database that never listens on it has not started",
  async () => {
    const project = new ProjectFolder(cluster, "trial");
    const db = { ...WITH_DATA, command: ["sh", "-c", `test -e /data/damaged && sleep inf; exec ${REDIS}`] };
    const exporter = { image: project.image("v1"), network_mode: "service:db" };
    const deploy = () =>
      project.mustDeploy({ db, exporter }, { data: { "x-davit": { backup: { repository: "n1:/srv/backups" } } } });
    await deploy();
    await project.must("davit exec trial_db touch /data/damaged && davit volume backup trial_data");
    const damaged = await project.must("davit volume backup trial_data --verify");
    expect(damaged).toContain("it does not listen on port 6379");
    await project.must("davit exec trial_db mv /data/damaged /data/mended && davit volume backup trial_data");
    await project.remove();
    await project.must("davit volume restore trial_data --from n1:/srv/backups --yes");
    await deploy();
    expect(await project.must("davit volume backup trial_data --verify")).toContain("trial_db started");
  },
  TEST_MS,
);
