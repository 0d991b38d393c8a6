// Keeps another program's claim to ports 80 and 443 on the disk, so that it outlasts a reboot.

import type { IngressFiles } from "./ingress-files.ts";
import { isTurnedOff, type PortClaim } from "./port-claim.ts";
import type { ProxyUnit } from "./proxy-unit.ts";

const FILES = { reason: "ingress-port-claim", unit: "ingress-port-claim-unit" } as const;

/** Returns undefined also if the program has been turned off for good. */
export async function readClaim(
  files: IngressFiles,
  systemd: Pick<ProxyUnit, "showOther">,
): Promise<PortClaim | undefined> {
  const [reason, unit] = [await files.read(FILES.reason), await files.read(FILES.unit)];
  if (reason === undefined || (unit !== undefined && isTurnedOff(await systemd.showOther(unit)))) return undefined;
  return { reason, unit };
}

export async function storeClaim(files: IngressFiles, claim: PortClaim | undefined): Promise<void> {
  for (const field of ["reason", "unit"] as const) {
    const text = claim?.[field];
    await (text === undefined ? files.remove(FILES[field]) : files.write(FILES[field], text));
  }
}
