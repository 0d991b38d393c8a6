// Runs shellcheck on every `.sh` file that davit ships. As root on a Debian-like system, installs shellcheck if it is
// missing.

import { spawnSync } from "node:child_process";
import { join } from "node:path";

const ROOT = join(import.meta.dirname, "..");

function run(program: string, ...args: readonly string[]): number {
  return spawnSync(program, args, { cwd: ROOT, stdio: "inherit" }).status ?? 1;
}

if (Bun.which("shellcheck") === null && Bun.which("apt-get") !== null && process.getuid?.() === 0) {
  run("apt-get", "-qq", "update");
  run("apt-get", "install", "-y", "-qq", "--no-install-recommends", "shellcheck");
}
if (Bun.which("shellcheck") === null) {
  console.error("shellcheck is not installed: apt-get install shellcheck, or brew install shellcheck");
  process.exit(1);
}
process.exitCode = run("shellcheck", "install.sh", ...new Bun.Glob("{src,workers}/**/*.sh").scanSync(ROOT));
