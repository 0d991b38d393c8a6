// Defines a test fixture: a user who pushes and deploys images from a scratch folder to a test API server.

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished } from "vitest";
import type { PushedImage } from "#cli/operations/images/upload.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { classicFiles, type Files, layerOf, tarOf } from "#test/images/archives.ts";
import { Harness } from "./harness.ts";

export const BASE = layerOf("base", 1_000_000);
export const version = (seed: string) => classicFiles("app:1", [BASE, layerOf(seed)]);

export async function user() {
  const serving = await serve();
  const { client, backend } = serving;
  backend.model.node("n1");
  const { nodeStatus } = backend.model.state;
  for (const [id, status] of nodeStatus) nodeStatus.set(id, { ...status, platform: { os: "linux", arch: "amd64" } });
  const cwd = mkdtempSync(join(tmpdir(), "davit-images-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const run = async (argv: string[], as = client) => {
    const cli = new Harness({ client: as, cwd, env: { PATH: cwd } });
    return { code: await cli.run(...argv), stdout: cli.stdout, stderr: cli.stderr };
  };
  const write = async (files: Files) => writeFileSync(join(cwd, "app.tar"), await tarOf(files));
  const push = async (files: Files, ...flags: string[]) => {
    await write(files);
    const { code, stdout, stderr } = await run(["image", "push", "app.tar", "--json", ...flags]);
    expect(code, stderr).toBe(0);
    return (JSON.parse(stdout) as PushedImage[])[0] ?? expect.fail("nothing was pushed");
  };
  const imageIn = async (stack: string) => (await client("GET /v1/services", { stack }))[0]?.image;
  const deployed = async (stack: string, image: string) => {
    await deploy(client, stackOf(stack, [serviceOf(stack, "web", { image })]));
    return await imageIn(stack);
  };
  return { ...serving, cwd, run, write, push, imageIn, deployed };
}
