// Tests the warning of `davit up` on a machine where a coordinator is installed as a service.

import { expect, test } from "vitest";
import { installedCoordinatorWarning } from "#coordinator/installed.ts";

test.each([
  ["/root/.local/share/davit", true, true],
  ["/root/.local/share/davit", false, false],
  ["/var/lib/davit-coordinator/", true, false],
])(
  "`davit up` warns if a coordinator is installed with a different data directory (directory: %s, installed: %s, warns: %s)",
  (dataDir, isInstalled, warns) => {
    const warning = installedCoordinatorWarning(dataDir, () => isInstalled);
    expect(warning?.includes("systemctl start davit") ?? false).toBe(warns);
  },
);
