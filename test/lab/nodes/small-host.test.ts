// Runs the tutorial's guestbook on one host with 1 GB of memory and 4 GB of disk, through many deployments of large
// images. Nobody cleans up. By default the host has containerd's image store, which keeps each layer twice.

import { randomBytes } from "node:crypto";
import { mkdirSync, readFileSync, statfsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { classicFiles, tarOf } from "#test/images/archives.ts";
import { cleanLab, waitUntil } from "../harness/cluster.ts";
import { diskOf } from "../harness/host-disk.ts";
import { pushOfficialPostgres } from "../harness/images/postgres-image.ts";
import { testLab } from "../harness/lab.ts";
import { type Laptop, openLaptop } from "../harness/laptop.ts";
import { runOrThrow } from "../harness/run-command.ts";
import { makeBuild } from "../standby/builds.ts";
import { copyBun } from "../tutorial/bun-image.ts";

const ROUNDS = Number(process.env["SMALL_HOST_ROUNDS"] ?? 50);
const HOST_KIND = process.env["SMALL_HOST_STORE"] === "classic" ? "ready" : "containerd";
const MIB = 1024 ** 2;
const TUTORIAL = readFileSync(join(import.meta.dirname, "../../../docs/tutorial.md"), "utf8");

const lab = testLab();
let laptop: Laptop;
let project: string;
let bunLayer: Buffer;

/** Returns all that the tutorial writes into a file. */
function tutorialFile(name: string): string {
  const parts = TUTORIAL.matchAll(new RegExp(`cat >>? ${name} <<'END'\\n(.*?)^END$`, "gms"));
  return [...parts].map(([, text]) => text).join("");
}

async function davit(...argv: string[]): Promise<string> {
  const { exitCode, stdout, stderr } = await laptop.davit(argv, { cwd: project, env: { NAME3: "n1" } });
  expect(exitCode, `davit ${argv.join(" ")}\n${stdout}${stderr}`).toBe(0);
  return stdout + stderr;
}

function guestbook(...argv: string[]): Promise<string> {
  const target = ["--noproxy", "*", "--resolve", `guestbook.test:443:${lab.ip("n1")}`, "https://guestbook.test"];
  return runOrThrow(["curl", "-fsSk", ...target, ...argv]);
}

function freeMiB(): number {
  const { bavail, bsize } = statfsSync(diskOf(lab, "n1"));
  return Math.round((bavail * bsize) / MIB);
}

async function deploy(image: string, title: string): Promise<void> {
  const compose = tutorialFile("compose.yaml").replace("postgres:17", `${lab.registry}/library/postgres:17`);
  writeFileSync(join(project, "compose.yaml"), compose.replace("oven/bun:1", image));
  writeFileSync(join(project, "app.ts"), tutorialFile("app.ts").replace("Guestbook", title));
  await davit("deploy");
  expect((await guestbook()).split("\n")[0]).toBe(title);
  console.log(`${title}: ${freeMiB()} MiB free`);
}

/** Returns the output of the push. */
async function pushAndDeploy(title: string): Promise<string> {
  const layers = [bunLayer, await tarOf({ random: randomBytes(120 * MIB) })];
  writeFileSync(join(project, "app.tar"), await tarOf(classicFiles("app:latest", layers)));
  const output = await davit("image", "push", "app.tar");
  await deploy("app:latest", title);
  return output;
}

beforeAll(async () => {
  await cleanLab(lab);
  await lab.up(0, "bare");
  await lab.registryUp();
  await pushOfficialPostgres(lab);
  await lab.add("n1", HOST_KIND, { disk: "4G", memory: "1G" });
  laptop = await openLaptop(lab);
  project = join(laptop.home, "guestbook");
  mkdirSync(project);
  writeFileSync(join(project, "db_password.txt"), "secret");
  await copyBun(join(laptop.home, "bun"));
  await runOrThrow(["tar", "-C", "bun", "-cf", "bun.tar", "."], { cwd: laptop.home });
  bunLayer = readFileSync(join(laptop.home, "bun.tar"));
  await davit("init", `root@${lab.ip("n1")}`, "--yes", "--accept-host-key");
});
afterAll(async () => {
  laptop.close();
  await lab.down();
});

test(
  "a small host lasts through deployments, a rollback, a backup and an upgrade",
  { timeout: 3_600_000 },
  async () => {
    await pushAndDeploy("Round 1");
    await guestbook("--data", "The first entry");
    for (let round = 2; round <= ROUNDS; round++) await pushAndDeploy(`Round ${round}`);

    await davit("rollback");
    expect(await guestbook()).toBe(`Round ${ROUNDS - 1}\nThe first entry`);
    await davit("volume", "backup", "guestbook_data", "--to", "n1:/srv/backups");
    const build = makeBuild(laptop.home, "next");
    await davit("upgrade", "--yes", "--binary", build.path);
    expect(await lab.on("n1", "sha256sum /proc/$(systemctl show --value -p MainPID davit)/exe")).toContain(
      build.sha256,
    );
    await pushAndDeploy("After the upgrade");

    expect(await guestbook()).toContain("The first entry");
    const status = await davit("status");
    console.log(status);
    expect(status).not.toContain("pushes are refused");
  },
);

test("when the owner's files leave less room, old versions give way, and the history says so", async () => {
  let output = "";
  const history = (): Promise<string> => davit("rollout", "history", "guestbook_web");
  // The oldest version leaves the history with the deployment that has displaced its image.
  for (let round = 1; round <= 6 && !(await history()).includes("cannot return"); round++) {
    await lab.on("n1", `fallocate -l ${Math.max(1, freeMiB() - 300)}M /root/owner-${round}`);
    output = await pushAndDeploy(`Tight ${round}`);
  }

  expect(output).toMatch(/version \d+ of guestbook_web cannot return/);
  expect(await history()).toContain("cannot return: its image app:latest@");
  await davit("rollback");
});

test("images from a registry do not fill the disk either", async () => {
  const folder = join(laptop.home, "bun");
  for (let round = 1; round <= 4; round++) {
    writeFileSync(join(folder, "random"), randomBytes(50 * MIB));
    await lab.pushImage(`app:${round}`, folder, ["/bin/bun"]);
    await deploy(`${lab.registry}/app:${round}`, `Pull ${round}`);
    // Until a version is stable, the node also keeps the image of the last one that was.
    await waitUntil("the version is stable", 60_000, async () =>
      /^\* .* completed /m.test(await davit("rollout", "history", "guestbook_web")),
    );
  }

  const tags = await lab.on("n1", `docker image ls --format "{{.Tag}}" ${lab.registry}/app`);
  expect(tags.split("\n")).not.toContain("1");
  expect(freeMiB()).toBeGreaterThan(200);
});
