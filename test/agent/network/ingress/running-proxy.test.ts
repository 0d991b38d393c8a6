// Tests how the agent reads the answers of different versions of HAProxy.

import { expect, test } from "vitest";
import { RunningProxy } from "#workers/agent/network/ingress/running-proxy.ts";

/** One disabled server, with an idle connection. */
const TABLES: Readonly<Record<string, string>> = {
  "show servers state": "1\n# be_name srv_name srv_addr srv_port srv_admin_state\nb1 s1 10.210.1.2 80 1\n",
  "show servers conn": "# bkname/svname used_cur idle_cur\nb1/s1 0 1\n",
};

function changeAddress(answer: string): Promise<boolean> {
  const proxy = new RunningProxy({ send: async (_worker, command) => TABLES[command] ?? answer }, {} as never);
  return proxy.closeIdleConnections({ currentPid: "7", oldPids: [] });
}

test("HAProxy 3.2's answer that a server already has an address is no error", async () => {
  await expect(changeAddress("nothing changed\n")).resolves.toBe(false);
  await expect(changeAddress("No such server.\n")).rejects.toThrow("No such server");
});
