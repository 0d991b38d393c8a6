// Runs the real host scripts in a local directory. Small fake programs replace the Docker CLI and systemd.

import { execFile, type ExecFileException, spawnSync } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** A fake Docker CLI. Each container is a file in running/ or paused/ that lists the names of its volumes. */
const ENGINE = `#!/bin/sh
cd ROOT
for name; do :; done
case "$1 $2" in
  "volume inspect") [ -d volumes/$name ] || { echo "no such volume: $name" >&2; exit 1; }; echo ROOT/volumes/$name/_data ;;
  "volume create") mkdir -p volumes/$name/_data ;;
  "volume rm") rm -rf volumes/$name ;;
  "ps -q") volume=\${4#volume=}; state=\${6#status=}; grep -lx "$volume" $state/* 2>/dev/null | sed 's#.*/##' ;;
  "pause "*) shift; for one; do mv running/$one paused/; done ;;
  "unpause "*) shift; for one; do mv paused/$one running/; done ;;
esac
`;

export class ScriptHost {
  readonly root = mkdtempSync(join(tmpdir(), "davit-scripts-"));

  /** Resets the directory to its initial state. */
  reset(): void {
    this.remove();
    for (const name of ["bin", "running", "paused"]) mkdirSync(join(this.root, name), { recursive: true });
    this.program("docker", ENGINE.replaceAll("ROOT", this.root));
    // Durability does not matter here, and a real sync is slow on a busy disk.
    this.program("sync", "#!/bin/sh\n");
    this.program("systemd-run", `#!/bin/sh\necho "$@" >> ${this.root}/timers\n`);
  }

  remove(): void {
    rmSync(this.root, { recursive: true, force: true });
  }

  program(name: string, text: string): void {
    writeFileSync(join(this.root, "bin", name), text);
    chmodSync(join(this.root, "bin", name), 0o755);
  }

  /** Runs a script. Throws its error output if it exits with a non-zero code. */
  async run(argv: readonly string[], input?: Uint8Array): Promise<Buffer> {
    const { stdout, error } = await this.start(argv, input);
    if (error !== undefined) throw error;
    return stdout;
  }

  /** Runs a script and returns its output even if it fails. */
  start(
    [program = "", ...words]: readonly string[],
    input: Uint8Array = new Uint8Array(),
  ): Promise<{ readonly stdout: Buffer; readonly error?: Error }> {
    const env = { PATH: `${this.root}/bin:${process.env["PATH"] ?? ""}` };
    return new Promise((resolve) => {
      const done = (error: ExecFileException | null, stdout: Buffer, stderr: Buffer): void =>
        resolve(error === null ? { stdout } : { stdout, error: new Error(stderr.toString() || error.message) });
      const child = execFile(program, words, { env, encoding: "buffer", maxBuffer: 1e8 }, done);
      child.stdin?.on("error", () => undefined);
      child.stdin?.end(input);
    });
  }

  /** Runs a shell command in the directory, as a user of the host would. */
  sh(script: string): string {
    const { stdout, stderr, status } = spawnSync("bash", ["-ec", script], { cwd: this.root, encoding: "utf8" });
    if (status !== 0) throw new Error(stderr);
    return stdout.trim();
  }
}
