// Runs the remedies for the problems of services.

import { test } from "vitest";
import { deploy, serve } from "../api/serving.ts";
import { serviceOf, stackOf } from "../fakes/stacks.ts";
import { expectRemedyEnds, paste } from "./owner.ts";

test("the remedy for a service in maintenance ends the maintenance", async () => {
  const serving = await serve();
  serving.backend.model.node("n1");
  const ingress = [{ host: "shop.example.com", path: "/", port: 80, tls: "off", sticky: false } as const];
  await deploy(serving.client, stackOf("shop", [{ ...serviceOf("shop", "web"), ingress }]));
  await paste(serving, "davit service restart shop_web");
  await paste(serving, "davit service maintenance on shop_web");
  await expectRemedyEnds(serving, "service_in_maintenance");
});
