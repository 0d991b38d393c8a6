// Manages the ingress proxy's systemd unit. The proxy is not a child of the agent, so connections survive an agent
// restart and the proxy starts at boot on its own. The distribution's haproxy unit is not touched.

import { rm } from "node:fs/promises";
import { DavitError } from "#core/base/errors.ts";
import { type RunHostCommand, runOrThrow } from "../../os/run-command.ts";
import { CONFIG_FILE, HEALTH_MAP, type IngressPaths } from "./config/render-config.ts";
import { closePorts, openPorts } from "./host-firewall.ts";
import type { IngressFiles } from "./ingress-files.ts";

export const INGRESS_UNIT = "davit-ingress.service";
export const UNIT_DIRECTORY = "/etc/systemd/system";
const HAPROXY_PATH = "/usr/sbin/haproxy";
/** Timeout for starting the proxy. That can be slow, because it reads every certificate. */
const START_TIMEOUT_MS = 60_000;

/** Returns the command that validates a configuration file. It omits -q, which would hide the errors. */
export function validateConfigCommand(file: string): readonly [string, ...string[]] {
  return [HAPROXY_PATH, "-c", "-f", file];
}

/**
 * Renders the unit file. The OOM score makes the kernel kill containers before the proxy. The journal's rate limit is
 * off, because access logs would exceed it. Units stop in reverse order, so the proxy outlasts the agent at a shutdown.
 */
export function renderUnit({ directory, runtimeDirectory }: IngressPaths): string {
  return `[Unit]
Description=davit ingress (HAProxy)
Documentation=man:haproxy(1)
Wants=network-online.target
After=network-online.target
Before=davit-agent.service
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStartPre=/usr/bin/env touch ${runtimeDirectory}/${HEALTH_MAP}
# env keeps HAProxy out of SELinux's haproxy_t, which may not read davit's files or connect to most ports.
ExecStart=/usr/bin/env ${HAPROXY_PATH} -Ws -f ${directory}/${CONFIG_FILE} -p ${runtimeDirectory}/haproxy.pid -S ${runtimeDirectory}/master.sock,mode,600,level,admin
ExecReload=/bin/chmod 711 ${runtimeDirectory}
ExecReload=/bin/kill -USR2 $MAINPID
SyslogIdentifier=haproxy
KillMode=mixed
Restart=always
RestartSec=1
SuccessExitStatus=143
RuntimeDirectory=${runtimeDirectory.slice("/run/".length)}
RuntimeDirectoryMode=0711
RuntimeDirectoryPreserve=yes
UMask=0077
LimitNOFILE=65536
LogRateLimitIntervalSec=0
OOMScoreAdjust=-800
# With the default of 100, a busy agent or coordinator would leave the proxy a hundredth of the CPU time.
CPUWeight=1000
TimeoutStopSec=15

[Install]
WantedBy=multi-user.target
`;
}

/** HAProxy logs why it gives up, and env logs why it cannot run HAProxy. With --quiet, systemctl may print nothing. */
function findStartFailure(journal: string, stderr: string): string {
  const logged = journal.split("\n").findLast((line) => line.includes("[ALERT]") || line.startsWith("/usr/bin/env:"));
  return (logged ?? stderr).trim() || `see \`journalctl -u ${INGRESS_UNIT}\` on the host`;
}

export class ProxyUnit {
  readonly #run: RunHostCommand;
  readonly #paths: IngressPaths;
  readonly #unitFiles: IngressFiles;

  /** `unitFiles` is systemd's directory of unit files. */
  constructor(run: RunHostCommand, paths: IngressPaths, unitFiles: IngressFiles) {
    this.#run = run;
    this.#paths = paths;
    this.#unitFiles = unitFiles;
  }

  /** Starts the proxy and enables it at boot. Rejects with the reason if HAProxy is missing or fails to start. */
  async start(): Promise<void> {
    await this.#writeUnitFile();
    const result = await this.#run(["systemctl", "enable", "--now", "--quiet", INGRESS_UNIT], {
      timeoutMs: START_TIMEOUT_MS,
    });
    if (result.exitCode === 0) return;
    const journal = await this.#run(["journalctl", "-u", INGRESS_UNIT, "-n", "20", "-o", "cat", "--no-pager"]);
    const reason = findStartFailure(journal.stdout, result.stderr);
    throw new DavitError("unavailable", `cannot start the ingress proxy: ${reason}`);
  }

  /** Ends systemd's attempts to start the proxy, now and at boot. */
  async disable(): Promise<void> {
    if ((await this.#run(["systemctl", "is-enabled", "--quiet", INGRESS_UNIT])).exitCode !== 0) return;
    await runOrThrow(this.#run, "stop the ingress proxy", ["systemctl", "disable", "--now", "--quiet", INGRESS_UNIT]);
  }

  async isActive(): Promise<boolean> {
    return (await this.#run(["systemctl", "is-active", "--quiet", INGRESS_UNIT])).exitCode === 0;
  }

  /** Returns the properties of another program's unit, or nothing if systemd does not answer. */
  async showOther(unit: string): Promise<string> {
    return (await this.#run(["systemctl", "show", "--", unit])).stdout;
  }

  /** Reloads the configuration. The old worker keeps serving its open connections. */
  async reload(): Promise<void> {
    await this.#writeUnitFile();
    await runOrThrow(this.#run, "reload the ingress proxy", ["systemctl", "reload", INGRESS_UNIT]);
  }

  /** Reloads the proxy while the host shuts down, when systemd refuses `reload`. */
  async signalReload(): Promise<void> {
    await runOrThrow(this.#run, "reload the ingress proxy", [
      "systemctl",
      "kill",
      "--kill-who=main",
      "--signal=USR2",
      INGRESS_UNIT,
    ]);
  }

  /** Opens the proxy's ports in the host's firewall. Returns a message if that fails. */
  openPorts(): Promise<string | undefined> {
    return openPorts(this.#run);
  }

  /** Stops and removes the unit, which frees its ports. Does nothing if it was never installed. */
  async remove(): Promise<void> {
    if ((await this.#unitFiles.read(INGRESS_UNIT)) === undefined) return;
    await runOrThrow(this.#run, "stop the ingress proxy", ["systemctl", "disable", "--now", "--quiet", INGRESS_UNIT], {
      timeoutMs: START_TIMEOUT_MS,
    });
    await closePorts(this.#run);
    await this.#unitFiles.remove(INGRESS_UNIT);
    await rm(`${UNIT_DIRECTORY}/multi-user.target.wants/${INGRESS_UNIT}`, { force: true });
    await runOrThrow(this.#run, "remove the unit of the ingress proxy", ["systemctl", "daemon-reload"]);
  }

  /** Validates a configuration file. Returns HAProxy's error output, or undefined if the file is valid. */
  async validateConfig(file: string): Promise<string | undefined> {
    const result = await this.#run(validateConfigCommand(file), { timeoutMs: START_TIMEOUT_MS });
    if (result.exitCode === 0) return undefined;
    if (result.exitCode === 127)
      throw new DavitError("unavailable", "cannot start the ingress proxy: this host has no HAProxy", {
        hint: "install the package 'haproxy', or run `davit node add` again, which installs it",
      });
    const errorLines = `${result.stderr}${result.stdout}`.split("\n").filter((line) => !line.startsWith("[NOTICE]"));
    return errorLines.join("\n").trim();
  }

  async #writeUnitFile(): Promise<void> {
    if (await this.#unitFiles.write(INGRESS_UNIT, renderUnit(this.#paths)))
      await runOrThrow(this.#run, "start the ingress proxy", ["systemctl", "daemon-reload"]);
  }
}
