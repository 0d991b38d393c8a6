// Deploys services onto hosts that already have their data, as after plain Docker. Each must get that data, and none may
// start beside another server on the same files.

import { afterAll, beforeAll, expect, test } from "vitest";
import { pushImages } from "../apps/images.ts";
import { type Cluster, startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";
import { DATA, DatabaseProject, DEPLOY, expectRows, quotedIn, untilStatus } from "./database-project.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 3 });
  await pushImages(lab, "/apps:postgres15-1");
});
afterAll(() => cluster.down());

const on = (node: string) => ({ deploy: { placement: { constraints: [`node.hostname == ${node}`] } } });

async function startPlainDatabase(node: string, name: string, source: string) {
  const image = `${lab.registry}/apps:postgres15-1`;
  await lab.on(node, `docker run -d --restart always --name ${name} -e POSTGRES_DB=app -v ${source}:${DATA} ${image}`);
  const sql = `docker exec ${name} psql -h 127.0.0.1 -U postgres -c 'create table t as select generate_series(1, 100)'`;
  await waitUntil("the plain database has rows", 60_000, async () =>
    (await lab.on(node, `${sql} 2>&1 || true`)).includes("SELECT"),
  );
}

test("a service goes to the only node with files in its folder, and a constraint that leads away is a danger", async () => {
  const busy = new ProjectFolder(cluster, "busy");
  await busy.mustDeploy({ web: { image: busy.image("v1"), deploy: { ...on("n3").deploy, replicas: 3 } } });
  await lab.on("n3", "mkdir -p /srv/client/uploads && touch /srv/client/uploads/photo");
  await lab.on("n1", "mkdir -p /srv/client/uploads");
  const project = new DatabaseProject(cluster, "client");
  const web = { image: project.image("v1"), volumes: ["/srv/client/uploads:/uploads"] };
  project.write("compose.yaml", { services: { web: { ...web, ...on("n1") } } });
  expect(await project.refused()).toContain("the constraint 'node.hostname == n3'");
  project.write("compose.yaml", { services: { web } });
  expect(await project.must(`${DEPLOY} --dry-run`)).toContain("/srv/client/uploads has files on n3");
  await project.must(DEPLOY);
  expect(await project.must("davit exec web ls /uploads")).toBe("photo");
  project.write("compose.yaml", { services: { web: { ...web, ...on("n2") } } });
  await project.refused();
  await lab.on("n2", "mkdir -p /srv/client/uploads && touch /srv/client/uploads/photo");
  await project.must(DEPLOY);
  expect(await project.nodeOf("web")).toBe("n2");

  const second = new ProjectFolder(cluster, "second");
  second.write("compose.yaml", { services: { web: { ...web, volumes: ["/srv/both:/uploads"] } } });
  for (const node of ["n2", "n3"]) await lab.on(node, "mkdir /srv/both && touch /srv/both/photo");
  const said = (await second.must(DEPLOY)).replaceAll(/\s+/g, " ");
  expect(await second.nodeOf("web")).toBe(quotedIn(said, /has files on n2, n3\. second_web runs on (n[23])/));

  const third = new ProjectFolder(cluster, "third");
  third.write("compose.yaml", { services: { web: { ...web, volumes: ["/srv/prepared:/uploads"] } } });
  await lab.on("n2", "mkdir /srv/prepared");
  expect(await third.must(DEPLOY)).toContain("/srv/prepared exists only on n2");
  expect(await third.nodeOf("web")).toBe("n2");
});

test.each([
  { name: "external", source: "old-pgdata", mount: "data", volumes: { data: { external: true, name: "old-pgdata" } } },
  { name: "named", source: "named_data", mount: "data", volumes: { data: {} } },
  { name: "folder", source: "/srv/pg", mount: "/srv/pg", volumes: {} },
])(
  "a database under plain Docker gets no second server on its $name data",
  async ({ name, source, mount, volumes }) => {
    await startPlainDatabase("n3", `plain-${name}`, source);
    const project = new DatabaseProject(cluster, name);
    project.compose({ mount: `${mount}:${DATA}`, volumes });
    const said = await project.refused();
    await lab.on(quotedIn(said, /`docker stop \S+` on (n\d)/), quotedIn(said, /`(docker stop \S+)`/));
    await project.must(DEPLOY);
    await expectRows(project);
    await project.must("davit down");
    await lab.on("n3", `docker start plain-${name}`);
    await project.refused();
    await lab.on("n3", `docker rm -f plain-${name}`);
  },
);

test("a task waits for a container that was away at the deployment, and adopt and use name it", async () => {
  await startPlainDatabase("n2", "late", "late-pgdata");
  await lab.stop("n2");
  await untilStatus(cluster, /n2 is (down|lost)|node n2/);
  const project = new DatabaseProject(cluster, "late");
  project.compose({ mount: `data:${DATA}`, volumes: { data: { external: true, name: "late-pgdata" } }, node: "n2" });
  await project.must(`${DEPLOY} --detach`);
  await lab.start("n2");
  await project.untilReason("db", /container late writes to volume late-pgdata on n2/);
  await untilStatus(cluster, /Stop that container on n2/);
  const adopt = await project.run("davit volume adopt late-pgdata --node n2");
  expect(adopt).toMatchObject({ exitCode: 4, stderr: expect.stringContaining("docker stop late") });
  expect(await lab.on("n2", "docker ps --filter volume=late-pgdata --format '{{.Names}}'")).toBe("late");
  await lab.on("n2", "docker stop late");
  await expectRows(project);
});

test("a volume that is shared on purpose needs consent once, and its restarts do not wait", async () => {
  const project = new DatabaseProject(cluster, "shared");
  const image = project.image("v1");
  const web = { image, volumes: ["files:/files"] };
  await lab.on("n1", `docker run -d --name sftp -v files:/files ${image} && docker exec sftp sh -c 'echo a >/files/a'`);
  await lab.on("n2", "docker volume create files && touch /var/lib/docker/volumes/files/_data/old");
  project.write("compose.yaml", { services: { web: { ...web, ...on("n1") } }, volumes: { files: { external: true } } });
  await project.refused();
  await project.must(`${DEPLOY} --yes && davit restart && davit stop && davit start && ${DEPLOY}`);
  project.write("compose.yaml", { services: { web }, volumes: { files: { external: true } } });
  await project.must(`${DEPLOY} && davit volume use files --node n2`);
  const use = await project.run("davit volume use files --node n1");
  expect(use).toMatchObject({ exitCode: 4, stderr: expect.stringContaining("docker stop sftp") });
  await project.must("davit volume use files --node n1 --yes");
  expect(await project.must("davit exec web cat /files/a")).toBe("a");
  expect((await project.run("davit volume move files n3")).stderr).toContain("container sftp uses volume files");
});

test("replicas on a new volume start one after the other, and a second database server waits for consent", async () => {
  const project = new DatabaseProject(cluster, "replicas");
  const deploy = { replicas: 3 };
  const web = { image: project.image("v1"), volumes: ["uploads:/uploads"], deploy };
  const db = { image: project.postgres, environment: { POSTGRES_DB: "app" }, volumes: [`data:${DATA}`], deploy };
  project.write("compose.yaml", { services: { web, db }, volumes: { data: {}, uploads: {} } });
  const { exitCode, stderr } = await project.run(DEPLOY);
  expect({ exitCode, stderr }).toMatchObject({ exitCode: 6, stderr: expect.stringContaining("second server") });
  await project.untilHealthy("web", 3);
  await project.untilHealthy("db", 1);
  expect((await project.run("davit scale db=3")).exitCode).toBe(4);
  const remedy = /(davit service scale replicas_db=1)/;
  await project.must(quotedIn(await untilStatus(cluster, remedy), remedy));
  await untilStatus(cluster, /^(?!.*replicas_db)/);
  await project.must("davit down -v");
  await project.run(DEPLOY);
  await project.must("davit scale db=2 --yes --detach");
  await waitUntil(
    "a second task is placed",
    60_000,
    async () => (await project.tasks("db")).filter(({ node }) => node).length === 2,
  );
});
