// Tests settings of a service's `build` key that are converted for the docker command.

import { expect, test } from "vitest";
import { load } from "./harness.ts";

test.each(["db:10.0.0.5", "db=10.0.0.5"])("the extra host %s of a build becomes a name and an address", (host) => {
  const file = { services: { app: { build: { context: ".", extra_hosts: [host] } } } };
  expect(load(JSON.stringify(file)).builds?.[0]?.extraHosts).toEqual(["db:10.0.0.5"]);
});
