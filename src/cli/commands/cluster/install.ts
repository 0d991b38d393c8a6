// Defines `davit install`, which installs the coordinator as a systemd service that starts at boot. Running it again
// updates the binary, the unit or its options.

import { existsSync, mkdirSync, rmSync } from "node:fs";
import { buildCommand } from "@stricli/core";
import { DavitError } from "#core/base/errors.ts";
import { describeRecoveryKey } from "#core/model/cluster/state-backup.ts";
import { MEMBER_FILE } from "#core/pair/pair-record.ts";
import { readFileOrEmpty } from "#ssh/base/local-file.ts";
import { INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { shareCoordinatorBinary } from "#ssh/install/share-binary.ts";
import { LOCAL_SHELL } from "#ssh/shell/local-shell.ts";
import { type CliContext, printInfo, printResult } from "../../base/context.ts";
import { connectTo } from "../../connection/connect.ts";
import { installBinary, removeInstalledBinaries, checkIsBuiltBinary } from "../../operations/install/install-binary.ts";
import {
  enableService,
  systemctl,
  UNIT_PATH,
  waitUntilReady,
  writeFileIfChanged,
} from "../../operations/install/service.ts";
import {
  DATA_DIR,
  OPTIONS_FILE,
  DEBIAN_BINARY_PATH,
  parseServiceOptions,
  renderOptions,
  renderUnit,
  UNIT_NAME,
} from "../../operations/install/unit.ts";
import {
  type InstallFlags,
  CLUSTER_OPTION_FLAGS,
  flagDefinition,
  mergeFlags,
  checkUpFlags,
} from "../../operations/install/up-flags.ts";

export const install = buildCommand<InstallFlags, [], CliContext>({
  docs: {
    brief: "install the coordinator as a systemd service on this machine (as root)",
    fullDescription:
      "Installs the coordinator as a systemd service: copies this binary to /usr/local/bin/davit (unless it belongs to the Debian package), writes /etc/systemd/system/davit.service and the options in /etc/default/davit, starts the service and waits until it answers. Running nodes and containers are not touched. Run it again to change an option: the others keep their values. davit up --help describes the options.",
  },
  parameters: {
    flags: {
      dataDir: flagDefinition("dataDir"),
      ...CLUSTER_OPTION_FLAGS,
      acmeCa: flagDefinition("acmeCa"),
      acmeDnsHook: flagDefinition("acmeDnsHook"),
    },
  },
  func: installUnit,
});

async function installUnit(this: CliContext, installFlags: InstallFlags): Promise<void> {
  checkPrerequisites();
  const previousUnit = readFileOrEmpty(UNIT_PATH);
  const flags = mergeFlags(parseServiceOptions(previousUnit, readFileOrEmpty(OPTIONS_FILE)), installFlags, this.cwd);
  checkUpFlags(flags);
  const binary = installBinary(this);
  await shareCoordinatorBinary(LOCAL_SHELL, binary);
  const dataDir = flags["--data-dir"] ?? DATA_DIR;
  const isNewCluster = !["davit.db", MEMBER_FILE].some((name) => existsSync(`${dataDir}/${name}`));
  mkdirSync(dataDir, { recursive: true, mode: 0o700 });
  writeFileIfChanged(this, OPTIONS_FILE, renderOptions(flags));
  // The options file is written before the systemd unit. A unit that contains its own options stays valid
  // until it is replaced.
  if (binary !== DEBIAN_BINARY_PATH) writeFileIfChanged(this, UNIT_PATH, renderUnit(binary));
  else if (previousUnit !== "") rmSync(UNIT_PATH);
  const socket = `${dataDir}/davit.sock`;
  try {
    enableService();
    systemctl("restart", UNIT_NAME);
    const { problem } = (await waitUntilReady(this, dataDir, true)) ?? {};
    if (problem !== undefined)
      printInfo(this, `warning: there is no primary: ${problem.message}. See \`davit standby ls\``);
  } catch (error) {
    if (binary === DEBIAN_BINARY_PATH && previousUnit !== "") restorePreviousUnit(this, previousUnit);
    throw error;
  }
  if (binary === DEBIAN_BINARY_PATH) removeInstalledBinaries(this, previousUnit);
  printResult(this, "the coordinator is running and starts at boot; its log: `journalctl -u davit`");
  printResult(this, `its socket in ${dataDir} belongs to root, so use sudo: \`sudo davit node add user@host\``);
  const socketPath = dataDir === INSTALLED_DATA_DIR ? "" : socket;
  printResult(this, `from another machine, set DAVIT_HOST=ssh://root@HOST${socketPath}`);
  if (!isNewCluster) return;
  const client = await connectTo({ kind: "socket", path: socket }, this.env);
  printResult(this, describeRecoveryKey((await client("GET /v1/recovery")).key));
}

/**
 * Restores the previous systemd unit after the Debian package's binary has failed to start the coordinator. That can
 * happen if the package's binary is older, for example.
 */
function restorePreviousUnit(context: CliContext, unit: string): void {
  writeFileIfChanged(context, UNIT_PATH, unit);
  enableService();
  systemctl("restart", UNIT_NAME);
  printResult(context, "the previous coordinator is running again");
}

function checkPrerequisites(): void {
  if (process.getuid?.() !== 0)
    throw new DavitError("forbidden", "`davit install` needs root", { hint: "run `sudo davit install`" });
  if (!existsSync("/run/systemd/system"))
    throw new DavitError(
      "not_supported",
      "cannot install the coordinator as a service: this machine does not run systemd",
      {
        hint: "let your own service manager run: `davit up --data-dir DIR`",
      },
    );
  checkIsBuiltBinary("install");
}
