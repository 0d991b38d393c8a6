// Tests `davit init` with one and two hosts: a key for each, a jump host, a sudo password, and hosts that have another
// cluster or version. Each test builds on the previous one.

import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { INSTALLED_DATA_DIR } from "#ssh/base/paths.ts";
import { BINARY, cleanLab } from "../harness/cluster.ts";
import { testLab } from "../harness/lab.ts";
import { allowOnlySudoUser, type Laptop, openLaptop } from "../harness/laptop.ts";
import { buildOldVersion } from "../harness/old-version.ts";
import { runOrThrow } from "../harness/run-command.ts";

const FLAGS = ["--yes", "--accept-host-key", "--ssh-config", "ssh-config"];
const NO_AGENT = { env: { SSH_AUTH_SOCK: undefined } };
const lab = testLab();
const bin = mkdtempSync(join(tmpdir(), "davit-bin-"));
let laptop: Laptop;

beforeAll(async () => {
  await cleanLab(lab);
  for (const host of await lab.up(2, "ready")) await allowOnlySudoUser(lab, host);
  await lab.registryUp();
  copyFileSync(BINARY, join(bin, "davit"));
  laptop = await openLaptop(lab, join(bin, "davit"));
  const secondKey = join(laptop.home, "second");
  await runOrThrow(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", secondKey]);
  await lab.on("n2", `echo '${readFileSync(`${secondKey}.pub`, "utf8")}' >/home/admin/.ssh/authorized_keys`);
  const config = [
    "User admin",
    "Host one",
    `HostName ${lab.ip("n1")}`,
    "HostKeyAlias first",
    `IdentityFile ${lab.identityPath}`,
    "Host two",
    `HostName ${lab.ip("n2")}`,
    "ProxyJump one",
    `IdentityFile ${secondKey}`,
  ];
  writeFileSync(join(laptop.home, "ssh-config"), config.join("\n"));
});
afterAll(async () => {
  laptop.close();
  rmSync(bin, { recursive: true });
  await lab.down();
});

async function expectHttpsAt(host: string): Promise<void> {
  const ca = join(laptop.home, "ca.pem");
  writeFileSync(ca, await laptop.must(["certificate", "authority"]));
  const curl = ["curl", "-fsS", "--noproxy", "*", "--cacert", ca, "--resolve", `web.test:443:${lab.ip(host)}`] as const;
  expect(await runOrThrow([...curl, "https://web.test"])).toContain("v1");
}

test("two commands give HTTPS on one host, and the context keeps the SSH configuration", async () => {
  const options = ["--name", "shop", "--address-pool", "10.220.0.0/16"];
  expect(await laptop.must(["init", "one", ...FLAGS, ...options], NO_AGENT)).toContain("There is no standby");
  const web = { image: `${lab.registry}/web:v1`, "x-davit": { ingress: [{ host: "web.test", port: 8080 }] } };
  await laptop.must(["deploy", "-f", "-", "--name", "shop"], {
    ...NO_AGENT,
    cwd: "/",
    stdin: JSON.stringify({ services: { web } }),
  });
  await expectHttpsAt("n1");
  expect(await lab.on("n1", "ip -4 address show davit0")).toContain("10.220.");
  expect(readFileSync(join(laptop.home, ".ssh/known_hosts"), "utf8")).toMatch(/^first ssh-\S+ \S+\n$/);
});

test("commands that stream or need root work through sudo", async () => {
  const stdin = "line\n".repeat(200_000);
  expect(await laptop.must(["service", "exec", "-i", "shop_web", "--", "cat"], { stdin })).toHaveLength(
    stdin.length - 1,
  );
  await laptop.must(["backup", "state.tar"]);
  await laptop.must(["upgrade"]);
  writeFileSync(join(laptop.home, ".ssh/config"), readFileSync(join(laptop.home, "ssh-config")));
  const { stderr } = await laptop.davit(["swarm", "import", "--from", "ssh://one", "--output", "swarm"]);
  rmSync(join(laptop.home, ".ssh/config"));
  expect(stderr).toContain("not a swarm manager");
});

test("a host of another cluster or version is refused, with the command that applies", async () => {
  await lab.copy(await buildOldVersion("0.3.0"), "n2", "/root/davit");
  await lab.on("n2", "/root/davit install");
  const both = await laptop.davit(["init", "one", "two", ...FLAGS]);
  const old = await laptop.davit(["init", "two", ...FLAGS]);
  await lab.on("n2", `systemctl disable --now davit && rm -r ${INSTALLED_DATA_DIR}`);
  expect(both.stderr).toMatch(/no host was changed[^]*another cluster than one.*davit init --name other two/);
  expect(old.stderr).toMatch(/no host was changed[^]*runs davit 0\.3\.0.*davit --host ssh:\/\/two upgrade/);
});

test("a script sends no key file that it does not name, if there is a jump host and no socket for signatures", async () => {
  const file = "/etc/ssh/sshd_config.d/sockets.conf";
  await lab.on("n1", `echo 'AllowStreamLocalForwarding local' >${file} && systemctl restart ssh`);
  // The user does not exist, so the host stays free for the next tests.
  const add = ["node", "add", "stranger@two", ...FLAGS];
  const refused = await laptop.davit(add, NO_AGENT);
  const named = await laptop.davit([...add, "--identity", join(laptop.home, "second")], NO_AGENT);
  await lab.on("n1", `rm ${file} && systemctl restart ssh`);
  expect(refused).toMatchObject({ exitCode: 4, stderr: expect.stringContaining("private SSH keys would be sent") });
  expect(named.stderr).toContain("accepted none");
});

test("a host that reports another architecture needs that binary", async () => {
  await lab.on("n2", "mv /usr/bin/uname /usr/bin/uname.distrib");
  writeFileSync(lab.pathOf("n2", "/usr/bin/uname"), '#!/bin/sh\nuname.distrib "$@" | sed s/x86_64/aarch64/', {
    mode: 0o755,
  });
  expect((await laptop.davit(["init", "one", "two", ...FLAGS])).stderr).toContain("put davit-linux-arm64");
  symlinkSync(BINARY, join(bin, "davit-linux-arm64"));
});

test("a host with a sudo password cannot be the coordinator, but joins through a jump host", async () => {
  await lab.on("n2", "echo 'admin ALL=(ALL) ALL' >/etc/sudoers.d/admin");
  const [flags, options] = [[...FLAGS, "--sudo-password-stdin"], { ...NO_AGENT, stdin: "secret\n" }];
  expect((await laptop.davit(["init", "two", ...flags], options)).stderr).toContain("two: sudo needs a password");
  const unaccepted = flags.filter((flag) => flag !== "--accept-host-key");
  expect((await laptop.davit(["init", "two", ...unaccepted], options)).stderr).toContain("only after you accept");
  expect(await laptop.must(["init", "two", "one", ...flags], options)).toMatch(/no standby[^]*the context shop/);
  expect(existsSync(lab.pathOf("n1", "/usr/local/bin/davit-linux-arm64"))).toBe(true);
  await laptop.must(["scale", "shop_web=2"]);
  await expectHttpsAt("n2");
});

test("if sudo needs a password on the coordinator's host, the command in the hint repairs that", async () => {
  await lab.on("n1", "echo 'admin ALL=(ALL) ALL' >/etc/sudoers.d/admin");
  const { stderr } = await laptop.davit(["node", "ls"]);
  expect(stderr).toContain("permission denied, and sudo failed");
  await lab.on("n1", /run on the host: `(.+)`/.exec(stderr)?.[1] ?? "false");
  expect(await laptop.must(["node", "ls"])).toContain("n2");
});
