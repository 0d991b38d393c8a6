// Tests which services a node reports as active, so that they do not go to sleep.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import type { NetworkView } from "#ports/node-network.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { Activator } from "#workers/agent/network/activator/activator.ts";
import { ServiceActivityReporter } from "#workers/agent/network/activator/service-activity.ts";

test("a function without traffic is active as long as it has work that goes on after its answers", async () => {
  const clock = new FakeClock();
  const workingPids = new Set([7]);
  const reporter = new ServiceActivityReporter({
    activator: new Activator({ clock, log: silentLog }),
    clock,
    log: silentLog,
    trafficSources: [],
    hasBackgroundWork: (pid) => workingPids.has(pid),
  });
  const functions = [
    { serviceId: asId<"service">("mail"), pid: 7 },
    { serviceId: asId<"service">("shop"), pid: 8 },
  ];
  const reports: (readonly string[])[] = [];
  reporter.start(
    (_, active) => void reports.push(active),
    () => undefined,
    () => functions,
  );
  const services = functions.map(({ serviceId }) => ({ serviceId, endpoints: [], waking: [] }));
  reporter.update({ services, node: { subnet: "127.0.0.0/24" } } as unknown as NetworkView);
  await clock.advance(3_000);
  workingPids.clear();
  await clock.advance(9_000);
  reporter.stop();
  expect(reports).toEqual([["mail"]]);
});

test("the traffic of a stack that sleeps is not polled", async () => {
  const clock = new FakeClock();
  const polled: string[] = [];
  const reporter = new ServiceActivityReporter({
    activator: new Activator({ clock, log: silentLog }),
    clock,
    log: silentLog,
    trafficSources: [async (services) => (polled.push(...services.map(({ serviceId }) => serviceId)), [])],
    hasBackgroundWork: () => false,
  });
  const services = [
    { serviceId: "alone", endpoints: [], waking: [] },
    { serviceId: "web", endpoints: [], waking: [], sleepsWithStack: true },
  ];
  reporter.update({ services, node: { subnet: "127.0.0.0/24" } } as unknown as NetworkView);
  await clock.advance(3_000);
  reporter.stop();
  expect(polled).toEqual(["alone"]);
});
