// Tests with a real Docker that deployments run the code and the values that the user means.

import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { ProjectFolder } from "../harness/project-folder.ts";

const lab = testLab();
const COMMIT = "git add . && git -c user.name=Ann -c user.email=ann@example.com commit -qm next && git rev-parse HEAD";
const BUILT = { build: ".", stop_grace_period: "1s" };
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 1 });
  copyFileSync(lab.pathOf("n1", "/usr/bin/docker"), join(cluster.coordinator.dataDir, "docker"));
});
afterAll(() => cluster.down());

function project(name: string, services: object) {
  const folder = new ProjectFolder(cluster, name);
  folder.write("compose.yaml", { services });
  folder.write("Dockerfile", `FROM ${folder.image("v1")}\nCOPY release /app/release`);
  folder.write("release", "one\n");
  const sh = (line: string) =>
    folder.must(`export USER=ann SUDO_USER= DOCKER_HOST=unix://${lab.engineSocket("n1")}; exec 2>&1; ${line}`);
  const releases = (stack = name) =>
    Promise.all(Object.keys(services).map((service) => sh(`davit exec -p ${stack} ${service} cat /app/release`)));
  return { folder, sh, releases };
}

test("without --build, services keep their images and commits after an edit, a one-off build and a rollback", async () => {
  const command = ["sh", "-c", "! grep crash /app/release && exec serve"];
  const web = {
    ...BUILT,
    command,
    environment: ["GREETING"],
    deploy: { update_config: { failure_action: "rollback" } },
  };
  const { sh, releases } = project("stale", { web, worker: BUILT });
  const commit = (await sh(`git init -qb main && ${COMMIT}`)).slice(0, 7);
  await sh(`davit deploy --build && echo two > release && ${COMMIT}`);
  expect(await sh("davit run --build web cat /app/release")).toMatch(/two$/);
  expect(await sh("GREETING=a davit deploy")).toMatch(/sources of web, worker differ .* --build$/);
  expect(await releases()).toEqual(["one", "one"]);
  await sh("davit deploy --build && davit rollback && GREETING=b davit deploy");
  expect(await releases()).toEqual(["one", "one"]);
  expect(await sh("davit rollout history web")).toMatch(
    new RegExp(`\\* 4 .* ann@\\S+ +${commit} Ann .*  environment ~GREETING  `),
  );
  expect(await sh("echo crash > release; ! davit deploy --build web")).toContain("rolled back");
  await sh("GREETING=c davit deploy");
  expect(await releases()).toEqual(["one", "one"]);
});

test("two builds with the same image names on one Docker each deploy their own code", async () => {
  const services = { web: { ...BUILT, image: "app" }, worker: { ...BUILT, image: `${lab.registry}/mixed` } };
  const results = ["a", "b"].map(async (name) => {
    const { sh, releases } = project(name, services);
    await sh(`echo ${name} > release && davit deploy --build`);
    return (await releases()).join();
  });
  expect(await Promise.all(results)).toEqual(["a,a", "b,b"]);
  expect(await lab.on("n1", "docker images -q davit-build")).toBe("");
});

test("staging is warned of production's env file, and a checkout without .env is refused", async () => {
  const { sh } = project("shop", { web: { image: `${lab.registry}/web:v1`, environment: { DB: "${DB}" } } });
  await sh("echo DB=live > .env; printf 'DB=test\\nCOMPOSE_PROJECT_NAME=staging' > .env.staging");
  await sh("davit deploy && davit deploy --env-file .env.staging");
  for (const line of ["run -p staging web true", "deploy -p staging --dry-run"])
    expect(await sh(`davit ${line}`)).toContain("use --env-file .env.staging");
  for (const command of ["run", "exec"])
    expect(await sh(`COMPOSE_ENV_FILES=.env.staging davit ${command} web sh -c 'echo $DB'`)).toMatch(/test$/);
  expect(await sh("rm .env; ! davit deploy")).toContain("would empty DB");
  expect(await sh("DB=live davit deploy")).toContain("nothing to change");
});

test("the first deployment names a mount that hides the image's code, and its removal brings the new code", async () => {
  const web = { ...BUILT, command: ["sh", "-c", "echo started > /app/app.log; exec serve"] };
  const { folder, sh, releases } = project("mounted", { web: { ...web, volumes: [".:/app"] } });
  expect(await sh("davit deploy --build")).toMatch(/volumes\[0\]: .* Remove this line/);
  folder.write("compose.yaml", { services: { web } });
  await sh("echo two > release && davit deploy --build");
  expect(await releases()).toEqual(["two"]);
});
