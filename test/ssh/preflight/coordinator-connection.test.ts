// Tests how the check of a host finds out whether a coordinator is connected to its agent.

import { once } from "node:events";
import { connect, createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { withVariables } from "#ssh/base/script.ts";
import { parseFacts } from "#ssh/preflight/facts.ts";
import gatherFactsScript from "#ssh/preflight/gather-facts.sh" with { type: "text" };
import { ScriptHost } from "../script-host.ts";

test("only a connection to the agent's control socket counts as a coordinator, and no other process of davit's user does", async () => {
  const host = new ScriptHost();
  const path = `${host.root}/control.sock`;
  const agent = createServer().listen(path);
  onTestFinished(() => (agent.close(), host.remove()));
  await once(agent, "listening");
  // The other sections would inspect this machine.
  const lastSection = gatherFactsScript.slice(gatherFactsScript.indexOf("section driven"));
  const variables = { CONTROL_SOCKET: path, DAVIT_USER: String(process.getuid?.()) };
  const script = withVariables(`#!/bin/sh\nsection() { echo "=== $1"; }\n${lastSection}`, variables);
  const isConnected = async (): Promise<boolean> =>
    parseFacts(String(await host.run(["sh", "-c", script]))).davitInstallation.isCoordinatorConnected;
  expect(await isConnected()).toBe(false);
  const coordinator = connect(path);
  await once(agent, "connection");
  expect(await isConnected()).toBe(true);
  coordinator.destroy();
});
