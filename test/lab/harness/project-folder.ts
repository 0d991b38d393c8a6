// A folder with a Compose file, in which lab tests run commands as a user does.

import { existsSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { BINARY, type Cluster } from "./cluster.ts";
import { type CommandResult, runCommand } from "./run-command.ts";
import { LabStack } from "./stack.ts";

export class ProjectFolder extends LabStack {
  readonly path: string;

  constructor(cluster: Cluster, name: string) {
    super(cluster, name);
    const { dataDir } = cluster.coordinator;
    this.path = join(dataDir, name);
    mkdirSync(this.path, { recursive: true });
    if (!existsSync(join(dataDir, "davit"))) symlinkSync(BINARY, join(dataDir, "davit"));
  }

  write(path: string, content: string | object): void {
    mkdirSync(dirname(join(this.path, path)), { recursive: true });
    writeFileSync(join(this.path, path), typeof content === "string" ? content : JSON.stringify(content));
  }

  /** Runs a line of a shell. */
  run(line: string): Promise<CommandResult> {
    const { environment, dataDir } = this.cluster.coordinator;
    const env = { ...environment, PATH: `${dataDir}:${process.env["PATH"]}` };
    return runCommand(["sh", "-c", line], { cwd: this.path, env, timeoutMs: 240_000 });
  }

  /** Returns all output. Throws unless the line succeeds. */
  async must(line: string): Promise<string> {
    const { exitCode, stdout, stderr } = await this.run(line);
    if (exitCode !== 0) throw new Error(`${line}: exit code ${exitCode}: ${stderr}${stdout}`);
    return `${stdout}${stderr}`.trim();
  }

  async nodeOf(service: string): Promise<string> {
    return (await this.tasks(service)).find(({ desired }) => desired === "running")?.node ?? "";
  }
}
