// Builds the warning that `davit up` shows on a machine that already has a coordinator installed as a system service.
// Each coordinator has its own cluster. The CLI prefers the user's own socket, so commands would reach the new
// coordinator instead of the installed one.

import { resolve } from "node:path";
import { INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";

export function installedCoordinatorWarning(dataDir: string, exists: (path: string) => boolean): string | undefined {
  if (resolve(dataDir) === INSTALLED_DATA_DIR || !exists(INSTALLED_DATA_DIR)) return undefined;
  return `this is not the cluster of the coordinator that is installed on this machine (${INSTALLED_DATA_DIR}), and commands may now reach this coordinator instead. To use the installed coordinator, stop this one and run \`systemctl start davit\``;
}
