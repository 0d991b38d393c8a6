// Simulates the coordinator's machine in memory for the tests of davit upgrade. Tracks which binary is installed and
// which is running.

import { createHash } from "node:crypto";
import { gunzipSync } from "node:zlib";
import type { CoordinatorHost } from "#cli/base/context.ts";
import type { ExecOptions } from "#ports/host-shell.ts";

/** A fake binary that starts like an x64 ELF header (see elf(5)). */
export const NEW_BINARY = Buffer.concat([
  Buffer.from("\u007fELF"),
  Buffer.alloc(14),
  Buffer.from([62, 0]),
  Buffer.from("new davit"),
]);

export const hash = (content: string | Uint8Array): string => createHash("sha256").update(content).digest("hex");

/** A fake coordinator machine with an installed, a running and a previous binary. */
export class CoordinatorMachine {
  unit = "davit.service";
  package = "";
  architecture = "x86_64";
  /** The hash of davit-linux-x64 next to the binary. */
  x64Binary = "";
  /** The ID of the node, if the coordinator is a member of a pair. */
  memberNode = "";
  freeKib = 10_000_000;
  installed = hash("old");
  running = hash("old");
  previous = "";
  isPreviousBroken = false;
  /** The format versions as the installed davit prints them. The first version of davit prints none. */
  formats = "";
  previousFormats = "schema=16 protocol=11";
  readonly done: string[] = [];

  readonly host: CoordinatorHost = {
    socketPath: "/var/lib/davit-coordinator/davit.sock",
    shell: {
      target: "root@c1",
      exec: async (argv, options) => {
        const stdout = this.#run(argv, options);
        return stdout === undefined
          ? { exitCode: 2, stdout: "", stderr: "davit: start: unknown option" }
          : { exitCode: 0, stdout, stderr: "" };
      },
    },
  };

  #run(argv: readonly string[], options: ExecOptions | undefined): string | undefined {
    switch (argv[3] ?? argv[1]) {
      case "davit-look":
        return Object.entries({
          unit: this.unit,
          binary: this.unit && "/usr/local/bin/davit",
          installed: this.installed,
          running: this.running,
          previous: this.previous && "yes",
          previousIsBroken: this.isPreviousBroken ? "yes" : "",
          installedFormats: this.formats,
          previousFormats: this.previousFormats,
          package: this.package,
          memberNode: this.memberNode,
          free: this.freeKib,
          command: "davit up --listen off ",
          dataDir: "/var/lib/davit-coordinator",
          machine: this.architecture,
          x64: this.x64Binary && "yes",
        })
          .map(([name, value]) => `${name} ${value}\n`)
          .join("");
      case "davit-upload":
        if (argv[4]?.endsWith("-x64") === true) {
          this.x64Binary = argv[5] ?? "";
          return "";
        }
        this.previous = this.installed;
        this.installed = hash(gunzipSync(Buffer.from(options?.stdin ?? "")));
        this.done.push("upload");
        return "";
      case "restart":
      case "start":
        this.running = this.installed;
        this.done.push(argv[1] ?? "");
        return "";
      case "davit-back":
        this.done.push(`back to schema ${argv.at(-1)}`);
        [this.installed, this.previous, this.running] = [this.previous, "", this.previous];
        return "";
      default:
        return undefined;
    }
  }
}
