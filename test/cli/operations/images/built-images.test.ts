// Tests that a deployment runs the image that the user means, and that it says so when the sources are newer.

import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { Consent } from "#cli/base/consent.ts";
import { findRunSource } from "#cli/commands/services/run-source.ts";
import { connectTo } from "#cli/connection/connect.ts";
import { hashSources } from "#cli/operations/images/sources-hash.ts";
import { createClient } from "#client/client.ts";
import type { BuildSpec } from "#compose/spec/build.ts";
import { VERSION_HISTORY_LIMIT } from "#core/model/records.ts";
import { classicFiles, configOf, digestOf, layerOf, tarOf } from "#test/images/archives.ts";
import { localFolder, localProject } from "../../local-project.ts";

const GOES_BACK = "deploy: {update_config: {failure_action: rollback}}";
const WEB = `web: {build: ., environment: [GREETING], ${GOES_BACK}}`;
const BOTH = `${WEB}, worker: {build: .}`;
const IN_REGISTRY = "web: {build: ., image: team/web, environment: [GREETING]}";
const PLACES = [
  ["the cluster", WEB],
  ["a registry", IN_REGISTRY],
];

async function deployed(services = WEB) {
  const project = await localProject(services);
  const { davit, write, imageOf, harness, backend, client } = project;
  expect(await davit("deploy -d --build")).toMatchObject({ code: 0 });
  const first = await imageOf();
  write("release", "two");
  const buildForRun = () =>
    findRunSource(harness().context(), { build: true, deployed: false }, "web", new Consent(harness().context(), {}));
  const deployCrashing = async (service = "shop_web") => {
    await harness().run("deploy", "-d", "--build");
    backend.model.broken.add(await imageOf(service));
    backend.run(120_000);
  };
  const history = async () => (await client("GET /v1/rollouts/{ref}", { ref: "shop_web" })).versions;
  return { ...project, first, buildForRun, deployCrashing, history };
}

test.each(PLACES)("the last line names --build while the sources differ from the image in %s", async (_, services) => {
  const { davit, write } = await deployed(services);
  expect((await davit("deploy")).lastLine).toMatch(/sources of web differ .* --build$/);
  await davit("deploy -d --build");
  write("Dockerfile", "# a comment\nFROM base\nCOPY release /app/");
  expect((await davit("deploy")).lastLine).toContain("differ");
  expect((await davit("deploy --build")).said).toContain("nothing to change");
  expect((await davit("deploy")).said).not.toContain("differ");
});

test("an image that was rolled back stays out for longer than the history lasts, and returns when it is pushed", async () => {
  const { davit, imageOf, first } = await deployed();
  for (const line of ["deploy -d --build", "deploy -d --build", "rollback -d"]) await davit(line);
  for (let count = 0; count < VERSION_HISTORY_LIMIT + 2; count++)
    expect((await davit("deploy -d", { env: { GREETING: `${count}` } })).said).toContain("was rolled back");
  expect(await imageOf()).toBe(first);
  await davit("image push .docker/two.tar --name shop_web --stack shop");
  await davit("deploy -d");
  expect(await imageOf()).not.toBe(first);
});

test("after an automatic rollback, only deploy --build tries the image again", async () => {
  const { davit, imageOf, first, deployCrashing, backend, buildForRun } = await deployed();
  await deployCrashing();
  backend.model.broken.clear();
  expect(await davit("deploy")).toMatchObject({ code: 0, said: expect.stringContaining("nothing to change") });
  await buildForRun();
  await davit("deploy -d", { env: { GREETING: "hi" } });
  expect(await imageOf()).toBe(first);
  await davit("deploy -d --build");
  expect(await imageOf()).not.toBe(first);
});

test("services that share an image keep what each runs after a rollback, and a new one avoids the rolled-back image", async () => {
  const services = "web: {build: ., image: app}, worker: {image: app}";
  const { davit, write, imageOf, first } = await deployed(services);
  await davit("deploy -d --build");
  const second = await imageOf();
  await davit("rollback -d web");
  write("compose.yaml", `name: shop\nservices: {${services}, later: {image: app}}`);
  await davit("deploy -d");
  expect(await Promise.all(["shop_web", "shop_worker", "shop_later"].map(imageOf))).toEqual([first, second, first]);
});

test("a migration gets its new image again while an update waits for it", async () => {
  const { davit, imageOf } = await deployed(
    "migrate: {build: .}, web: {build: ., depends_on: {migrate: {condition: service_completed_successfully}}}",
  );
  await davit("deploy -d --build");
  const needed = await imageOf("shop_migrate");
  expect((await davit("rollback -d migrate")).code).toBe(0);
  await davit("deploy -d");
  expect(await imageOf("shop_migrate")).toBe(needed);
});

test("a deployment ships the image of davit run, and names a worker from the same folder that stays behind", async () => {
  const { davit, imageOf, first, buildForRun } = await deployed(BOTH);
  await buildForRun();
  expect((await davit("deploy -d")).lastLine).toContain("sources of worker differ");
  expect(await imageOf()).not.toBe(first);
});

test("a deployment takes the image of davit run only if --build would give the same result", async () => {
  const { davit, write, imageOf, first, buildForRun } = await deployed();
  await buildForRun();
  write("release", "one");
  expect((await davit("deploy -d")).said).toContain("nothing to change");
  write("release", "two");
  await davit("deploy -d");
  expect(await imageOf()).not.toBe(first);
});

test("identical builds run once, and are sent even if another build takes their names", async () => {
  const { davit, write, cwd } = await deployed(BOTH);
  write("release", "one");
  write(".docker/calls", "");
  write(".docker/before-save", "echo three | tee tag-shop_* > /dev/null");
  expect((await davit("deploy -d --build")).said).toContain("nothing to change");
  expect(readFileSync(join(cwd, ".docker/calls"), "utf8")).toBe("build\nimage\nsave\nrmi\n");
  expect(readdirSync(join(cwd, ".docker")).join()).not.toContain("davit-build");
});

test.each([
  ["edited", "echo longer > ../extra"],
  ["deleted", "rm ../extra"],
  ["added", "touch ../extra2"],
])("an image is out of date if a source is %s during its build", async (_, script) => {
  const files = { Dockerfile: "FROM base\nCOPY extra* /app/", extra: "a", ".docker/before-build": script };
  const { davit } = await localProject(WEB, files);
  expect((await davit("deploy -d --build")).code).toBe(0);
  expect((await davit("deploy")).lastLine).toContain("sources of web differ");
});

async function withLargeBase() {
  const project = await localProject(WEB);
  const base = Buffer.alloc(5_000_000, 1);
  const build = async (seed: string) => {
    const layers = [base, layerOf(seed, 100)];
    project.write(".docker/one.tar", await tarOf(classicFiles("app", layers)));
    project.write(".docker/before-image", `echo ${[configOf(layers), ...layers].map(digestOf).join(" ")}; exit`);
    project.write(".docker/calls", "");
    const { code } = await project.davit("deploy -d --build");
    const saves = readFileSync(join(project.cwd, ".docker/calls"), "utf8").match(/save/g)?.length ?? 0;
    return { code, saves, image: await project.imageOf() };
  };
  return { ...project, base, build, first: await build("one") };
}

test("an image that the cluster has is not read from Docker again", async () => {
  const { build, first } = await withLargeBase();
  expect(await build("two")).toEqual({ code: 0, saves: 1, image: expect.not.stringContaining(first.image) });
  expect(await build("one")).toEqual({ ...first, saves: 0 });
});

test.each([
  ["unix:///var/run/docker.sock", "tag push rmi save"],
  ["ssh://builder", "save"],
])("an engine at %s that cannot reach davit gets the commands: %s", async (address, commands) => {
  const { build, write, cwd } = await withLargeBase();
  write(".docker/before-context", `echo ${address}`);
  write(".docker/before-push", "exit 1");
  expect((await build("two")).code).toBe(0);
  const calls = readFileSync(join(cwd, ".docker/calls"), "utf8").replaceAll("\n", " ");
  expect(calls).toBe(`build image context ${commands} rmi `);
});

test("an image is read again if the coordinator loses a layer that was skipped", async () => {
  const { build, write, backend, base, socketPath } = await withLargeBase();
  write(".docker/before-save", `find ${join(socketPath, "../images")} -name '*${digestOf(base).slice(7)}' -delete`);
  expect(await build("two")).toMatchObject({ code: 0, saves: 2 });
  expect(await backend.blobs.sizeOf(digestOf(base))).toBe(base.length);
});

test("a push whose name another build has taken is repeated, and fails if that goes on", async () => {
  const { davit, write, imageOf } = await deployed(IN_REGISTRY);
  write(".docker/before-push", "echo three > tag-team_web");
  expect((await davit("deploy -d --build")).said).toContain("keep taking the name team/web");
  write(".docker/before-push", "echo three > tag-team_web; rm before-push");
  await davit("deploy -d --build");
  expect(await imageOf()).toBe(`team/web@${digestOf("two")}`);
});

test.each([...PLACES, ["an archive", "web: {build: ., image: app, environment: [GREETING]}"]])(
  "each version has the commit of its image from %s",
  async (place, services) => {
    const { davit, commit, history } = await deployed(services);
    const built = commit("two");
    await davit(place === "an archive" ? "image push .docker/two.tar" : "deploy -d --build");
    await davit("deploy -d");
    commit("three");
    await davit("deploy -d", { env: { GREETING: "hi" } });
    await davit("service update shop_web -d --env-add A=1");
    expect((await history()).map(({ source }) => source?.commit)).toEqual([built, built, built, undefined]);
  },
);

test("the history names the person, and compares a version with the one that it replaced", async () => {
  const { davit, history, socketPath } = await deployed();
  await davit("deploy -d --build", { client: createClient({ kind: "socket", socketPath }, { person: "a\nb" }) });
  await davit("rollback -d");
  const client = await connectTo({ kind: "socket", path: socketPath }, { USER: "root", SUDO_USER: "zoë" });
  await davit("deploy -d --build", { client });
  expect((await history())[0]).toMatchObject({
    by: "socket",
    comparedTo: 1,
    changes: [expect.stringMatching(/^image/)],
  });
  expect((await davit("rollout history web")).said).toMatch(/ 3 .* zoë@.*\n +2 .* local user/);
});

test.each(PLACES)("a confined token can build for %s", async (_, services) => {
  const { davit, write, client: admin, url } = await localProject(`${services}, worker: {build: .}`);
  const { token } = await admin("POST /v1/tokens", {
    body: { name: "ci", role: "deployer", stack: "shop", confined: true },
  });
  const client = createClient({ kind: "url", url, token });
  expect(await davit("deploy -d --build", { client })).toMatchObject({ code: 0 });
  write("release", "two");
  expect((await davit("deploy -d", { client })).lastLine).toContain("web, worker differ");
});

test("a confined token can build an image whose name an admin has pushed for no stack", async () => {
  const { davit, client: admin, url } = await localProject(WEB);
  await davit("image push .docker/two.tar --name shop_web");
  const body = { name: "ci", role: "deployer", stack: "shop", confined: true } as const;
  const client = createClient({ kind: "url", url, token: (await admin("POST /v1/tokens", { body })).token });
  expect(await davit("deploy -d --build", { client })).toMatchObject({ code: 0 });
});

test.each([
  ["COPY . .", "src/a.js", true],
  ["COPY . .", "compose.yaml", false],
  ["COPY . .", ".env.staging", false],
  ["COPY . .", "dist/a.js", false],
  ["COPY . .", "notes/a.txt", false],
  ["COPY . .", "a.md", false],
  ["COPY . .", "notes/kept.txt", true],
  ["COPY dist /app", "dist/a.js", true],
  ["COPY dist /app", "src/a.js", false],
  ["copy --chown=1 \\\r\n# why\r\n ./package*.json ./", "package-lock.json", true],
  ['ADD ["my files", "/app"]', "my files/a", true],
  ["COPY $FOLDER /app", "src/a.js", true],
  ["COPY --from=build src /app", "src/a.js", false],
  ["RUN --mount=type=bind,target=. make", "src/a.js", true],
])("with %j, the file %s counts as a source: %s", (line, path, counts) => {
  const { cwd, write } = localFolder({
    Dockerfile: `FROM base\n${line}`,
    ".gitignore": "dist/",
    ".dockerignore": "/notes/\n*.md\n!notes/kept.txt",
  });
  const hash = () => hashSources({ context: cwd } as BuildSpec) ?? expect.fail("no hash");
  const before = hash();
  write(path, "new");
  expect(hash() !== before).toBe(counts);
});

test.each([
  ["'.:/app'", "COPY release /app/", true],
  ["{type: bind, source: ./, target: /app/}", "WORKDIR /app\nCOPY . .", true],
  ["'.:/app'", "COPY release /etc/", false],
  ["'.:/app:ro'", "COPY . /app", false],
  ["'./data:/app'", "COPY . /app", false],
])("the first deployment says that the mount %s hides the code of %j: %s", async (mount, lines, warns) => {
  const { davit } = await localProject(`web: {build: ., volumes: [${mount}]}`, { Dockerfile: `FROM base\n${lines}` });
  const { code, said } = await davit("deploy -d --build");
  expect([code, /compose.yaml:2:\d+ services.web.volumes\[0\]: .*Remove this line/.test(said)]).toEqual([0, warns]);
});
