// Loads one fixture directory per rule of the Compose specification (merging, include, extends, variables, profiles)
// and compares the result with its golden file. `vitest -u` rewrites the golden files; review the diff afterwards. In a
// fixture, compose.yaml and override.yaml are the -f files, `env` holds variables, `profiles` lists profiles, and
// `outside` holds files outside the project.

import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { expect, test } from "vitest";
import { parseRawEnvFile } from "#compose/tree/env-file.ts";
import { differenceOf } from "./golden.ts";
import { load, problems, warnings, web } from "./harness.ts";

const FIXTURES = join(import.meta.dirname, "fixtures", "rules");
const OUTSIDE = {
  "outside/shared/site.conf": "../shared/site.conf",
  "outside/home/user/home.conf": "/home/user/home.conf",
};

test.each(readdirSync(FIXTURES))("the fixture for the Compose rule %s matches its golden file", async (name) => {
  const directory = join(FIXTURES, name);
  const files = Object.fromEntries(
    readdirSync(directory, { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map((entry) => join(entry.parentPath, entry.name))
      .map((path) => {
        const inside = relative(directory, path);
        return [(OUTSIDE as Record<string, string>)[inside] ?? inside, readFileSync(path, "utf8")];
      }),
  );
  const texts = ["compose.yaml", "override.yaml"].flatMap((file) => files[file] ?? []);
  const loaded = load(texts, {
    files,
    environment: { HOME: "/home/user", GIVEN: "shell", ...parseRawEnvFile(files["env"] ?? "").values },
    profiles: (files["profiles"] ?? "").split(",").filter((profile) => profile !== ""),
  });
  const plain = web("");
  const golden = {
    ...(loaded.stack === undefined
      ? {}
      : {
          services: Object.fromEntries(
            loaded.stack.services.map((service) => [
              service.name,
              differenceOf(plain, { ...service, name: plain.name }),
            ]),
          ),
          volumes: loaded.stack.volumes.map((volume) => volume.name),
          ...(loaded.builds?.length === 0 ? {} : { builds: loaded.builds }),
        }),
    problems: problems(loaded),
    warnings: warnings(loaded),
  };
  const path = join(directory, "golden.json");
  expect(existsSync(path) || process.env["CI"] === undefined, "the golden file is missing").toBe(true);
  await expect(`${JSON.stringify(golden, undefined, 2)}\n`).toMatchFileSnapshot(path);
});

test("a port that is published on both 0.0.0.0 and [::] becomes one port for both IP versions", () => {
  const { ports } = web('ports: ["0.0.0.0:9000:80", "[::]:9000:80", "0.0.0.0:9001:80"]').template;
  expect(ports.map(({ hostIp, published }) => `${hostIp} ${published.from}`)).toEqual([":: 9000", "0.0.0.0 9001"]);
});
