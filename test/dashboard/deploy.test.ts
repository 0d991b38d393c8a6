// Tests that a Compose file uploaded in the dashboard cannot access the user's machine, and is deployed only as
// planned.

import { existsSync, mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { deployUpload } from "#dashboard/deploy.ts";
import type { ComposeUpload } from "#dashboard/protocol.ts";
import { createUploadLoader } from "#dashboard/upload-loader.ts";
import { setUp } from "#test/api/confined/set-up.ts";
import { refusal, serve } from "#test/api/serving.ts";

const NEW = { confirmed: { index: undefined } };

async function machine() {
  const { client } = await serve();
  const cwd = mkdtempSync(join(tmpdir(), "davit-upload-"));
  writeFileSync(join(cwd, ".env"), "IN_FILE=private\n");
  const send = (web: object, top: object = {}, rest: Partial<ComposeUpload> = {}) =>
    deployUpload(
      { client, loadUpload: createUploadLoader() },
      {
        name: "shop",
        variables: "",
        files: [],
        compose: JSON.stringify({ services: { web: { image: "web:v1", ...web } }, ...top }),
        ...rest,
      },
    );
  return { client, cwd, send };
}

test("a Compose file uploaded in the dashboard is rejected if any of its keys refers to a local file", async () => {
  const { send, cwd } = await machine();
  const file = join(cwd, ".env");
  const cases: readonly (readonly [object, object?])[] = [
    [{ env_file: file }],
    [{ env_file: ".env" }],
    [{ label_file: file }],
    [{ extends: { file, service: "a" } }],
    [{ volumes: ["./.env:/a:ro"] }],
    [{ volumes: ["./data:/data"] }],
    [{}, { include: [file] }],
    [{ configs: ["a"] }, { configs: { a: { file } } }],
    [{ secrets: ["a"] }, { secrets: { a: { file } } }],
  ];
  for (const [web, top] of cases)
    expect(JSON.stringify((await refusal(send(web, top))).details)).toContain("reads nothing on this machine");
});

test("a Compose file uploaded in the dashboard is rejected if it defines a function or reads a secret from a command, and that command does not run", async () => {
  const { send, cwd } = await machine();
  const secrets = { a: { "x-davit": { command: ["/usr/bin/touch", join(cwd, "ran")] } } };
  expect((await refusal(send({ secrets: ["a"] }, { secrets }))).details[0]?.message).toContain("runs none");
  const code = { image: undefined, "x-davit": { function: "./a.ts" } };
  expect((await refusal(send(code))).details[0]?.message).toContain("runs none");
  expect(existsSync(join(cwd, "ran"))).toBe(false);
});

test("an uploaded Compose file gets variables and files only from the upload", async () => {
  const { send, client } = await machine();
  const web = { environment: ["A=${IN_SHELL}${IN_FILE}${GIVEN}", "IN_SHELL"], env_file: "web.env", secrets: ["a"] };
  const upload = { ...NEW, variables: "GIVEN=yes${IN_SHELL}\r\n", files: [{ name: "web.env", data: btoa("B=2") }] };
  await send(web, { secrets: { a: { environment: "GIVEN" } } }, upload);
  const { env, mounts } = (await client("GET /v1/services/{ref}", { ref: "shop_web" })).spec.template.container;
  expect(env).toEqual({ A: "yes", B: "2" });
  expect(mounts).toMatchObject([{ kind: "secret" }]);
});

test("previewing the deploy of an uploaded Compose file changes nothing, and confirming it fails if the stack has changed in the meantime", async () => {
  const { send, client } = await machine();
  await send({});
  expect(await client("GET /v1/services")).toEqual([]);
  const { index } = await send({}, {}, NEW);
  await client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas: 3 } });
  for (const seen of [NEW, { confirmed: { index } }])
    expect((await refusal(send({}, {}, seen))).code).toBe("out_of_sequence");
});

test("an uploaded stack without a name or without an active service is rejected", async () => {
  const { send } = await machine();
  expect((await refusal(send({}, {}, { name: "" }))).message).toContain("has no name");
  expect((await refusal(send({ profiles: ["a"] }))).message).toContain("no service is active");
  expect((await send({}, { name: "blog" }, { name: "" })).stack).toBe("blog");
});

test("the plan warns if an uploaded Compose file is meant for one cluster only", async () => {
  const { send } = await machine();
  const { warnings } = await send({}, { "x-davit": { context: "production" } });
  expect(warnings).toContainEqual(expect.stringContaining("only for the cluster 'production'"));
});

test("the coordinator's refusal of an uploaded file names the line of a service, and of a volume with its own name", async () => {
  const { ci } = await setUp();
  const compose =
    "services:\n  web:\n    image: web:v1\n    privileged: true\n    volumes: [data:/d]\nvolumes:\n  data:\n    name: foreign\n";
  const upload = { name: "ci", variables: "", files: [], compose };
  const { details } = await refusal(deployUpload({ client: ci, loadUpload: createUploadLoader() }, upload));
  expect(new Set(details.map(({ at, where }) => `${at?.line} ${where}`))).toEqual(
    new Set(["2 services.web", "7 volumes.data"]),
  );
});

test("one caller's uploads do not keep another caller's waiting", async () => {
  const load = createUploadLoader();
  const upload = { name: "shop", variables: "", files: [], compose: "services: { web: { image: web } }" };
  const order: string[] = [];
  await Promise.all(["a", "a", "b"].map((caller) => load(upload, caller).then(() => order.push(caller))));
  expect(order).toEqual(["a", "b", "a"]);
});

test("a Compose file uploaded in the dashboard is kept for an export, without the values of its variables", async () => {
  const { send, client } = await machine();
  await send({ environment: { A: "${PASSWORD}" } }, {}, { ...NEW, variables: "PASSWORD=hunter2" });
  const { files } = await client("GET /v1/stacks/{name}/export", { name: "shop" });
  expect(files).toMatchObject([{ text: expect.stringContaining("A: ${PASSWORD}"), variables: ["PASSWORD"] }]);
});
