// Tests that one request which crashes its task cannot take all replicas of a service down.

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { startCluster, waitUntil } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { runOrThrow } from "../harness/run-command.ts";

const SOURCE = `export default { fetch({ url }) {
  if (url.endsWith("/crash")) { console.log("got the request"); process.exit(1); }
  return new Response("");
} };`;

test("a GET that crashes its task reaches two of four replicas, and the next request is answered", async () => {
  const { lab, coordinator, down } = await startCluster({ lab: testLab(), nodes: 2, newer: 1 });
  onTestFinished(down);
  writeFileSync(join(coordinator.dataDir, "web.ts"), SOURCE);
  for (const node of ["n1", "n2"]) {
    const host = `${node}.test`;
    await coordinator.must(["function", "deploy", "web.ts", "--name", node, "--host", host, "--replicas", "4"], {
      cwd: coordinator.dataDir,
    });
    const urls = ["", "crash", ""].flatMap((path) => ["-o", "/dev/null", `https://${host}/${path}`]);
    const curl = ["curl", "-sk", "--noproxy", "*", "--resolve", `${host}:443:${lab.ip(node)}`] as const;
    expect(await runOrThrow([...curl, "-w", "%{http_code},", ...urls])).toBe("200,502,200,");
    const crashes = async (): Promise<number> =>
      (await coordinator.must(["service", "logs", `fn-${node}_${node}`])).split("got the request").length - 1;
    await waitUntil("the crashes are in the logs", 30_000, async () => (await crashes()) >= 2);
    expect(await crashes()).toBe(2);
  }
});
