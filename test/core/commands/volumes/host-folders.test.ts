// Tests the warning for a service that writes to a folder of its host, but may run on any node.

import { expect, test } from "vitest";
import { deployStack } from "../../../../src/core/commands/stacks/deploy-stack.ts";
import { serviceOf, stackOf } from "../../../fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

test.each([
  ["/srv/data", false, false, true],
  ["/srv/data", true, false, false],
  ["/srv/data", false, true, false],
  ["/var/run/docker.sock", false, false, false],
])(
  "a deployment warns only of a writable data folder on any node (%s, read-only: %s, constraint: %s)",
  (source, readOnly, hasConstraint, warns) => {
    const web = serviceOf("wiki", "web", { replicas: 1 });
    const container = {
      ...web.template.container,
      mounts: [{ kind: "bind", source, target: "/data", readOnly }],
    } as const;
    const constraints = hasConstraint ? ([{ attribute: "node.hostname", operator: "==", value: "n1" }] as const) : [];
    const template = { ...web.template, container, placement: { ...web.template.placement, constraints } };
    const { warnings } = new Shop().run(deployStack(stackOf("wiki", [{ ...web, template }])));
    expect(warnings.join().includes("may start on another node without that data")).toBe(warns);
  },
);
