// Tests the paths between hosts from the hosts themselves, with programs that they have before davit installs anything.

import type { HostCommands } from "#ports/host-shell.ts";
import { scriptArgv } from "#ssh/base/script.ts";
import type { SshServer } from "#ssh/base/target.ts";
import exchangeUdpScript from "./exchange-udp.pl" with { type: "text" };
import scanKeysScript from "./scan-keys.sh" with { type: "text" };

/** Long enough for the programs on all hosts to start. */
const UDP_TIMEOUT_S = 8;

/** A path is `untested` from a host that lacks the program for the test. */
export type SshPath = "open" | "closed" | "other_key" | "untested";

export type Probes<From> = {
  ssh(from: From, servers: readonly SshServer[], timeoutS: number): Promise<readonly SshPath[]>;
  /** Returns the positions in `hosts` of those that were heard, or undefined if the test cannot run. */
  udp(from: From, hosts: readonly string[], ownIndex: number, port: number): Promise<readonly number[] | undefined>;
};

export const HOST_PROBES: Probes<{ readonly shell: HostCommands }> = {
  async ssh({ shell }, servers, timeoutS) {
    const args = servers.flatMap(({ address, hostKey }, index) => [
      index,
      address.host,
      address.port,
      hostKey.split(" ")[0],
    ]);
    const { exitCode, stdout } = await shell.exec(
      scriptArgv("davit-scan", scanKeysScript, ...[timeoutS, ...args].map(String)),
    );
    return servers.map(({ hostKey }, index) => {
      if (exitCode !== 0) return "untested";
      const answers = stdout.split("\n").filter((line) => line.startsWith(`${index} `));
      if (answers.length === 0) return "closed";
      return answers.includes(`${index} ${hostKey}`) ? "open" : "other_key";
    });
  },
  async udp({ shell }, hosts, ownIndex, port) {
    const args = [port, UDP_TIMEOUT_S, ownIndex, ...hosts.toSpliced(ownIndex, 1)].map(String);
    const { exitCode, stdout } = await shell.exec(["perl", "-e", exchangeUdpScript, "--", ...args], { root: true });
    return exitCode === 0 ? (stdout.match(/^\d+$/gm) ?? []).map(Number) : undefined;
  },
};
