// Serves the cluster in which the tests of remedies bring their problems about.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TaskStatus } from "#core/model/records.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { deploy, serve, type Serving } from "#test/api/serving.ts";
import { stackOf } from "#test/fakes/stacks.ts";

export const LOG_LINE = "the database refused the connection";

/** The services start on n1. The node n2 joins afterwards. */
export async function serveServices(...services: readonly ServiceSpec[]): Promise<Serving> {
  const serving = await serve();
  const { backend, client } = serving;
  backend.logsOf = () => ({ lines: [{ stream: "stderr", at: "1970-01-01T00:00:00Z", text: LOG_LINE }] });
  backend.model.node("n1");
  if (services.length > 0) await deploy(client, stackOf("shop", services));
  backend.run(20_000);
  backend.model.node("n2");
  return serving;
}

/** Lets the agents report this about all running tasks. */
export function reportTasks({ backend: { model } }: Serving, changes: Partial<TaskStatus>): void {
  for (const { healthy: _healthy, ...status } of model.state.taskStatus.values())
    if (status.state === "running") model.state.taskStatus.set(status.id, { ...status, ...changes });
}

/** Creates a folder on the owner's machine. Its files are executable. */
export function folderWith(files: Readonly<Record<string, string | Uint8Array>>): string {
  const folder = mkdtempSync(join(tmpdir(), "davit-remedy-"));
  for (const [name, content] of Object.entries(files)) writeFileSync(join(folder, name), content, { mode: 0o700 });
  return folder;
}
