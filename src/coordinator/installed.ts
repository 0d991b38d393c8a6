// Warns when `davit up` runs beside a coordinator that is installed as a service. The two have separate clusters, and
// commands prefer the user's own socket, so the new one would hide the installed one. Pure.

import { resolve } from "node:path";
import { INSTALLED_DATA_DIR } from "../ssh/paths.ts";

export function installedCoordinatorWarning(dataDir: string, exists: (path: string) => boolean): string | undefined {
  if (resolve(dataDir) === INSTALLED_DATA_DIR || !exists(INSTALLED_DATA_DIR)) return undefined;
  return `this is not the cluster of the coordinator that is installed on this machine (${INSTALLED_DATA_DIR}), and commands may now reach this one instead. To use the installed one, stop this one and run systemctl start davit`;
}
