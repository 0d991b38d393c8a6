// Tests that the fake engine behaves as Docker does.

import { FakeClock } from "#test/fakes/fake-clock.ts";
import { FakeEngine } from "#test/fakes/fake-engine.ts";
import { CHECK, IMAGES, testEngineBehaviours } from "./behaviours.ts";

testEngineBehaviours(() => {
  const clock = new FakeClock();
  const engine = new FakeEngine(clock, Object.values(IMAGES));
  let isCheckFailing = false;
  engine.putImageWithCheck(IMAGES.checked, CHECK);
  engine.stubborn.add(IMAGES.stubborn);
  engine.declaredPorts.set(IMAGES.plain, [8080]);
  engine.registryImages.add("registry.lab/web:v2");
  engine.foreignImages.add("registry.lab/web:foreign");
  engine.outputAtStart = "ready\n";
  engine.onExec = async (_, { argv }) => (argv[0] === "true" ? 0 : 1);
  engine.passesCheck = () => !isCheckFailing;
  return {
    engine,
    registry: "registry.lab",
    whileRegistryIsDown: (act) => {
      engine.isRegistryDown = true;
      return act("registry.lab");
    },
    setPaused: async (id, isPaused) => engine.setPaused(id, isPaused),
    setCheckFailing: async (_, isFailing) => (isCheckFailing = isFailing),
    endProgram: async (id) => engine.exit(id, 3),
    until: async (what, holds) => {
      for (let seconds = 0; !(await holds()); seconds++) {
        if (seconds === 60) throw new Error(`waited in vain: ${what}`);
        await clock.advance(1_000);
      }
    },
  };
});
