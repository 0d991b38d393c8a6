// Tests that the first deployment of each application and ten ordinary updates raise no danger, because false alarms teach
// people to write --yes everywhere.

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parse } from "yaml";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { APPLICATIONS } from "./applications.ts";
import { pushImages } from "./images.ts";
import { type Platform, startDavit } from "./platforms.ts";
import { Project, PROJECTS } from "./project.ts";
import { CHOSEN } from "./trial.ts";

const COMMIT = "git init -qb main && git add . && git -c user.name=Ann -c user.email=a@example.com commit -qm next";
let platform: Platform;

beforeAll(async () => {
  platform = await startDavit(testLab(), ["ready", "docker28"]);
  await pushImages(
    platform.lab,
    CHOSEN.map((name) => readFileSync(join(PROJECTS, name, "compose.yaml"), "utf8")).join(),
  );
});
afterAll(() => platform.down());

/** Returns the lines of `.env` and the override file of each update. `main` is a service of the application. */
function updatesOf(main: string): readonly (readonly [variables: readonly string[], override: object])[] {
  const helper = { image: "${REGISTRY}/web:v1", stop_grace_period: "1s" };
  const withMain = (more: object) => ({ services: { [main]: more } });
  const greeting = withMain({ environment: { GREETING: "${GREETING}" } });
  return [
    [["V=2"], {}],
    [["V=2", "GREETING=a"], greeting],
    [["V=2", "GREETING=b"], greeting],
    [["V=2"], withMain({ labels: { team: "a" } })],
    [["V=2"], { services: { helper } }],
    [["V=2"], { services: { renamed: { ...helper, deploy: { replicas: 2 } } } }],
    [["V=2"], { services: { renamed: { ...helper, volumes: ["cache:/cache"] } }, volumes: { cache: {} } }],
    [["V=2"], withMain({ mem_limit: "2g" })],
    [["V=1"], withMain({ tmpfs: ["/scratch"] })],
    [["V=2"], {}],
  ];
}

test.each(CHOSEN)("%s is deployed and updated ten times without a danger", async (name) => {
  const project = new Project(platform, name);
  const app = APPLICATIONS[name] ?? expect.fail("no application");
  const cwd = platform.folderOf(name);
  const davit = async (...argv: string[]): Promise<void> => {
    await runOrThrow(["sh", "-c", `${COMMIT} --allow-empty`], { cwd });
    const { exitCode, stderr } = (await platform.coordinator?.cli(argv, { cwd, timeoutMs: 300_000 })) ?? expect.fail();
    expect([exitCode, stderr]).toEqual([0, expect.not.stringContaining("danger")]);
  };
  await app.beforeDeploy?.(project);
  for (const [before, after] of app.change?.edits ?? []) project.edit("compose.yaml", before, after);
  project.setVariables("V=1", "DAVIT_V=1");
  await davit("deploy");
  const { services } = parse(readFileSync(project.pathOf("compose.yaml"), "utf8"), { merge: true });
  for (const [variables, override] of updatesOf(Object.keys(services).at(-1) ?? "")) {
    project.setVariables(...variables, `DAVIT_${variables[0]}`);
    writeFileSync(project.pathOf("compose.override.yaml"), JSON.stringify({ services: {}, ...override }));
    await davit("deploy", "--detach");
  }
  await davit("down", "--detach");
});
