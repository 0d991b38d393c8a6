// Plays an owner whose cluster has three hosts and a backup server, and who loses the hosts and the laptop.

import { copyFileSync, cpSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect } from "vitest";
import type { StatusView } from "#contract/monitoring/status.ts";
import { cleanLab, waitUntil } from "../harness/cluster.ts";
import { condaProgram } from "../harness/conda-programs.ts";
import { pushOfficialPostgres } from "../harness/images/postgres-image.ts";
import type { Lab } from "../harness/lab.ts";
import { type Laptop, openLaptop } from "../harness/laptop.ts";
import type { CommandResult } from "../harness/run-command.ts";
import { expectData, startWriters, writeProjects, type Writes } from "./applications.ts";

export type Server = "sftp" | "s3";

const S3_KEYS = { AWS_ACCESS_KEY_ID: "lab-id", AWS_SECRET_ACCESS_KEY: "lab-key" };
const MOVING_TAG = "moving";

export class Owner {
  readonly lab: Lab;
  laptop!: Laptop;
  hosts: readonly string[] = ["n1", "n2", "n3"];
  recoveryKey = "";
  #backupKey = "";
  #images = { postgres: "", web: "" };
  #backupCount = 0;

  constructor(lab: Lab) {
    this.lab = lab;
  }

  get address(): string {
    return this.lab.ip(this.hosts[0] ?? "");
  }

  /** Sets up the cluster, and deploys all applications. */
  async begin(): Promise<void> {
    const { lab } = this;
    await cleanLab(lab);
    await lab.up(0, "bare");
    await lab.registryUp();
    await pushOfficialPostgres(lab);
    this.#images = { postgres: this.#copyTag("library/postgres", "17"), web: this.#copyTag("web", "v1") };
    await Promise.all([...this.hosts.map((host) => lab.add(host, "ready")), lab.add("nas", "bare", { disk: "3G" })]);
    await lab.on("nas", "useradd -m -p '*' ann && ssh-keygen -q -t ed25519 -N '' -f /root/ann");
    await lab.on("nas", "install -D -m 644 /root/ann.pub /home/ann/.ssh/authorized_keys");
    this.#backupKey = await lab.on("nas", "cat /root/ann");
    await this.newLaptop();
    expect(await this.must("init", ...this.logins(), "--yes", "--accept-host-key")).toContain("davit backup --to");
    this.recoveryKey = /\w{5}(-\w{5}){4}/.exec(await this.must("recovery-key"))?.[0] ?? "";
    await this.deploy(["--build"]);
  }

  async end(): Promise<void> {
    this.laptop.close();
    await this.lab.down();
  }

  /** Returns what the three deployments say. */
  async deploy(flags: readonly string[] = []): Promise<string> {
    const { lab, laptop } = this;
    const [host, bin] = [this.hosts[0] ?? "", join(laptop.home, "bin")];
    writeProjects(laptop.home, this.#images);
    mkdirSync(bin, { recursive: true });
    copyFileSync(lab.pathOf(host, "/usr/bin/docker"), join(bin, "docker"));
    const env = { DOCKER_HOST: `unix://${lab.engineSocket(host)}`, PATH: `${bin}:${process.env["PATH"]}` };
    const run = async (folder: string, ...argv: readonly string[]) => {
      const { exitCode, stdout, stderr } = await laptop.davit(argv, { cwd: join(laptop.home, folder), env });
      expect(exitCode, stderr).toBe(0);
      return stdout + stderr;
    };
    const outputs = await Promise.all([
      run("shop", "deploy"),
      run("wiki", "deploy", ...flags),
      run("notes", "function", "deploy", "notes.ts", "--data", "--host", "notes.test"),
    ]);
    return outputs.join("\n");
  }

  async startS3(): Promise<void> {
    const { lab } = this;
    await lab.copy(await condaProgram("rclone"), "nas", "/usr/local/bin/rclone");
    await lab.on("nas", "mkdir -p /srv/s3/bucket");
    await lab.on(
      "nas",
      `systemd-run --quiet rclone serve s3 --addr ${lab.ip("nas")}:9000 --auth-key lab-id,lab-key /srv/s3`,
    );
  }

  /** The new laptop has nothing but the login for the backup server. */
  async newLaptop(): Promise<void> {
    (this.laptop as Laptop | undefined)?.close();
    this.laptop = await openLaptop(this.lab);
    writeFileSync(join(this.laptop.home, "backup_key"), `${this.#backupKey}\n`);
  }

  davit(argv: readonly string[], env: Readonly<Record<string, string>> = {}): Promise<CommandResult> {
    return this.laptop.davit(argv, { env: { ...S3_KEYS, DAVIT_RECOVERY_KEY: this.recoveryKey, ...env } });
  }

  async must(...argv: readonly string[]): Promise<string> {
    const { exitCode, stdout, stderr } = await this.davit(argv);
    expect(exitCode, `davit ${argv.join(" ")}\n${stdout}${stderr}`).toBe(0);
    return stdout + stderr;
  }

  async read<View>(...argv: readonly string[]): Promise<View> {
    return JSON.parse(await this.laptop.must([...argv, "--json"])) as View;
  }

  logins(hosts = this.hosts): readonly string[] {
    return hosts.map((host) => `root@${this.lab.ip(host)}`);
  }

  /** Returns the repository, and the flag for its login. */
  repository(server: Server): readonly string[] {
    const nas = this.lab.ip("nas");
    return server === "s3" ? [`s3:http://${nas}:9000/bucket`] : [`sftp:ann@${nas}:backups`, "--key-file", "backup_key"];
  }

  /** Returns the writes that were acknowledged before the command. No request may fail meanwhile. */
  async backUpUnderWrites(server: Server): Promise<Writes> {
    const writers = startWriters(this.address);
    try {
      await waitUntil("all applications have writes", 60_000, async () =>
        Object.values(writers.soFar()).every(({ length }) => length >= 10),
      );
      const writes = writers.soFar();
      const output = await this.must("backup", "--to", ...this.repository(server), "--yes");
      console.log(output);
      expect(output).not.toContain("warning");
      this.#backupCount++;
      return writes;
    } finally {
      expect(await writers.stop()).toEqual([]);
    }
  }

  /** Returns the IDs of the images that run, by service. */
  async runningImages(): Promise<Readonly<Record<string, string>>> {
    const format = `'{{index .Config.Labels "davit.service"}} {{.Image}}'`;
    const script = `docker ps -q --filter label=davit.service | xargs -r docker inspect --format ${format}`;
    const lines = (await Promise.all(this.hosts.map((host) => this.lab.on(host, script)))).join("\n").split("\n");
    return Object.fromEntries(
      lines.filter((line) => /^(shop_db|shop_front|wiki_counter) /.test(line)).map((line) => line.split(" ")),
    );
  }

  /** From now on, both tags mean images that exit at once. */
  async moveTags(): Promise<void> {
    this.#copyTag("web", "bad");
    await this.lab.pushImage(`library/postgres:${MOVING_TAG}`, join(this.laptop.home, ".ssh"), ["/missing"]);
  }

  /** Destroys the hosts and the laptop, and rents these hosts. */
  async loseEverything(hosts: readonly string[]): Promise<void> {
    await this.lab.destroy(...this.hosts);
    await this.newLaptop();
    this.hosts = hosts;
    await Promise.all(hosts.map((host) => this.lab.add(host, "ready")));
  }

  rebuildCommand(server: Server, hosts = this.hosts): readonly string[] {
    return ["init", "--from", ...this.repository(server), ...this.logins(hosts), "--yes", "--accept-host-key"];
  }

  async expectWorkingCluster(writes: Writes): Promise<void> {
    await expectData(this.address, writes, this.#backupCount - 1);
    const status = await this.read<StatusView>("status");
    expect(status.problems).toEqual([]);
    expect([status.volumesWithoutBackup, status.hostDataWithoutBackup]).toEqual([undefined, undefined]);
  }

  #copyTag(repository: string, tag: string): string {
    const tags = join(
      this.lab.directory,
      "registry/data/docker/registry/v2/repositories",
      repository,
      "_manifests/tags",
    );
    rmSync(join(tags, MOVING_TAG), { recursive: true, force: true });
    cpSync(join(tags, tag), join(tags, MOVING_TAG), { recursive: true });
    return `${this.lab.registry}/${repository}:${MOVING_TAG}`;
  }
}
