// Tests how the agent explains a failed start of the ingress proxy's unit.

import { expect, test } from "vitest";
import { ProxyUnit } from "#workers/agent/network/ingress/proxy-unit.ts";
import { DIRECTORY, FakeProxy, MemoryFiles } from "./fake-proxy.ts";

const FAILED = "davit-ingress.service: Failed with result 'exit-code'.";
const ALERT = "[ALERT]    (1) : Some protocols failed to start their listeners! Exiting.";
const NOT_EXECUTABLE = "/usr/bin/env: '/usr/sbin/haproxy': Permission denied";

test.each([
  ["HAProxy's last alert", `[ALERT]    (1) : earlier\n${ALERT}\n${FAILED}\n`, ALERT],
  ["why HAProxy cannot be run", `${NOT_EXECUTABLE}\n${FAILED}\n`, NOT_EXECUTABLE],
  ["where to look, if no reason is logged", `${FAILED}\n`, "see `journalctl -u davit-ingress.service` on the host"],
])("a failed start of the proxy names %s", async (_, journal, reason) => {
  const proxy = new FakeProxy(new MemoryFiles());
  proxy.startFails = "";
  proxy.journal = journal;
  const paths = { directory: DIRECTORY, runtimeDirectory: "/run/davit-ingress" };
  const unit = new ProxyUnit(proxy.run, paths, new MemoryFiles());
  await expect(unit.start()).rejects.toThrow(`cannot start the ingress proxy: ${reason}`);
});
