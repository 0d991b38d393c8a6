// One Compose project on a platform: its files, the commands of its user, and the ways to reach its programs.

import { appendFileSync, cpSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { waitUntil } from "../harness/cluster.ts";
import { type CommandResult, runOrThrow } from "../harness/run-command.ts";
import type { Platform, Verb } from "./platforms.ts";

export const PROJECTS = join(import.meta.dirname, "projects");
const RECOVERY_MS = 120_000;
/** Many projects ask at the same time, and most questions start a program. */
const MAX_PAUSE_MS = 3_000;

type Container = { readonly host: string; readonly id: string; readonly service: string };
type Inspection = { State: { StartedAt: string }; Mounts: { Name?: string; Destination: string; RW: boolean }[] };

/** Repeats `attempt` until it does not throw. Throws its last error if the time runs out. */
export async function eventually(attempt: () => Promise<unknown>): Promise<void> {
  let last: unknown;
  const succeeds = (): Promise<boolean> =>
    attempt().then(
      () => true,
      (error: unknown) => {
        last = error;
        return false;
      },
    );
  await waitUntil("an application answers", RECOVERY_MS, succeeds, MAX_PAUSE_MS).catch(() => {
    throw last;
  });
}

export class Project {
  readonly platform: Platform;
  readonly name: string;
  readonly logPath: string;
  /** The version of the images, as last deployed with success. */
  version = 1;

  constructor(platform: Platform, name: string) {
    this.platform = platform;
    this.name = name;
    this.logPath = join(platform.lab.directory, `apps-${platform.name}-${name}.log`);
    writeFileSync(this.logPath, "");
    cpSync(join(PROJECTS, name), platform.folderOf(name), { recursive: true });
    this.setVariables();
  }

  /** Clients use the first host, wherever the containers run. */
  get address(): string {
    return this.platform.lab.ip("n1");
  }

  pathOf(file: string): string {
    return join(this.platform.folderOf(this.name), file);
  }

  edit(file: string, before: string, after: string): void {
    writeFileSync(this.pathOf(file), readFileSync(this.pathOf(file), "utf8").replaceAll(before, after));
  }

  log(text: string): void {
    appendFileSync(this.logPath, `--- ${new Date().toISOString()} ${text}\n`);
  }

  async run(verb: Verb): Promise<CommandResult> {
    const result = await this.platform.run(this.name, verb);
    this.log(`${verb}: exit code ${result.exitCode}\n${result.stdout}${result.stderr}`);
    return result;
  }

  async must(verb: Verb): Promise<void> {
    const { exitCode, stderr } = await this.run(verb);
    if (exitCode !== 0) throw new Error(`${verb} ended with ${exitCode}: ${stderr.slice(-600)}`);
  }

  setVariables(...lines: readonly string[]): void {
    writeFileSync(this.pathOf(".env"), [`REGISTRY=${this.platform.lab.registry}`, ...lines, ""].join("\n"));
  }

  async deploy(version: number): Promise<void> {
    this.setVariables(`V=${version}`, `${this.platform.name.toUpperCase()}_V=${version}`);
    await this.must("deploy");
    this.version = version;
  }

  /** Asks the engines for the running containers. */
  async containers(): Promise<readonly Container[]> {
    const { lab, hosts, labels } = this.platform;
    const lists = hosts.map(async (host) =>
      (await lab.containers(host, `${labels.project}=${this.name}`)).map(({ Id, Labels }) => {
        return { host, id: Id, service: Labels[labels.service]?.replace(`${this.name}_`, "") ?? "" };
      }),
    );
    return (await Promise.all(lists)).flat();
  }

  async inspect({ host, id }: Container): Promise<Inspection> {
    const answer = await fetch(`http://engine/containers/${id}/json`, { unix: this.platform.lab.engineSocket(host) });
    return (await answer.json()) as Inspection;
  }

  async startedAtMs(container: Container): Promise<number> {
    return Date.parse((await this.inspect(container)).State.StartedAt);
  }

  /** Runs a command in a container of the service. */
  async exec(service: string, command: string): Promise<string> {
    const container = (await this.containers()).find((each) => each.service === service);
    if (container === undefined) throw new Error(`no container of ${service} runs`);
    return await this.platform.lab.on(container.host, `docker exec ${container.id} ${command}`);
  }

  /** Requests a page from a published port. `options` are curl's. */
  get(port: number, path: string, ...options: readonly string[]): Promise<string> {
    const url = `${port === 443 ? "https" : "http"}://${this.address}:${port}${path}`;
    return runOrThrow([
      "curl",
      "-fsS",
      "--noproxy",
      "*",
      "--max-time",
      "60",
      "--connect-timeout",
      "5",
      ...options,
      url,
    ]);
  }

  redis(port: number, ...command: readonly string[]): Promise<string> {
    return runOrThrow(["redis-cli", "-e", "-h", this.address, "-p", String(port), ...command], { timeoutMs: 20_000 });
  }
}
