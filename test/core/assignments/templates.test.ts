// Tests how Swarm's template placeholders are expanded in the task assignment that a node receives.

import { describe, expect, test } from "vitest";
import { taskAssignment } from "#core/assignments/assignments.ts";
import { fillTemplate } from "#core/assignments/templates.ts";
import { asId } from "#core/base/ids.ts";
import { template, WorldModel } from "#test/fakes/world-model.ts";

const VALUES = {
  serviceId: "s",
  serviceName: "shop_web",
  nodeId: "n",
  nodeName: "n1",
  os: "linux",
  arch: "x86_64",
  taskId: "t",
  taskName: "shop_web.2",
  slot: 2,
};

describe("placeholders", () => {
  test.each([
    ["{{.Node.Hostname}}-{{ .Task.Slot }}", "n1-2"],
    ["{{.Service.Name}} {{.Service.ID}} {{.Task.ID}} {{.Task.Name}} {{.Node.ID}}", "shop_web s t shop_web.2 n"],
    ["{{.Node.Platform.OS}}/{{.Node.Platform.Architecture}}", "linux/x86_64"],
    ["{{.Name}} {{ .Values.x }} {{range .Items}} {{}} {{.Node.Nothing}}", undefined],
    ["{{.constructor}}", undefined],
  ])("in %s, placeholders that Swarm supports are expanded and all others are left unchanged", (text, filled) => {
    expect(fillTemplate(text, VALUES)).toBe(filled ?? text);
  });

  test("template placeholders are expanded in a task's environment, host name and bind mount sources, but not in its command", () => {
    const model = new WorldModel();
    model.node("n1");
    model.deploy("web", { kind: "replicated", replicas: 1 }, template({ image: "web:v1" }));
    model.planUntilIdle();
    const [task] = model.state.task.values();
    const [version] = model.state.serviceVersion.values();
    if (task === undefined || version === undefined) return expect.fail("nothing was placed");
    const { template: from } = version.spec;
    const container = {
      ...from.container,
      env: { NODE: "{{.Node.Hostname}}" },
      hostname: "web-{{.Task.Slot}}",
      command: ["{{.Task.Slot}}"],
      mounts: [{ kind: "bind", source: "/srv/{{.Task.Slot}}", target: "/d", readOnly: false }] as const,
    };
    model.state.serviceVersion.set(version.id, {
      ...version,
      spec: { ...version.spec, template: { ...from, container } },
    });
    const work = taskAssignment(model.state, { ...task, nodeId: asId<"node">("n1") });
    expect(work.container).toMatchObject({
      env: { NODE: "n1" },
      hostname: "web-1",
      command: ["{{.Task.Slot}}"],
      mounts: [{ source: "/srv/1" }],
    });
  });
});
