// Tests davit node add: its progress output, its prompts, and its handling of failed joins.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { newHostKeyOf } from "#cli/operations/nodes/host-keys.ts";
import { JoinProgressPrinter } from "#cli/operations/nodes/join-progress.ts";
import type { JoinProgress, JoinRequest } from "#contract/nodes/nodes.ts";
import { DavitError } from "#core/base/errors.ts";
import { createKeyPair } from "#ssh/base/key-pair.ts";
import { fingerprint, hostKeyError } from "#ssh/keys/host-keys.ts";
import { deploy, serve, type Serving } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness, type HarnessOptions } from "../../harness.ts";
import { renderScreen } from "../../screen.ts";

const STEPS: readonly JoinProgress[] = [
  { step: "connect", state: "done", message: "logged in as root", elapsedMs: 50 },
  { step: "engine", state: "started", message: "installing docker.io", elapsedMs: 0 },
  { step: "engine", state: "done", message: "docker.io 20.10 is installed", note: "", elapsedMs: 31_000 },
  { step: "agent", state: "skipped", message: "the agent is current", elapsedMs: 10 },
];

type JoinFixture = Serving & {
  readonly cli: Harness;
  readonly requests: JoinRequest[];
  readonly key: string;
  readonly add: (...words: string[]) => Promise<number>;
};

/** Starts a coordinator that fails a join whenever `failWith` returns an error for the request. */
async function createJoinFixture(
  options: HarnessOptions = {},
  failWith: (request: JoinRequest) => DavitError | undefined = () => undefined,
): Promise<JoinFixture> {
  const serving = await serve();
  const { backend, client } = serving;
  const requests: JoinRequest[] = [];
  const joinReally = backend.joinNode.bind(backend);
  backend.joinNode = async (request, onProgress, signal, actor) => {
    requests.push(request);
    const failure = failWith(request);
    backend.joinFails = failure;
    const step = failure?.code === "ssh_failed" ? "connect" : "preflight";
    backend.joinSteps =
      failure === undefined ? STEPS : [{ step, state: "failed", message: failure.message, elapsedMs: 50 }];
    return await joinReally(request, onProgress, signal, actor);
  };
  const folder = mkdtempSync(join(tmpdir(), "davit-cli-"));
  writeFileSync(`${folder}/key`, createKeyPair("test").privateKey, { mode: 0o600 });
  writeFileSync(`${folder}/config`, "Host web-*\n  User admin\n  Port 2222\n");
  const cli = new Harness({ client, ...options });
  const add = (...words: string[]): Promise<number> =>
    cli.run("node", "add", "--identity", `${folder}/key`, "--ssh-config", `${folder}/config`, ...words);
  return { ...serving, cli, requests, key: `${folder}/key`, add };
}

const keyOf = (host: string): string => Buffer.from(host).toString("base64");

/** Returns the coordinator's error for a request whose known hosts lack the host's key. */
function unknownHostKeyError({ knownHosts, host: target }: JoinRequest, host = target): DavitError | undefined {
  const message = `${host} ssh-ed25519 ${keyOf(host)}`;
  if (knownHosts.includes(message)) return undefined;
  return new DavitError(
    "ssh_failed",
    `cannot connect to root@${host}: its host key is not known: ssh-ed25519 SHA256:${host}`,
    {
      kind: "host_key_unknown",
      hint: "compare it",
      details: [{ where: "known_hosts", message }],
    },
  );
}

describe("davit node add", () => {
  test("`node add --verbose` joins several hosts at once and prints each step together with the name of its host", async () => {
    const { cli, add, requests, backend } = await createJoinFixture();
    expect(await add("root@10.0.0.11", "web-2", "--label", "disk=ssd", "--verbose")).toBe(0);
    expect(requests.map(({ user, host, port, labels }) => ({ user, host, port, labels }))).toEqual([
      { user: "root", host: "10.0.0.11", port: 22, labels: { disk: "ssd" } },
      { user: "admin", host: "web-2", port: 2222, labels: { disk: "ssd" } },
    ]);
    expect(requests.every(({ identities, identitiesOnly }) => identities.length === 1 && identitiesOnly === true)).toBe(
      true,
    );
    expect(cli.stderr.split("\n").filter((line) => line.startsWith("web-2"))).toEqual([
      "web-2  connect: logged in as root",
      "web-2  engine: docker.io 20.10 is installed (31 s)",
      "web-2  agent: nothing to do: the agent is current",
    ]);
    expect(cli.stdout).toMatch(/^10\.0\.0\.11 \(.*\) is ready\nweb-2 \(.*\) is ready\n$/);
    expect(backend.model.state.node.size).toBe(2);
  });

  test.each([true, false])("`node add` leaves one line for each host (terminal: %s)", async (isTerminal) => {
    const { cli, add } = await createJoinFixture({ isTerminal });
    expect(await add("root@n1", "root@n2")).toBe(0);
    expect(cli.screen.includes("  … root@n1  installing docker.io\n")).toBe(isTerminal);
    expect(renderScreen(cli.screen)).toMatch(/^n1 .* is ready\nn2 .* is ready\n$/);
  });

  test.each([
    [{ step: "preflight", message: "it can join. Warning: port 80", note: "Warning: port 80" }, "Warning: port 80"],
    [{ step: "preflight", message: "an older coordinator's warning" }, "an older coordinator's warning"],
    [{ step: "firewall", message: "opened in ufw" }, "opened in ufw"],
  ])("without --verbose, a join still shows what is not routine in %j", (result, shown) => {
    const cli = new Harness();
    new JoinProgressPrinter(cli.context(), false).printStep("n1", { ...result, state: "done", elapsedMs: 0 });
    expect(cli.stderr).toBe(`n1  ${result.step}: ${shown}\n`);
  });

  test("`node add` does not call a node ready that has joined without a working network", async () => {
    const { cli, add, backend } = await createJoinFixture();
    const joinNode = backend.joinNode.bind(backend);
    backend.joinNode = (request, onProgress, ...rest) => {
      onProgress({ step: "ready", state: "failed", message: "UDP port 51820 is closed", elapsedMs: 0 });
      return joinNode(request, onProgress, ...rest);
    };
    await add("root@n1");
    expect(cli.stderr).toContain("UDP port 51820 is closed");
    expect(cli.stdout).toMatch(/^n1 .* has joined, but its network does not work yet\n$/);
  });

  test("`node add --verbose` on a terminal keeps the lines of finished steps and erases those of running steps", async () => {
    const { cli, add } = await createJoinFixture({ isTerminal: true });
    expect(await add("root@n1", "--name", "first", "--verbose")).toBe(0);
    expect(cli.screen).toContain("root@n1  engine: installing docker.io …");
    expect(renderScreen(cli.screen)).toBe(
      [
        "root@n1  connect: logged in as root",
        "root@n1  engine: docker.io 20.10 is installed (31 s)",
        "root@n1  agent: nothing to do: the agent is current",
        "first (10.0.0.11) is ready",
        "",
      ].join("\n"),
    );
  });

  test("`node add` continues with the other hosts when one fails, and lists all failures with their hints at the end", async () => {
    const { cli, add } = await createJoinFixture({}, ({ host }) =>
      host === "bad"
        ? new DavitError("preflight_failed", "join bad: 2 problems", {
            details: [{ message: "no systemd" }, { message: "disk is full" }],
            hint: "mend them",
          })
        : undefined,
    );
    expect(await add("root@good", "root@bad")).toBe(1);
    expect(cli.stdout).toMatch(/^good .* is ready/);
    expect(cli.stderr).toContain(
      "davit: 1 of 2 hosts could not be added\n  - root@bad: join bad: 2 problems; mend them\n  - root@bad: no systemd\n  - root@bad: disk is full\n",
    );
    expect(cli.stderr).toContain("run the same command again");
  });

  test("`node add` skips a host that is already a node, but fails if that node is registered under another address", async () => {
    const message = "the host is already node n1 of this cluster";
    const details = [{ where: "membership", kind: "already_node", node: "n1", message } as const];
    const { cli, add, backend, requests } = await createJoinFixture(
      {},
      () => new DavitError("preflight_failed", `root@n1 cannot join: ${message}`, { details }),
    );
    backend.model.presence.set(backend.model.node("n1"), "silent");
    expect(await add("root@10.0.0.11")).toBe(0);
    expect(requests, "it may need a repair").toHaveLength(1);
    expect(cli.stderr).toContain("root@10.0.0.11  already joined as node n1: nothing to do\n");
    expect(cli.stdout).toBe("n1 (10.0.0.11) is silent\n");
    cli.stderr = "";
    expect(await add("root@10.0.0.11", "root@10.0.0.99")).toBe(1);
    expect(cli.stderr, "nothing has failed there").not.toContain("root@10.0.0.11  preflight failed");
    expect(cli.stderr).toContain("1 of 2 hosts could not be added");
  });

  test("`node add` fails if the host is already a node and that node stays lost", async () => {
    const details = [{ where: "membership", kind: "already_node", node: "n1", message: "already" } as const];
    const { cli, add, backend } = await createJoinFixture(
      {},
      () => new DavitError("preflight_failed", "no", { details }),
    );
    backend.model.presence.set(backend.model.node("n1"), "lost");
    expect(await add("root@10.0.0.11")).not.toBe(0);
    expect(cli.stderr).toContain("the host is already node n1, but that node is lost");
  });

  test("`node add` does not contact a host that is already a ready node", async () => {
    const { cli, add, backend, requests } = await createJoinFixture();
    backend.model.node("n1");
    expect(await add("root@10.0.0.11")).toBe(0);
    expect(requests).toEqual([]);
    expect(cli.stderr).toContain("root@10.0.0.11  already joined as node n1: nothing to do\n");
  });

  test("`node add` shows all new host keys in one table and prompts once, even if other hosts fail or are already known", async () => {
    const { cli, add, requests } = await createJoinFixture({ answers: ["y"], isTerminal: true }, (request) =>
      request.host === "off"
        ? new DavitError("ssh_failed", "cannot connect to root@off: the host cannot be reached")
        : request.host === "known"
          ? undefined
          : unknownHostKeyError(request),
    );
    expect(await add("root@n1", "root@off", "root@n2", "root@known")).toBe(1);
    expect(cli.asked).toHaveLength(1);
    expect(cli.asked[0]).toMatch(
      /^These hosts are new\. .*\nHOST +KEY TYPE +FINGERPRINT\nn1 +ssh-ed25519 +SHA256:\S+\nn2 +ssh-ed25519 +SHA256:\S+\nAccept all these host keys\? \[y\/N\] $/,
    );
    expect(requests.filter(({ knownHosts }) => knownHosts.length > 0).map(({ knownHosts }) => knownHosts)).toEqual([
      [`n1 ssh-ed25519 ${keyOf("n1")}`],
      [`n2 ssh-ed25519 ${keyOf("n2")}`],
    ]);
    expect(
      requests.some(({ acceptNewHostKey }) => acceptNewHostKey),
      "only the keys that were shown",
    ).toBe(false);
    expect(cli.stderr).toContain("1 of 4 hosts could not be added");
    expect(renderScreen(cli.screen)).not.toContain("not known");
  });

  test("the host key can be extracted from an unknown-host-key error, and the host is then accepted with that key only", () => {
    const target = { user: "root", host: "10.0.0.11", port: 2222 };
    const [first, other] = [createKeyPair("").publicKey, createKeyPair("").publicKey].map((line) =>
      Buffer.from(line.split(" ")[1] ?? "", "base64"),
    ) as [Buffer, Buffer];
    const ruleOf = (knownHosts: readonly string[]) => ({ kind: "known", knownHosts, acceptNew: false }) as const;
    const key = newHostKeyOf(hostKeyError(ruleOf([]), target, first));
    expect(key).toMatchObject({ host: "[10.0.0.11]:2222", type: "ssh-ed25519", fingerprint: fingerprint(first) });
    const known = ruleOf([key?.knownHostsLine ?? ""]);
    expect(hostKeyError(known, target, first)).toBeUndefined();
    expect(hostKeyError(known, target, other)?.message).toContain("host key");
  });

  test("`node add` prompts for the key of a new jump host first, then for the hosts behind it", async () => {
    const { cli, add } = await createJoinFixture(
      { answers: ["y", "y"] },
      (request) => unknownHostKeyError(request, "hop") ?? unknownHostKeyError(request),
    );
    expect(await add("root@n1", "root@n2")).toBe(0);
    expect(cli.asked.map((question) => question.match(/^\w+(?= +ssh-)/gm))).toEqual([["hop"], ["n1", "n2"]]);
  });

  test("`node add` adds no host and prints one error line when the user declines the host keys", async () => {
    const { cli, add, requests } = await createJoinFixture({ answers: ["no"] }, (request) =>
      unknownHostKeyError(request),
    );
    expect(await add("root@n1", "root@n2")).toBe(1);
    expect(requests).toHaveLength(2);
    expect(cli.stderr).toBe("davit: no host was added: you did not accept the host keys\n");
  });

  test("progress messages that arrive while `node add` is prompting the user are printed after the prompt", async () => {
    const cli = new Harness({ isTerminal: true });
    const board = new JoinProgressPrinter(cli.context());
    board.printStep("n1", { step: "agent", state: "started", message: "upload the agent", elapsedMs: 0 });
    const before = await board.withOutputPaused(async () => {
      board.printStep("n1", { step: "agent", state: "done", message: "uploaded", elapsedMs: 1 });
      board.printStep("n1", { step: "start", state: "started", message: "start the agent", elapsedMs: 0 });
      return renderScreen(cli.screen);
    });
    expect(before).toBe("");
    expect(renderScreen(cli.screen)).toBe("n1  agent: uploaded\nn1  start: start the agent …\n");
  });

  test("without a terminal, a long join step prints its progress every ten seconds", () => {
    const cli = new Harness();
    const board = new JoinProgressPrinter(cli.context());
    const ages = [0, 4_000, 10_000, 12_000, 21_000];
    for (const elapsedMs of ages)
      board.printStep("n1", { step: "agent", state: "started", message: `sent ${elapsedMs} bytes`, elapsedMs });
    expect(cli.stderr).toBe("n1  agent: sent 10000 bytes …\nn1  agent: sent 21000 bytes …\n");
  });

  test("`node add` suggests davit rebalance when that would move tasks, except with --json", async () => {
    const { cli, add, backend, client } = await createJoinFixture();
    backend.model.node("n1");
    await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas: 4 })]));
    backend.run(10_000);
    expect(await add("root@n2")).toBe(0);
    expect(cli.stderr).toContain("run davit rebalance: it would move 2 tasks");
    cli.stderr = "";
    expect(await add("root@n3", "--json")).toBe(0);
    expect(cli.stderr).not.toContain("rebalance");
  });

  test("without a terminal, `node add` rejects an unknown host key unless --accept-host-key is given", async () => {
    const refuse = (request: JoinRequest) => (request.acceptNewHostKey ? undefined : unknownHostKeyError(request));
    const { cli, add } = await createJoinFixture({}, refuse);
    expect(await add("root@n1")).toBe(1);
    expect(cli.asked).toEqual([]);
    expect(await add("root@n1", "--accept-host-key")).toBe(0);
  });

  test("`node add` prompts for the sudo password again after a wrong one, or reads it from standard input", async () => {
    const check = ({ sudoPassword }: JoinRequest) =>
      sudoPassword === "right"
        ? undefined
        : new DavitError("preflight_failed", "join n1: 1 problem", {
            details: [
              {
                kind: sudoPassword === undefined ? "sudo_password_needed" : "sudo_password_wrong",
                message: "no root",
              },
            ],
          });
    const asking = await createJoinFixture({ answers: ["wrong", "right"] }, check);
    expect(await asking.add("admin@n1")).toBe(0);
    expect(asking.cli.asked).toEqual([
      "sudo password of admin on n1: ",
      "wrong password; sudo password of admin on n1: ",
    ]);
    const piped = await createJoinFixture({ stdin: "right\n" }, check);
    expect(await piped.add("admin@n1", "--sudo-password-stdin")).toBe(0);
    const silent = await createJoinFixture({}, check);
    expect(await silent.add("admin@n1")).toBe(1);
  });

  test("Ctrl-C stops `node add`, which then explains how to continue", async () => {
    const { cli, backend, add } = await createJoinFixture();
    backend.joinNode = (_request, _onProgress, ...rest: readonly unknown[]) =>
      new Promise((_resolve, reject) => {
        const [signal] = rest as [AbortSignal?];
        signal?.addEventListener("abort", () => reject(new DavitError("unavailable", "stopped on request")));
        setImmediate(() => cli.interrupt());
      });
    expect(await add("root@n1")).toBe(130);
    expect(cli.stderr).toContain("run the same command again to continue");
  });

  test("`node add` rejects invalid arguments before it contacts any host", async () => {
    const { cli, add, requests } = await createJoinFixture();
    expect(await add("root@n1", "root@n2", "--name", "one")).toBe(2);
    expect(await add("root@n1", "--label", "ssd")).toBe(2);
    expect(await add("root@")).toBe(2);
    expect(await cli.run("node", "add", "--identity", "/nonexistent", "root@n1")).toBe(2);
    expect(requests).toEqual([]);
    expect(cli.stderr).toContain("--name is for one host");
    expect(cli.stderr).toContain("there is no such file");
  });
});

describe("SSH keys with a passphrase", () => {
  const PASSPHRASE = "correct horse";

  async function createEncryptedKey(type: string): Promise<{ readonly path: string; readonly publicKey: string }> {
    const path = join(mkdtempSync(join(tmpdir(), "davit-key-")), "id");
    // Uses few rounds and bits, because the defaults take a minute on a busy machine.
    const cheap = ["-a", "1", ...(type === "rsa" ? ["-b", "1024"] : [])];
    const argv = ["ssh-keygen", "-q", ...cheap, "-t", type, "-N", PASSPHRASE, "-C", "me@here", "-f", path];
    const made = Bun.spawnSync(argv);
    expect([made.exitCode, made.stderr.toString()]).toEqual([0, ""]);
    return { path, publicKey: (await Bun.file(`${path}.pub`).text()).split(" ").slice(0, 2).join(" ") };
  }

  /** Starts a coordinator that rejects join requests without a private key. */
  async function createFixtureRequiringKey(options: HarnessOptions) {
    return await createJoinFixture(options, ({ identities }) =>
      identities.some((text) => text.includes("PRIVATE KEY"))
        ? undefined
        : new DavitError("ssh_failed", "cannot connect to root@n1: there is no key to offer", { kind: "no_ssh_key" }),
    );
  }

  test.each(["ed25519", "rsa", "ecdsa"])(
    "`node add` prompts for the passphrase of an encrypted %s key and decrypts it",
    async (type) => {
      const { publicKeyLine } = await import("#test/ssh/public-key.ts");
      const { path, publicKey } = await createEncryptedKey(type);
      const { cli, requests } = await createFixtureRequiringKey({ answers: ["wrong", PASSPHRASE] });
      expect(await cli.run("node", "add", "--identity", path, "root@n1", "root@n2")).toBe(0);
      expect(cli.asked).toEqual(Array(2).fill(`passphrase of ${path} (leave empty to skip this key): `));
      const given = requests.at(-1)?.identities[0] ?? "";
      expect(given).not.toContain("ENCRYPTED");
      expect(publicKeyLine(given)).toBe(publicKey);
      expect(cli.screen).not.toContain(PASSPHRASE);
    },
  );

  test("`node add` names an encrypted key in its error when it cannot prompt for the passphrase", async () => {
    const { path } = await createEncryptedKey("ed25519");
    const { cli } = await createFixtureRequiringKey({});
    expect(await cli.run("node", "add", "--identity", path, "root@n1")).toBe(1);
    expect(cli.stderr).toContain(`${path} has a passphrase: load it into ssh-agent (\`ssh-add ${path}\`)`);
  });
});
