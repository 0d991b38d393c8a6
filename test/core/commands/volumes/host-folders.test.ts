// Tests which mounts make a deployment say that a service will wait for its host.

import { expect, test } from "vitest";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Shop } from "../shop-with-data.ts";

test.each([
  ["/srv/data", false, false, true],
  ["/srv/data", true, false, false],
  ["/srv/data", false, true, false],
  ["/etc/letsencrypt", false, false, true],
  ["/var/lib/mysql", false, false, true],
  ["/library", false, false, true],
  ["/run/media/disk", false, false, true],
  ["/var/run/docker.sock", false, false, false],
  ["/srv/php.sock", false, false, false],
  ["/dev/dri", false, false, false],
  ["/etc/localtime", false, false, false],
  ["/var/log/", false, false, false],
  ["/", false, false, false],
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
    expect(warnings.join().includes("x-davit.unpinned: [/data]")).toBe(warns);
  },
);
