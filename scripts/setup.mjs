// Makes a clone ready to work: packages of npm by the lockfile, Bun's binary and, for the lab, packages of this machine and the
// root file systems of its hosts. Plain Node without packages, because it runs before there are any. A second run changes nothing.
// Usage: node scripts/setup.mjs [lab|tools [browser]]   (tools: the packages of this machine, without the lab)

import { spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  closeSync,
  copyFileSync,
  existsSync,
  mkdtempSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import process from "node:process";
import { fileURLToPath } from "node:url";
import { installPackages } from "./install-packages.mjs";
import { inspectMachine, labCommands, labObstacles, nodeObstacle } from "./lab-needs.mjs";
import { placeBun } from "./place-bun.mjs";

// Without import.meta.dirname, so that an old Node.js gets as far as the message that it is too old.
const ROOT = dirname(dirname(fileURLToPath(import.meta.url)));
/** Packages of this machine that the tests use beside those that the lab's own scripts look after: command and Debian package. */
const COMMANDS = [
  ["ip", "iproute2"],
  ["strace", "strace"],
  ["flock", "util-linux"],
  ["rsync", "rsync"],
  ["setfacl", "acl"],
  ["setfattr", "attr"],
  ["aiosmtpd", "python3-aiosmtpd"],
];
/** For tests and benchmarks of the dashboard, unless CHROMIUM names another. The demo needs none. */
const BROWSER = process.argv[3] === "browser" && !process.env.CHROMIUM ? [["chromium", "chromium"]] : [];

function fail(message) {
  process.stderr.write(`setup: ${message}\n`);
  process.exit(1);
}

function say(message) {
  process.stdout.write(`setup: ${message}\n`);
}

function run(command, argv, options = {}) {
  const result = spawnSync(command, argv, { cwd: ROOT, stdio: "inherit", ...options });
  if (result.error !== undefined) fail(`${command}: ${result.error.message}`);
  if (result.status !== 0) fail(`${command} ${argv.join(" ")} ended with ${result.status ?? result.signal}`);
}

function isAlive(pid) {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

/** One set-up of a clone at a time; a lock whose process is gone is taken over. */
async function locked(work) {
  const path = join(tmpdir(), `davit-setup-${createHash("sha256").update(ROOT).digest("hex").slice(0, 12)}.lock`);
  for (;;) {
    try {
      const file = openSync(path, "wx");
      writeSync(file, String(process.pid));
      closeSync(file);
      break;
    } catch (error) {
      if (error.code !== "EEXIST") throw error;
    }
    if (isStale(path)) rmSync(path, { force: true });
    else await new Promise((resolve) => setTimeout(resolve, 200));
  }
  process.on("exit", () => rmSync(path, { force: true }));
  await work();
}

/** Its owner is gone. An empty lock is one being written, unless it stays empty. */
function isStale(path) {
  try {
    const owner = Number(readFileSync(path, "utf8"));
    return owner > 0 ? !isAlive(owner) : Date.now() - statSync(path).mtimeMs > 5_000;
  } catch {
    return false;
  }
}

function setUpPackages() {
  const obstacle = nodeObstacle(process.versions.node);
  if (obstacle !== undefined) fail(obstacle);
  const wanted = createHash("sha256")
    .update(readFileSync(join(ROOT, "package-lock.json")))
    .digest("hex");
  const stamp = join(ROOT, "node_modules", ".davit-lockfile");
  if (!existsSync(stamp) || readFileSync(stamp, "utf8") !== wanted) {
    say("installing the packages of package-lock.json");
    if (!installPackages(ROOT)) fail("npm ci could not install the packages: correct its error above, and try again");
    writeFileSync(stamp, wanted);
  }
  if (placeBun(ROOT) === undefined) fail("Bun's binary could not be placed: run npm ci");
}

function hasCommand(command) {
  return spawnSync("sh", ["-c", `command -v ${command}`]).status === 0;
}

/** Takes promtool out of Debian's package, because installing that package would also start a Prometheus server. */
function installPromtool() {
  say("installing promtool");
  const folder = mkdtempSync(join(tmpdir(), "davit-promtool-"));
  run("apt-get", ["-qq", "update"]);
  // Newer releases of Debian and Ubuntu have moved it to a package of its own.
  const isOwnPackage = String(spawnSync("apt-cache", ["show", "promtool"]).stdout).includes("Package: promtool");
  run("apt-get", ["-qq", "download", isOwnPackage ? "promtool" : "prometheus"], { cwd: folder });
  run("dpkg-deb", ["--extract", readdirSync(folder)[0], "files"], { cwd: folder });
  copyFileSync(join(folder, "files", "usr", "bin", "promtool"), "/usr/local/bin/promtool");
  rmSync(folder, { recursive: true });
}

/** Runs before anything is installed, so that a user who cannot start the lab learns it at once. */
function checkLabCanRun() {
  const obstacles = labObstacles(inspectMachine(process.env));
  if (obstacles.length === 0) return;
  fail(`this command starts virtual hosts, which cannot run here. Nothing was downloaded.
${obstacles.map((obstacle) => `  - ${obstacle}`).join("\n")}
These need no virtual hosts and no root:
  npm run check              format, lint, types and the quick unit tests
  npm test                   the unit tests; it says what it leaves out
  npm run sim                the simulator`);
}

function missingPackages(commands) {
  return [...new Set(commands.filter(([command]) => !hasCommand(command)).map(([, name]) => name))];
}

function setUpTools() {
  const packages = missingPackages([...COMMANDS, ...BROWSER]);
  if (packages.length > 0) {
    say(`installing ${packages.join(", ")}`);
    run("apt-get", ["-qq", "update"]);
    const env = { ...process.env, DEBIAN_FRONTEND: "noninteractive" };
    run("apt-get", ["install", "-y", "-qq", "--no-install-recommends", ...packages], {
      env,
      stdio: ["ignore", "ignore", "inherit"],
    });
  }
  if (process.argv[3] === "browser" && !hasCommand("promtool")) installPromtool();
}

if (process.argv[2] === "lab") {
  checkLabCanRun();
  const packages = missingPackages([...COMMANDS, ...BROWSER, ...labCommands()]);
  if (packages.length > 0)
    say(`this machine lacks these Debian packages, which will be installed: ${packages.join(", ")}`);
}
await locked(() => {
  setUpPackages();
  if (process.argv[2] !== undefined) setUpTools();
  if (process.argv[2] === "lab") run(join(ROOT, "test/lab/harness/hosts/lab"), ["prepare", "quiet"]);
});
