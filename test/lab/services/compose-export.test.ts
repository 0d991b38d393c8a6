// Exports each project of the suite `apps`, and deploys the export again. Then the cluster goes away, and Docker Compose
// runs the exports that have data.

import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type Application, APPLICATIONS } from "../apps/applications.ts";
import { pushImages } from "../apps/images.ts";
import { type Platform, startCompose, startDavit } from "../apps/platforms.ts";
import { eventually, Project, PROJECTS } from "../apps/project.ts";
import { CHOSEN } from "../apps/trial.ts";
import { condaProgram } from "../harness/conda-programs.ts";
import { testLab } from "../harness/lab.ts";
import { type CommandResult, runOrThrow } from "../harness/run-command.ts";

/** Between them, they have a volume, a writable folder and file, nested folders, a host's folder and an image's volume. */
const WITH_DATA = ["wp", "postgres-init", "nested", "rwfile", "srv", "image-volume"].filter((name) =>
  CHOSEN.includes(name),
);
const TIMEOUT_MS = 600_000;
const BUILT = `name: built
services:
  web:
    build: .
    ports: ["8060:80"]
    volumes: ["/cache", "shared:/shared"]
volumes: { shared: { external: true, name: built-shared } }
`;

const lab = testLab();
const words = new Map<string, readonly string[]>();
let exports: string;
let platform: Platform;

beforeAll(() => {
  mkdirSync(lab.directory, { recursive: true });
  exports = mkdtempSync(join(lab.directory, "exports-"));
});
afterAll(() => rmSync(exports, { recursive: true, force: true }));

function composeTextOf(names: readonly string[]): string {
  return `${names.map((name) => readFileSync(join(PROJECTS, name, "compose.yaml"), "utf8")).join()} /apps:nginx-`;
}

function appOf(name: string): Application {
  return APPLICATIONS[name] ?? expect.fail(`there is no application ${name}`);
}

async function davit(cwd: string, line: string, env: Readonly<Record<string, string>> = {}): Promise<string> {
  const result = await platform.coordinator?.cli(line.split(" "), { cwd, env, timeoutMs: TIMEOUT_MS });
  const { exitCode, stdout, stderr } = result ?? expect.fail("there is no coordinator");
  expect(exitCode, stdout + stderr).toBe(0);
  return stdout + stderr;
}

/** Some applications are written to with `docker exec`, which refuses while the export has paused their container. */
function ignorePause(error: unknown): void {
  if (!/paused/.test(String(error))) throw error;
}

/** Returns the words that were stored before the export began. The application goes on storing during it. */
async function exportUnderWrites(project: Project, app: Application): Promise<readonly string[]> {
  const stored = ["first", "second"];
  for (const word of stored) await eventually(async () => await app.store?.(project, word));
  const exported = new AbortController();
  // The writable file has only its last word.
  if (project.name === "rwfile") exported.abort();
  const writing = (async () => {
    for (let count = 0; !exported.signal.aborted; count++)
      await app.store?.(project, `during-${count}`).catch(ignorePause);
  })();
  await davit(exports, `export --compose --name ${project.name} -o ${project.name}-data --data`).finally(() =>
    exported.abort(),
  );
  await writing;
  return stored;
}

describe("under davit", () => {
  beforeAll(async () => {
    platform = await startDavit(lab, ["ready", "docker28", "containerd"]);
    await pushImages(lab, composeTextOf(CHOSEN));
  }, TIMEOUT_MS);
  afterAll(() => platform.down());

  test.each(CHOSEN)(
    "the export of %s is deployed again with nothing to change",
    { timeout: TIMEOUT_MS },
    async (name) => {
      const [project, app] = [new Project(platform, name), appOf(name)];
      await app.beforeDeploy?.(project);
      for (const [before, after] of app.change?.edits ?? []) project.edit("compose.yaml", before, after);
      await project.deploy(1);
      if (name === "edited-folder") await app.afterDeploy?.(project);
      const folder = join(exports, name);
      expect(await davit(exports, `export --compose --name ${name} -o ${name}`)).not.toContain("warning");
      expect(await runOrThrow(["find", folder, "-perm", "/077"])).toBe("");
      expect(readFileSync(join(folder, "compose.yaml"), "utf8")).not.toContain(lab.registry);
      cpSync(project.pathOf(".env"), join(folder, ".env"));
      expect(await davit(folder, "deploy")).toContain("nothing to change");
      if (WITH_DATA.includes(name)) {
        await eventually(async () => await app.install?.(project));
        words.set(name, await exportUnderWrites(project, app));
      }
      await davit(folder, "down --volumes --yes");
    },
  );

  test("a stopped stack is exported with its built image", { timeout: TIMEOUT_MS }, async () => {
    const folder = platform.folderOf("built");
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, "compose.yaml"), BUILT);
    writeFileSync(
      join(folder, "Dockerfile"),
      `FROM ${lab.registry}/apps:nginx-1\nCOPY Dockerfile /var/www/html/built\n`,
    );
    await lab.on("n1", "docker volume create built-shared");
    await davit(folder, "deploy --build --yes", {
      DOCKER_HOST: `unix://${lab.engineSocket("n1")}`,
      DOCKER_BUILDKIT: "0",
      PATH: `${dirname(await condaProgram("docker"))}:${process.env["PATH"]}`,
    });
    await davit(folder, "exec -T web touch /cache/anonymous /shared/external");
    await davit(folder, "stop");
    await davit(exports, "export --compose --name built -o built-data --data");
    await davit(folder, "start");
    expect(await davit(join(exports, "built-data"), "deploy")).toContain("nothing to change");
  });
});

describe("under Docker Compose", () => {
  beforeAll(async () => {
    platform = await startCompose(lab);
    await pushImages(lab, composeTextOf(WITH_DATA));
  }, TIMEOUT_MS);
  afterAll(() => platform.down());

  const inProject = (name: string, script: string): Promise<CommandResult> =>
    lab.shell("n1", `cd /opt/${name} && ${script}`);

  async function load(name: string, variables: string): Promise<void> {
    rmSync(platform.folderOf(name), { recursive: true, force: true });
    await runOrThrow(["cp", "-a", join(exports, `${name}-data`), platform.folderOf(name)]);
    writeFileSync(join(platform.folderOf(name), ".env"), variables);
    const { exitCode, stdout, stderr } = await inProject(name, "sh davit-export/load.sh && docker compose up --detach");
    expect(exitCode, stdout + stderr).toBe(0);
  }

  test.each(WITH_DATA)("the export of %s runs with its data", { timeout: TIMEOUT_MS }, async (name) => {
    const project = new Project(platform, name);
    await load(name, `REGISTRY=${lab.registry}`);
    const stored = words.get(name) ?? expect.fail("it was not exported");
    await eventually(() => appOf(name).ask(project, stored));
    await project.must("remove");
  });

  test(
    "a built image runs, and the script replaces no data when it is run again",
    { timeout: TIMEOUT_MS },
    async () => {
      await load("built", "");
      const inWeb = (command: string): Promise<string> =>
        lab.on("n1", `cd /opt/built && docker compose exec -T web ${command}`);
      await inWeb("ls /var/www/html/built /cache/anonymous /shared/external");
      await inWeb("touch /shared/newer");
      expect((await inProject("built", "sh davit-export/load.sh")).stderr).toContain("the project has containers");
      const again = await inProject("built", "docker compose down && sh davit-export/load.sh");
      expect(again).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("built-shared existed before") });
      await inProject("built", "docker compose up --detach");
      await inWeb("ls /shared/newer");
    },
  );

  test("a load that fails leaves no empty volume behind, and can be repeated", { timeout: TIMEOUT_MS }, async () => {
    await lab.on("n1", "cd /opt/built && docker compose down --volumes && docker volume rm built-shared");
    const before = await lab.on("n1", "docker volume ls --quiet");
    const missingFile = `services: {web: {secrets: [key]}}\nsecrets: {key: {file: ./key.txt}}`;
    writeFileSync(join(platform.folderOf("built"), "compose.override.yaml"), missingFile);
    const failed = await inProject("built", "sh davit-export/load.sh");
    expect(failed).toMatchObject({ exitCode: 1, stderr: expect.stringContaining("the data is not loaded") });
    expect(await lab.on("n1", "docker volume ls --quiet")).toBe(before);
    const again = "touch key.txt && sh davit-export/load.sh && docker compose up --detach";
    await lab.on(
      "n1",
      `cd /opt/built && ${again} && docker compose exec -T web ls /var/www/html/built /shared/external`,
    );
  });
});
