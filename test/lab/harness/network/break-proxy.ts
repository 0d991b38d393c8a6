// Ends the ingress proxy of a lab host.

import type { Lab } from "../lab.ts";

/** systemd ends the workers. Killing all of the unit's processes can fail, because they end in the meantime. */
export async function killProxy(lab: Lab, host: string): Promise<void> {
  await lab.on(host, "systemctl kill --kill-whom=main --signal=KILL davit-ingress");
}

/** Stops the proxy, and makes each start fail until the returned function is called. */
export async function breakProxy(lab: Lab, host: string): Promise<() => Promise<void>> {
  await lab.on(host, "chmod -x /usr/sbin/haproxy");
  await killProxy(lab, host);
  return async () => {
    await lab.on(host, "chmod +x /usr/sbin/haproxy");
  };
}
