// Tests a service whose rollout was paused by one failure, and whose task is healthy again.

import { describe, expect, test } from "vitest";
import { serviceProblem } from "#api/views/diagnosis/service-problem.ts";
import { summarizeService } from "#api/views/services/service-views.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { resumeRollout } from "#core/commands/services/rollouts.ts";
import { restartService } from "#core/commands/services/services.ts";
import { startService, stopService } from "#core/commands/services/stop-start.ts";
import { StackModel } from "#test/fakes/stack-model.ts";
import { serviceOf } from "#test/fakes/stacks.ts";
import { UPDATE } from "#test/fakes/world-model.ts";

const WEB = { ref: "shop_web" };

function deploy(model: StackModel, image: string): void {
  model.deployStack([
    { ...serviceOf("shop", "web", { image, replicas: 1 }), update: { ...UPDATE, monitorMs: 60_000 } },
  ]);
}

function hintOf(model: StackModel): string | undefined {
  const [world, id] = [model.world(), model.idOf("web")];
  const summary = summarizeService(world, resolveService(world.state, id), model.tasks(id));
  return serviceProblem(world, model.nowMs, summary, () => expect.fail("no placement is checked"))?.hint;
}

describe.each<[string, string, (model: StackModel) => unknown]>([
  ["a restart", "web:1", (model) => model.command(restartService(WEB))],
  ["an update", "web:2", (model) => deploy(model, "web:2")],
])("after one failure during %s", (_, image, change) => {
  function recovered(): StackModel {
    const model = new StackModel();
    deploy(model, "web:1");
    change(model);
    model.status(model.running(model.idOf("web"))[0]?.id ?? expect.fail(), { attempt: 2 });
    model.run(5_000);
    expect(model.progressOf("web").state).toBe("paused");
    return model;
  }

  test("the remedy says that all tasks are healthy again, and ends the problem", () => {
    const model = recovered();
    expect(hintOf(model)).toMatch(/healthy again.*davit rollout resume shop_web/);
    model.command(resumeRollout(WEB));
    expect(hintOf(model)).toBeUndefined();
  });

  test.each([true, false])("a start succeeds with the version that ran (stopped before: %s)", (isStopped) => {
    const model = recovered();
    if (isStopped) model.command(stopService(WEB));
    model.command(startService(WEB));
    expect([model.progressOf("web"), model.images("web")]).toMatchObject([{ done: true, ok: true }, [image]]);
  });
});
