// Tests that davit logs in to a real SSH server in the ways in which ssh does. The first two tests make the cluster.

import { createHash, generateKeyPairSync, sign } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { encodeStrings } from "#ssh/base/key-encoding.ts";
import { listAgentKeys, serveAsAgent, type SigningKey } from "#ssh/keys/agent-protocol.ts";
import { hostKeyLine } from "#ssh/keys/host-keys.ts";
import { BINARY, cleanLab } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { allowOnlySudoUser, type Laptop, openLaptop } from "../harness/laptop.ts";
import { runOrThrow } from "../harness/run-command.ts";

const FLAGS = ["--yes", "--accept-host-key"];
const KEYS_FILE = "/home/admin/.ssh/authorized_keys";
const lab = testLab();
let laptop: Laptop;

const atHome = (name: string): string => join(laptop.home, name);
const publicKey = (name: string): string => readFileSync(atHome(`${name}.pub`), "utf8").trim();

beforeAll(async () => {
  await cleanLab(lab);
  for (const host of await lab.up(2, "ready")) await allowOnlySudoUser(lab, host);
  laptop = await openLaptop(lab);
  mkdirSync(atHome(".ssh"));
  await runOrThrow(["ssh-keygen", "-qted25519", "-N", "", "-f", atHome("authority")]);
  await lab.on("n1", `echo 'cert-authority ${publicKey("authority")}' >>${KEYS_FILE}`);
});
afterAll(async () => {
  laptop.close();
  await lab.down();
});

function configure(...lines: readonly string[]): void {
  const hosts = ["Host one", `HostName ${lab.ip("n1")}`, "Host two", `HostName ${lab.ip("n2")}`];
  writeFileSync(atHome(".ssh/config"), ["User admin", ...lines, ...hosts].join("\n"));
}

async function createCertifiedKey(name: string, type: string, passphrase = ""): Promise<void> {
  await runOrThrow(["ssh-keygen", "-qa1", "-t", type, "-N", passphrase, "-f", atHome(name)]);
  await runOrThrow(["ssh-keygen", "-s", atHome("authority"), "-I", name, "-n", "admin", atHome(name)]);
}

/** Runs davit on a terminal, and answers each question for a passphrase. */
async function withPassphrase(...args: readonly string[]): Promise<string> {
  let screen = "";
  const child = Bun.spawn([BINARY, ...args], {
    env: { HOME: laptop.home, PATH: process.env["PATH"] },
    terminal: {
      data: (terminal, bytes) => {
        screen += Buffer.from(bytes).toString();
        if (screen.endsWith("skip this key): ")) terminal.write("open sesame\r");
      },
    },
  });
  expect([await child.exited, screen]).toEqual([0, expect.not.stringContaining("sesame")]);
  return screen;
}

async function useAgent(keys: readonly SigningKey[]): Promise<void> {
  const server = createServer((stream) => void serveAsAgent(stream, () => keys));
  await new Promise<void>((resolve) => void server.listen(atHome("own agent"), resolve));
  onTestFinished(() => void server.close());
  configure("Match host * exec true", String.raw`IdentityAgent ~/own\ agent`);
}

async function setServerOption(line: string): Promise<void> {
  await lab.on("n1", `echo '${line}' >/etc/ssh/sshd_config.d/test.conf && systemctl restart ssh`);
}

test("init works with a locked key and its certificate, with one question and one login", async () => {
  await createCertifiedKey("locked", "ed25519", "open sesame");
  configure("IdentityFile ~/locked", "IdentityAgent none");
  expect((await withPassphrase("init", "one", ...FLAGS)).match(/passphrase of/g)).toHaveLength(1);
  expect((await lab.on("n1", "journalctl -u ssh")).split(`for admin from ${lab.gateway} `)).toHaveLength(2);
  expect(await withPassphrase("node", "ls")).toContain("n1");
  expect((await laptop.davit(["node", "ls"])).stderr).toContain(atHome("locked"));
});

test("init adds a host whose key is valid only from the laptop, and leaves no other key there", async () => {
  configure();
  await lab.on("n2", `sed -i 's/^/from="${lab.gateway}" /' ${KEYS_FILE}`);
  await laptop.must(["init", "one", "two", ...FLAGS]);
  expect(await lab.on("n2", `cat ${KEYS_FILE}`)).not.toContain("davit-temporary");
});

test.each(["rsa", "ecdsa"])("a certificate for an %s key works from a file and from OpenSSH's agent", async (type) => {
  await createCertifiedKey(type, type);
  configure(`IdentityFile ~/${type}`, "IdentityAgent none");
  expect(await laptop.must(["node", "ls"])).toContain("n1");
  await runOrThrow(["ssh-add", atHome(type)], { env: { SSH_AUTH_SOCK: laptop.agentSocket } });
  await useAgent((await listAgentKeys(laptop.agentSocket)).slice(-1));
  expect(await laptop.must(["node", "ls"])).toContain("n1");
});

test("a security key in an agent works, also if its owner touches it only after 25 s", async () => {
  // This signs as a device does; see PROTOCOL.u2f in the sources of OpenSSH.
  const [type, pair, touched] = [
    "sk-ssh-ed25519@openssh.com",
    generateKeyPairSync("ed25519"),
    Buffer.of(1, 0, 0, 0, 1),
  ];
  const blob = encodeStrings(type, pair.publicKey.export({ format: "der", type: "spki" }).subarray(-32), "ssh:");
  const signLate = async (data: Buffer): Promise<Buffer> => {
    await Bun.sleep(25_000);
    const message = Buffer.concat([
      createHash("sha256").update("ssh:").digest(),
      touched,
      createHash("sha256").update(data).digest(),
    ]);
    return Buffer.concat([encodeStrings(type, sign(null, message, pair.privateKey)), touched]);
  };
  await lab.on("n1", `echo '${hostKeyLine(blob)}' >>${KEYS_FILE}`);
  await useAgent([{ blob, comment: "", sign: signLate }]);
  expect(await laptop.must(["node", "ls"])).toContain("n1");
});

test("a ProxyCommand carries the connection", async () => {
  const proxy = `ssh -o UserKnownHostsFile=${atHome(".ssh/known_hosts")} -W ${lab.ip("n1")}:%p admin@${lab.ip("n2")}`;
  configure("HostName hidden.invalid", `HostKeyAlias ${lab.ip("n1")}`, `ProxyCommand ${proxy}`);
  expect(await laptop.must(["node", "ls"])).toContain("n1");
  await laptop.must(["backup", "proxied.tar"]);
});

test("commands work if the server forwards nothing", async () => {
  configure();
  await setServerOption("DisableForwarding yes");
  await laptop.must(["node", "rm", "n2", "--yes"]);
  expect(await laptop.must(["init", "one", "two", ...FLAGS])).toContain("The cluster is ready");
  await laptop.must(["backup", "relayed.tar"]);
});

test("a server that wants a second factor is refused for that reason", async () => {
  await setServerOption("PasswordAuthentication yes\nAuthenticationMethods publickey,password");
  configure("IdentitiesOnly yes", `IdentityFile ${lab.identityPath}.pub`);
  expect((await laptop.davit(["init", "one", ...FLAGS])).stderr).toMatch(/no host was changed.*AuthenticationMethods/s);
});
