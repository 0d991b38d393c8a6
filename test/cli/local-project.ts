// A project folder with a test API server and a stand-in for docker, whose images consist of the file `release`.

import { execFileSync } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { onTestFinished } from "vitest";
import { serve } from "#test/api/serving.ts";
import { classicFiles, layerOf, tarOf } from "#test/images/archives.ts";
import { Harness, type HarnessOptions } from "./harness.ts";

/** Tags are files. The script `before-COMMAND` plays another user of the same Docker. */
const DOCKER = `#!/bin/sh
cd .docker; echo "$1" >> calls; [ ! -e before-$1 ] || . ./before-$1
tag() { echo "tag-$1" | tr / _; }
case $1 in
  build) for word; do [ "$last" != --tag ] || cp ../release $(tag $word); last=$word; done ;;
  save) cat $(cat $(tag $3)).tar ;;
  tag) cp $(tag $2) $(tag $3) ;;
  push) echo "latest: digest: sha256:$(sha256sum < $(tag $2) | cut -c-64) size: 1" ;;
  image) cat $(tag $5) ;;
  rmi) rm $(tag $3) ;;
esac`;

export function localFolder(files: Readonly<Record<string, string>>) {
  const cwd = mkdtempSync(join(tmpdir(), "davit-local-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  const write = (path: string, content: string | Uint8Array): void => {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), content);
  };
  for (const [path, text] of Object.entries(files)) write(path, text);
  return { cwd, write };
}

export async function localProject(services: string, files: Readonly<Record<string, string>> = {}) {
  const serving = await serve();
  const { client, backend } = serving;
  backend.model.node("n1");
  const { cwd, write } = localFolder({
    "compose.yaml": `name: shop\nservices: {${services}}`,
    Dockerfile: "FROM base\nCOPY release /app/",
    release: "one",
    ".docker/docker": DOCKER,
    ...files,
  });
  chmodSync(join(cwd, ".docker/docker"), 0o755);
  for (const seed of ["one", "two", "three"])
    write(`.docker/${seed}.tar`, await tarOf(classicFiles("app", [layerOf(seed, 100)])));
  const harness = (options: HarnessOptions = {}) =>
    new Harness({ client, cwd, ...options, env: { PATH: `${cwd}/.docker:${process.env["PATH"]}`, ...options.env } });
  const davit = async (line: string, options: HarnessOptions = {}) => {
    const cli = harness(options);
    const code = await cli.run(...line.split(" "));
    backend.run(60_000);
    return { code, said: cli.screen, lastLine: cli.screen.trim().split("\n").at(-1), asked: cli.asked };
  };
  const container = async (ref = "shop_web") =>
    (await client("GET /v1/services/{ref}", { ref })).spec.template.container;
  const imageOf = async (ref?: string) => (await container(ref)).image;
  const commit = (release: string): string => {
    write("release", release);
    const script =
      "git init -q && git add release && git -c user.name=Ann -c user.email=a@example.com commit -qm next && git rev-parse HEAD";
    return execFileSync("sh", ["-c", script], { cwd, encoding: "utf8" }).trim();
  };
  return { ...serving, cwd, write, harness, davit, container, imageOf, commit };
}
