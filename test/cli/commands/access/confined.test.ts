// Tests the commands that create confined tokens and grants, and the daily commands with such a token.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createClient } from "#client/client.ts";
import type { DavitClient } from "#client/types.ts";
import { PROTOCOL_VERSION } from "#core/protocol/frames.ts";
import { serve, until } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

const COMPOSE = `name: shop
services:
  web:
    image: web:v1
    ports: ["8080:80"]
    volumes: ["./html:/html:ro", "data:/data"]
    secrets: [key]
volumes: { data: {} }
secrets: { key: { file: key.txt } }
`;

async function setUp() {
  const { backend, client, url } = await serve();
  const node = backend.model.node("n1");
  const status = backend.model.state.nodeStatus.get(node) ?? expect.fail("the node has no status");
  backend.model.state.nodeStatus.set(node, { ...status, protocol: PROTOCOL_VERSION });
  const cwd = mkdtempSync(join(tmpdir(), "davit-confined-"));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  mkdirSync(join(cwd, "html"));
  const hello = 'export default { fetch: () => new Response("hello") };';
  const files = { "compose.yaml": COMPOSE, "key.txt": "x", "html/index.html": "x", "hello.ts": hello };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text);
  const runAs = (caller: DavitClient) => async (line: string) => {
    const cli = new Harness({ client: caller, cwd, stdin: "password" });
    let code: number | undefined;
    void cli.run(...line.split(" ")).then((result) => (code = result));
    await until(() => (backend.run(100), code !== undefined), Infinity);
    return { code, stdout: cli.stdout, stderr: cli.stderr };
  };
  const admin = runAs(client);
  const confinedTo = async (stack: string, role = "deployer") => {
    const { stdout, stderr } = await admin(`token create ci --stack ${stack} --role ${role} --confined`);
    return { stderr, ci: runAs(createClient({ kind: "url", url, token: stdout.trim() })) };
  };
  return { admin, confinedTo, cwd };
}

test("when a stack-confined token may not deploy a setting, the CLI prints the command that allows the setting, and everyday commands work afterwards", async () => {
  const { admin, confinedTo } = await setUp();
  const { ci } = await confinedTo("shop");
  const [, command = ""] = /ask an admin for: davit (.*)/.exec((await ci("deploy")).stderr) ?? [];
  expect(await admin(command)).toMatchObject({ code: 0, stdout: "shop has the grants port=8080\n" });
  const changes = ["deploy", "service update shop_web --image web:v2", "service rollback shop_web", "stop", "start"];
  const reads = ["ps", "status", "events", "node ls", "volume ls", "secret ls", "image ls", "grant ls", "limits"];
  for (const line of [...changes, ...reads, "stack rm shop"])
    expect({ line, ...(await ci(line)) }).toMatchObject({ line, code: 0, stderr: expect.any(String) });
  expect((await ci("limits --stack blog")).stderr).toContain("is for the stack shop, but this is blog");
});

test("a confined token deploys a large folder without a grant for it", async () => {
  const { admin, confinedTo, cwd } = await setUp();
  const { ci } = await confinedTo("shop");
  await admin(/ask an admin for: davit (.*)/.exec((await ci("deploy")).stderr)?.[1] ?? "");
  writeFileSync(join(cwd, "html", "film"), new Uint8Array(2_000_000));
  expect(await ci("deploy --detach")).toMatchObject({ code: 0 });
  expect((await ci("image ls")).stdout).toContain("files/shop/html");
});

test("a refused deployment says that the token is confined, and where the file has the setting", async () => {
  const { ci } = await (await setUp()).confinedTo("shop");
  expect((await ci("deploy")).stderr).toMatch(
    /is confined, and .*\n  - .*compose.yaml:3:3 services.web: publishes port/,
  );
});

test("`davit status` shows the permissions that a confined stack lacks, both to the admin and to the stack's own token", async () => {
  const { admin, confinedTo } = await setUp();
  await admin("deploy");
  await admin("service update shop_web --image registry.test/web:v1");
  await admin("registry login registry.test -u me --password-stdin");
  expect((await admin("status")).stdout).not.toContain("grant");
  const { ci } = await confinedTo("shop");
  for (const davit of [admin, ci])
    expect((await davit("status --json")).stdout).toContain("davit grant add shop image=registry.test/web port=8080");
  await admin("grant add shop image=registry.test/web port=8080");
  expect((await ci("status")).stdout).not.toContain("grant");
});

test("`registry login` warns about confined stacks that now need a grant to use their image from that registry", async () => {
  const { admin, confinedTo } = await setUp();
  await confinedTo("shop");
  await admin("deploy");
  await admin("service update shop_web --image registry.test/web:v1");
  expect((await admin("registry login registry.test -u me --password-stdin")).stderr).toContain(
    "image=registry.test/web",
  );
});

test("to deploy a function, a confined token must cover the function's stack, and the stack needs a grant for the host name", async () => {
  const { admin, confinedTo } = await setUp();
  const { ci: other } = await confinedTo("probe");
  expect(await other("function deploy hello.ts --name probe --host hello.test")).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(/the token 'ci' is for the stack probe, but this is fn-probe[^]*x-davit.function/),
  });
  await admin("token revoke ci");
  const { ci } = await confinedTo("fn-*");
  await admin("grant add fn-* host=*.test");
  expect(await ci("function deploy hello.ts --host hello.test --detach")).toMatchObject({ code: 0 });
});

test("`token create` warns about an unconfined deployer and about missing grants, and `grant add` warns if a grant may give control of a node", async () => {
  const { admin, confinedTo } = await setUp();
  expect((await admin("token create old --role deployer --stack shop")).stderr).toContain("can become root");
  await admin("deploy");
  expect((await confinedTo("shop")).stderr).toContain("davit grant add shop port=8080");
  expect((await admin("token ls")).stdout).toContain("confined deployer of shop");
  expect((await admin("grant add shop bind=/srv")).stderr).toContain("may be able to control its node");
  expect((await admin("grant rm shop bind=/srv")).stdout).toBe("shop has no grants\n");
  expect((await admin("grant add shop")).stderr).toContain("at least one grant");
});

test("one service can be deployed alone if the backup of its volume has a secret that only another service uses", async () => {
  const { admin, cwd } = await setUp();
  const file = {
    name: "shop",
    services: { web: { image: "web:v1", secrets: ["key"] }, db: { image: "web:v1", volumes: ["data:/data"] } },
    volumes: { data: { "x-davit": { backup: { repository: "n1:/backups", password: "shop_key" } } } },
    secrets: { key: { file: "key.txt" } },
  };
  writeFileSync(join(cwd, "compose.yaml"), JSON.stringify(file));
  expect(await admin("deploy --detach")).toMatchObject({ code: 0 });
  expect(await admin("deploy db --detach")).toMatchObject({ code: 0 });
});

test("a confined token creates a secret of its own stack with --stack, and of no other stack", async () => {
  const { ci } = await (await setUp()).confinedTo("shop");
  expect((await ci("secret create shop_token key.txt")).stderr).toContain("with --stack shop");
  expect(await ci("secret create --stack shop shop_token key.txt")).toMatchObject({ code: 0 });
  expect((await ci("secret ls")).stdout).toMatch(/shop_token +shop/);
  expect((await ci("secret create --stack shop shop_token key.txt")).stderr).toMatch(
    /--stack shop --replace shop_token$/m,
  );
  expect((await ci("secret create --stack blog blog_token key.txt")).stderr).toContain("but this is blog");
});

test("a stack's secret that a command has created survives a deployment that does not use it, and is removed with the stack", async () => {
  const { admin } = await setUp();
  await admin("secret create --stack shop shop_token key.txt");
  expect(await admin("deploy --detach")).toMatchObject({ code: 0 });
  expect((await admin("secret ls")).stdout).toContain("shop_token");
  await admin("stack rm shop");
  expect((await admin("secret ls")).stdout).not.toContain("shop_token");
});

test("`token create` names the existing stacks that a pattern covers", async () => {
  const { admin, confinedTo } = await setUp();
  await admin("deploy --detach --name shop-prod");
  expect((await confinedTo("shop-pr*")).stderr).toContain("also covers the existing stacks shop-prod");
});

test("when a viewer may not stop a service, the error does not advise --detach", async () => {
  const { admin, confinedTo } = await setUp();
  await admin("deploy");
  const { ci } = await confinedTo("shop", "viewer");
  expect((await ci("stop web")).stderr).toMatch(/^davit: permission denied/);
});

test("the hints about secrets do not treat a token's pattern as a stack", async () => {
  const { ci } = await (await setUp()).confinedTo("pr*");
  expect((await ci("secret create a key.txt")).stderr).toMatch(/one stack, such as pr1,.* starts with pr1_/);
  const { code, stderr } = await ci("secret create --stack pr* pr_a key.txt");
  expect(code).toBe(2);
  expect(stderr).not.toContain("grant");
});

test("`grant rm` names a wider grant that allows the same", async () => {
  const { admin } = await setUp();
  await admin("grant add pr* port=9000-9005");
  await admin("grant add pr2 port=9001");
  for (const stack of ["pr1", "pr2", "pr*"])
    expect((await admin(`grant rm ${stack} port=9001`)).stderr).toContain("through the grant port=9000-9005 of pr*");
});

test("`grant add` warns of another stack's objects, the password of the backups, and a token's name", async () => {
  const { admin, confinedTo } = await setUp();
  await admin("deploy --detach");
  await admin("function deploy hello.ts --host hello.test --detach");
  await confinedTo("blog");
  for (const grant of ["host=hello.test", "port=8080", "secret=shop_*", "volume=shop_data", "network=shop_default"])
    expect((await admin(`grant add blog ${grant}`)).stderr).toContain(`${grant} gives blog something of another stack`);
  expect((await admin("grant add blog secret=volume_backup_password")).stderr).toContain("all stacks' volume backups");
  expect((await admin("grant add ci port=81")).stderr).toContain("the token 'ci' is for the stack blog");
  expect((await admin("grant add shop port=8080 host=*.test")).stderr).toBe("");
});

test("`davit relay` says that an ordinary SSH key lacks the forced command", async () => {
  const { admin } = await setUp();
  expect((await admin("relay")).stderr).toContain('this SSH key lacks command="davit relay"');
});
