// Tests which parts of a service's specification are hidden from viewers.

import { expect, test } from "vitest";
import { serviceOf, stackOf } from "../fakes/stacks.ts";
import { deploy, serve } from "./serving.ts";

const PLANTED = "planted-value-7";

test("viewers see the names of environment variables but not their values, even right after a more privileged caller has read the values", async () => {
  const { client, clientOf } = await serve();
  const env = { PASSWORD: PLANTED };
  const page = serviceOf("shop", "page", { env });
  const hook = { argv: ["run"], env };
  const container = { ...page.template.container, postStart: [hook], preStop: [hook] };
  await deploy(client, stackOf("shop", [{ ...page, template: { ...page.template, container } }]));
  const read = async (caller: typeof client) =>
    JSON.stringify(await caller("GET /v1/services/{ref}", { ref: "shop_page" }));
  const [viewer, ownDeployer, otherDeployer] = [
    await clientOf("viewer"),
    await clientOf("deployer", "shop"),
    await clientOf("deployer", "other"),
  ];
  for (const caller of [client, ownDeployer]) expect(await read(caller)).toContain(PLANTED);
  for (const caller of [viewer, otherDeployer]) {
    expect(await read(caller)).toContain('"PASSWORD":"********"');
    expect(await read(caller)).not.toContain(PLANTED);
  }
});
