// Runs the tests of the fake engine against Docker 20.10, and against Docker 28 with both of its image stores.

import { afterAll, beforeAll, describe, expect } from "vitest";
import { quoteArgv } from "#ssh/base/quote.ts";
import { CHECK, IMAGES, testEngineBehaviours } from "#test/agent/engine/behaviours.ts";
import { DockerEngine } from "#workers/agent/engine/docker-engine.ts";
import { cleanLab, waitUntil } from "../harness/cluster.ts";
import { pushForeignImage } from "../harness/images/foreign-image.ts";
import { testLab } from "../harness/lab.ts";

const lab = testLab();
const program = (onTerm: string) =>
  `CMD ${JSON.stringify(["sh", "-c", `trap '${onTerm}' TERM; echo ready; until test -e /end; do sleep 0.1; done; rm /end; exit 3`])}`;
const INSTRUCTIONS = {
  [IMAGES.plain]: [program("exit 143")],
  [IMAGES.stubborn]: [program("")],
  [IMAGES.checked]: [
    program("exit 143"),
    `HEALTHCHECK --interval=${CHECK.intervalMs}ms --retries=${CHECK.retries} CMD ${JSON.stringify(CHECK.argv)}`,
  ],
};

beforeAll(async () => {
  await cleanLab(lab);
  await lab.upWith(["ready", "docker28", "containerd"]);
  await lab.registryUp();
  await pushForeignImage(lab);
});
afterAll(() => lab.down());

describe.each([
  ["20.10", "classic", "n1"],
  ["28", "classic", "n2"],
  ["28", "containerd", "n3"],
])("Docker %s with the %s image store", (version, _, host) => {
  const docker = (...argv: string[]) => lab.on(host, quoteArgv(["docker", ...argv]));
  /** A command in the container would be an event, and could meet a pause. */
  const onFile = async (id: string, command: string, path: string) =>
    lab.on(host, `${command} /proc/${await docker("inspect", "--format", "{{.State.Pid}}", id)}/root${path}`);

  beforeAll(async () => {
    expect(await docker("version", "--format", "{{.Server.Version}}")).toMatch(new RegExp(`^${version}\\.`));
    const base = await docker("create", `${lab.registry}/web:v1`);
    for (const [image, lines] of Object.entries(INSTRUCTIONS))
      await docker("commit", ...lines.map((line) => `--change=${line}`), base, image);
  });

  testEngineBehaviours(() => ({
    engine: new DockerEngine(lab.engineSocket(host)),
    registry: lab.registry,
    whileRegistryIsDown: (act) => act(`${lab.gateway}:1`),
    setPaused: (id, isPaused) => docker(isPaused ? "pause" : "unpause", id),
    setCheckFailing: (id, isFailing) => onFile(id, isFailing ? "touch" : "rm", "/sick"),
    endProgram: (id) => onFile(id, "touch", "/end"),
    until: (what, holds) => waitUntil(what, 60_000, holds),
  }));
});
