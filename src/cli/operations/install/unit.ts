// Renders the coordinator's systemd unit, and renders and parses the file with its options. `davit install` writes both
// files. davit's packages also contain both files. Pure.

import { DavitError } from "#core/base/errors.ts";
import { INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";

export { DEBIAN_BINARY_PATH } from "#ssh/base/paths.ts";

/** Options of `davit up`, keyed by flag. A flag without a value maps to "". */
export type UpFlags = Readonly<Record<string, string>>;

export const UNIT_NAME = "davit.service";
/** The file with the coordinator's options. The unit reads it at each start. */
export const OPTIONS_FILE = "/etc/default/davit";
/** The default data directory. */
export const DATA_DIR = INSTALLED_DATA_DIR;
const OPTIONS_VARIABLE = "DAVIT_OPTIONS";

/**
 * Renders the unit for the davit binary at the path `binary`. The unit also works with older davit versions. If an
 * agent runs on the same machine, the coordinator starts before the agent and therefore stops after it. This lets tasks
 * move to other nodes when the machine shuts down. Restarts are unlimited, so that the coordinator recovers when a full
 * disk has free space again.
 */
export function renderUnit(binary: string): string {
  return `[Unit]
Description=davit coordinator
After=network-online.target
Before=davit-agent.service
Wants=network-online.target
StartLimitIntervalSec=0

[Service]
Environment=DAVIT_DATA_DIR=${DATA_DIR}
EnvironmentFile=-${OPTIONS_FILE}
ExecStart=${binary} up $${OPTIONS_VARIABLE}
Restart=always
RestartSec=1
TimeoutStopSec=20
OOMScoreAdjust=-800
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
`;
}

/** Renders the options file. Throws `invalid_input` for values that systemd would split or change. */
export function renderOptions(flags: UpFlags): string {
  const args = flagsToArgs(flags);
  const unsafeArg = args.find((arg) => /[\s\p{Cc}"'`\\$]/u.test(arg));
  if (unsafeArg !== undefined)
    throw new DavitError("invalid_input", `${JSON.stringify(unsafeArg)} cannot be written to ${OPTIONS_FILE}`, {
      hint: "use a value without spaces, quotes, backslashes and dollar signs",
    });
  return `# Options of the coordinator, as in davit up --help. After a change: systemctl restart davit
${OPTIONS_VARIABLE}="${args.join(" ")}"
`;
}

/**
 * Parses the service's current options from the options file. If the unit contains options, those are used instead.
 */
export function parseServiceOptions(unitText: string, optionsFileText: string): UpFlags {
  const inlineOptions = /^ExecStart=\S+ up (--.*)$/m.exec(unitText)?.[1];
  const line = inlineOptions ?? new RegExp(`^${OPTIONS_VARIABLE}=(.*)$`, "m").exec(optionsFileText)?.[1] ?? "";
  const flags = line.matchAll(/(--[\w-]+)(?:[ =]+(?!--)([^\s"']+))?/g);
  return Object.fromEntries([...flags].map(([, flag = "", value = ""]) => [flag, value]));
}

/** Options that are stored in the cluster's state, so later starts do not need them. */
export const STORED_OPTIONS: readonly string[] = ["--address-pool", "--encryption", "--mesh-port"];
/** Options whose values are files on the coordinator's machine. */
const FILE_OPTIONS: readonly string[] = ["--acme-ca", "--acme-dns-hook"];

export type Machine = {
  readonly hasAddress: (address: string) => boolean;
  readonly hasFile: (path: string) => boolean;
};

/**
 * Returns the options for a restored coordinator: those set on the new machine, plus those of the old machine that are
 * valid here. `skipped` lists the old options that are not valid here.
 */
export function restoredOptions(
  currentFlags: UpFlags,
  oldFlags: UpFlags,
  { hasAddress, hasFile }: Machine,
): { readonly flags: UpFlags; readonly skipped: UpFlags } {
  const isValidHere = ([flag, value]: readonly [string, string]): boolean => {
    if (FILE_OPTIONS.includes(flag)) return hasFile(value);
    return flag !== "--listen" || value === "off" || hasAddress(value.replace(/:\d+$/, ""));
  };
  const isNeededAtStart = ([flag]: readonly [string, string]): boolean => !STORED_OPTIONS.includes(flag);
  const candidates = Object.entries(oldFlags).filter(
    (option) => isNeededAtStart(option) && currentFlags[option[0]] === undefined,
  );
  return {
    flags: Object.fromEntries([
      ...Object.entries(currentFlags).filter(isNeededAtStart),
      ...candidates.filter(isValidHere),
    ]),
    skipped: Object.fromEntries(candidates.filter((option) => !isValidHere(option))),
  };
}

/** A standby coordinator keeps its own values for these options, instead of copying those of the primary. */
const MACHINE_SPECIFIC_OPTIONS: readonly string[] = ["--data-dir", "--listen", "--log-level"];

/**
 * Returns the options for a standby, and notes for the user. Throws if the primary's options refer to a file that
 * is missing here, because the standby could not renew certificates.
 */
export function standbyOptions(
  currentFlags: UpFlags,
  primaryFlags: UpFlags,
  machine: Machine,
): { readonly flags: UpFlags; readonly notes: readonly string[] } {
  const ownFlags = Object.fromEntries(
    Object.entries(currentFlags).filter(([flag]) => MACHINE_SPECIFIC_OPTIONS.includes(flag)),
  );
  const { flags, skipped } = restoredOptions(ownFlags, primaryFlags, machine);
  const missing = Object.entries(skipped).find(([flag]) => FILE_OPTIONS.includes(flag));
  if (missing !== undefined)
    throw new DavitError("not_found", `the primary runs with ${missing.join(" ")}, but that file is missing here`, {
      hint: "copy the file to the same path on the standby's machine, then run the command again",
    });
  const notes = Object.entries(skipped).map(
    (option) =>
      `skipped ${option.join(" ")}, because this machine lacks that address. Set one there with \`davit install\``,
  );
  return { flags, notes };
}

/** Converts the options to command line arguments. */
export function flagsToArgs(flags: UpFlags): readonly string[] {
  return Object.entries(flags)
    .flat()
    .filter((arg) => arg !== "");
}
