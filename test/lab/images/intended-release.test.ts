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

/** Runs a command in a terminal, answers no, and expects it to fail. */
const declining = (command: string): string => `! echo n | script -qec '${command}' /dev/null`;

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

test("without --build, services keep their images and commits after an edit, a rollback and a removal", async () => {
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
  expect(await sh("davit down && davit deploy")).toContain("was rolled back");
  expect(await sh("davit deploy")).toContain("nothing to change");
  expect(await releases()).toEqual(["one", "one"]);
});

test("a deployment ships the image of a one-off build, and names the worker that still needs a build", async () => {
  const { sh, releases } = project("migrated", { web: BUILT, worker: BUILT });
  await sh("davit deploy --build && echo two > release");
  expect(await sh("davit run --build web cat /app/release")).toMatch(/two$/);
  expect(await sh("davit deploy")).toMatch(/sources of worker differ .* --build$/);
  expect(await releases()).toEqual(["two", "one"]);
});

test("a build names the .env that it copies, asks before a push, and its hint keeps the file out", async () => {
  const { sh } = project("copied", { web: { ...BUILT, image: `${lab.registry}/copied` } });
  await sh("echo PASSWORD=secret > .env; sed -i 's|COPY.*|COPY . /app|' Dockerfile");
  expect(await sh(declining("davit deploy --build"))).toMatch(/copies .env .*nothing was changed/s);
  const said = await sh("! davit deploy --build && davit deploy --build --yes");
  expect(await sh("davit exec web ls -a /app")).toContain(".env");
  expect(await sh(`${/printf .*/.exec(said)?.[0]} && davit deploy --build`)).not.toContain("copies");
  expect(await sh("davit exec web ls -a /app")).not.toContain(".env");
});

test("a terminal asks before a missing line or env file changes a live value", async () => {
  const environment = { PASSWORD: "${PASSWORD}", KEY: "${KEY:-dev}" };
  const { sh } = project("lines", { web: { image: `${lab.registry}/web:v1`, environment } });
  await sh("printf 'PASSWORD=a\\nKEY=b' > .env; davit deploy; echo KEY=b > .env");
  expect(await sh(declining("davit deploy"))).toContain("lose the value of PASSWORD");
  expect(await sh(`rm .env; ${declining("PASSWORD=a davit deploy")}`)).toContain("loses the value of KEY");
  expect(await sh("davit exec web sh -c 'echo $PASSWORD $KEY'")).toBe("a b");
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

test("staging does not get production's env file, and a checkout without .env is refused", async () => {
  const { sh } = project("shop", { web: { image: `${lab.registry}/web:v1`, environment: { DB: "${DB}" } } });
  await sh("echo DB=live > .env; printf 'DB=test\\nCOMPOSE_PROJECT_NAME=staging' > .env.staging");
  await sh("davit deploy && davit deploy --env-file .env.staging");
  for (const line of ["! davit run -p staging web true", "davit deploy -p staging --dry-run"])
    expect(await sh(line)).toContain("use --env-file .env.staging");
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
  // davit cannot tell the log that the task has written there from uploads.
  expect(await sh("echo two > release && ! davit deploy --build")).toContain("no longer has the volume");
  await sh("davit deploy --build --yes");
  expect(await releases()).toEqual(["two"]);
});
