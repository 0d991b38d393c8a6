// Tests the warning about several tasks that write to one volume at the same time.

import { expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { sharedVolumeWarning } from "#core/commands/warnings/shared-volumes.ts";
import type { ServiceMode, ServiceSpec } from "#core/model/services/service-spec.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { JOB, WorldModel } from "#test/fakes/world-model.ts";

const WARNING =
  "shop_db: 3 tasks share volume shop_data, which can damage a database: set 'replicas: 1' unless the program supports shared files";

function db(mode: ServiceMode): ServiceSpec {
  return serviceOf("shop", "db", { mode, volume: "shop_data" });
}

test("a deploy warns when several replicas write to one volume", () => {
  const model = new WorldModel();
  model.node("n1");
  const { result } = deployStack(stackOf("shop", [db({ kind: "replicated", replicas: 3 })]))(
    model.state,
    commandContext(1),
  );
  expect(result.warnings).toEqual([WARNING]);
});

test("a deploy does not warn about a shared volume that has one writer at a time, one writer per node, or only read-only mounts", () => {
  expect(sharedVolumeWarning(db({ kind: "replicated", replicas: 1 }))).toBeUndefined();
  expect(sharedVolumeWarning(db({ kind: "global" }))).toBeUndefined();
  const job = (concurrency: number): ServiceSpec => ({
    ...db({ kind: "replicated-job", completions: 3, concurrency }),
    job: JOB,
  });
  expect(sharedVolumeWarning(job(1))).toBeUndefined();
  expect(sharedVolumeWarning(job(5))).toBe(WARNING);
  const three = db({ kind: "replicated", replicas: 3 });
  const mounts = three.template.container.mounts.map((mount) => ({ ...mount, readOnly: true }) as typeof mount);
  const container = { ...three.template.container, mounts };
  expect(sharedVolumeWarning({ ...three, template: { ...three.template, container } })).toBeUndefined();
});
