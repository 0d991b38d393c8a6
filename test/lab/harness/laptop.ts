// Plays a user's own machine: an empty home folder, and the lab's key in an ssh-agent but in no file. Also sets up
// hosts as they are rented, with a user who has sudo, and no login for root.

import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BINARY } from "./cluster.ts";
import type { Lab } from "./lab.ts";
import { type CommandOptions, type CommandResult, runCommand, runOrThrow } from "./run-command.ts";

/** Only a command that hangs takes so long. */
const TIMEOUT_MS = 900_000;

export type Laptop = {
  readonly home: string;
  readonly agentSocket: string;
  readonly davit: (argv: readonly string[], options?: CommandOptions) => Promise<CommandResult>;
  /** Returns the standard output, and throws if the command fails. */
  readonly must: (argv: readonly string[], options?: CommandOptions) => Promise<string>;
  readonly close: () => void;
};

export async function openLaptop(lab: Lab, binary = BINARY): Promise<Laptop> {
  const home = mkdtempSync(join(tmpdir(), "davit-laptop-"));
  const agentSocket = join(home, "agent.sock");
  const agent = Bun.spawn(["ssh-agent", "-D", "-a", agentSocket], { stdout: "pipe", stderr: "ignore" });
  await agent.stdout.getReader().read();
  const unset = ["DAVIT_HOST", "DAVIT_CONTEXT", "DAVIT_DATA_DIR", "XDG_CONFIG_HOME", "XDG_DATA_HOME"];
  const env = { ...Object.fromEntries(unset.map((name) => [name, undefined])), HOME: home, SSH_AUTH_SOCK: agentSocket };
  await runOrThrow(["ssh-add", lab.identityPath], { env });
  const atHome = (options: CommandOptions = {}): CommandOptions => ({
    cwd: home,
    timeoutMs: TIMEOUT_MS,
    ...options,
    env: { ...env, ...options.env },
  });
  return {
    home,
    agentSocket,
    davit: (argv, options) => runCommand([binary, ...argv], atHome(options)),
    must: (argv, options) => runOrThrow([binary, ...argv], atHome(options)),
    close: () => {
      agent.kill();
      rmSync(home, { recursive: true, force: true });
    },
  };
}

/** Creates the user `admin`, whose password is "secret". Returns the login, as admin@ADDRESS. */
export async function allowOnlySudoUser(lab: Lab, host: string): Promise<string> {
  await lab.on(host, "useradd -m -s /bin/bash admin && echo admin:secret | chpasswd");
  await lab.on(host, "cp -r /root/.ssh /home/admin/ && chown -R admin /home/admin");
  await lab.on(host, "echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin");
  await lab.on(host, `echo '127.0.1.1 ${host}' >>/etc/hosts`);
  await lab.on(host, "echo 'PermitRootLogin no' >/etc/ssh/sshd_config.d/00-root.conf && systemctl restart ssh");
  return `admin@${lab.ip(host)}`;
}
