// Defines the watchdog's systemd units and the files that the watchdog shares with the agent. The watchdog kills a task
// whose lease has expired if the agent or Docker fails to stop the task. The units and files are on tmpfs, so they work
// with a full or hanging disk. They need not survive a reboot, because only the agent starts containers.

export const WATCHDOG_UNIT = "davit-fence.service";
export const SLEEP_UNIT = "davit-fence-sleep.service";

/** The names of the files in the agent's folder on tmpfs. They must match those in watchdog.sh. */
export const WATCHDOG_FILES = {
  script: "fence.sh",
  /** Written by the agent: one line for each task, with its ID and its deadline in milliseconds since boot. */
  deadlines: "fence-deadlines",
  /** Written by the watchdog: when it last checked all cgroups, in milliseconds since boot. */
  lastCheck: "fence-checked",
  /** Exists from before the host sleeps until it has woken. */
  sleeping: "fence-sleeping",
  /** With a task's ID appended: exists if the watchdog has killed processes of that task. */
  killedPrefix: "fence-killed-",
} as const;

/** Without these conditions, a host that lacks bash would restart the watchdog without end, and could not sleep. */
const BASH_CONDITIONS = "ConditionPathExists=|/bin/bash\nConditionPathExists=|/usr/bin/bash";

/**
 * Returns the texts of both units by name. Without default dependencies, the watchdog runs until the very end of a
 * shutdown. `slicePath` is the folder that holds the tasks' cgroups.
 */
export function watchdogUnits(runtimeDir: string, slicePath: string): Readonly<Record<string, string>> {
  const script = `${runtimeDir}/${WATCHDOG_FILES.script}`;
  const command = `/usr/bin/env bash ${script} ${runtimeDir} ${slicePath}`;
  return {
    [WATCHDOG_UNIT]: `[Unit]
Description=davit watchdog for tasks that must never run twice
ConditionPathExists=${script}
${BASH_CONDITIONS}
DefaultDependencies=no
IgnoreOnIsolate=yes
StartLimitIntervalSec=0

[Service]
ExecStart=${command} watch
SyslogIdentifier=davit-fence
Restart=always
RestartSec=100ms
TimeoutStopSec=1
OOMScoreAdjust=-1000
CPUWeight=10000
MemoryLow=8M
MemorySwapMax=0
`,
    [SLEEP_UNIT]: `[Unit]
Description=Kill davit's tasks that must never run twice before the host sleeps
ConditionPathExists=${script}
${BASH_CONDITIONS}
DefaultDependencies=no
Before=sleep.target
StopWhenUnneeded=yes

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=${command} sleep
ExecStopPost=${command} wake
SyslogIdentifier=davit-fence
`,
  };
}
