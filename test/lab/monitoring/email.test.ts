// Tests e-mail notifications from the built binary to a real SMTP server on loopback. It needs no hosts.

import { spawn } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { CoordinatorProcess, waitUntil } from "../harness/cluster.ts";
import { type CommandResult, runOrThrow } from "../harness/run-command.ts";

type Mail = {
  readonly to: readonly string[];
  readonly headers: Readonly<Record<string, string>>;
  readonly text: string;
};
type MailServer = {
  readonly ports: Readonly<Record<"plain" | "startTls" | "implicitTls", number>>;
  readonly nextMail: () => Promise<Mail>;
  readonly stop: () => void;
};

const PASSWORD = "p@ss/word";
const LOGIN = `ann:${encodeURIComponent(PASSWORD)}@`;
const MAILBOXES = "from=davit@example.org&to=ann+ops@example.org,bob@example.org";

const folder = mkdtempSync(join(tmpdir(), "davit-email-"));
const coordinator = new CoordinatorProcess(join(folder, "data"));
let trusted: MailServer;
let untrusted: MailServer;

async function startMailServer(name: string): Promise<MailServer> {
  const [certificate, key] = [join(folder, `${name}.pem`), join(folder, `${name}.key`)];
  const subject = ["-subj", `/CN=${name}`, "-addext", "subjectAltName=IP:127.0.0.1"];
  await runOrThrow([
    "openssl",
    "req",
    "-x509",
    "-newkey",
    "rsa:2048",
    "-nodes",
    "-out",
    certificate,
    "-keyout",
    key,
    ...subject,
  ]);
  const argv = [join(import.meta.dirname, "../harness/servers/mail-server.py"), certificate, key, "ann", PASSWORD];
  const child = spawn("/usr/bin/python3", argv, { stdio: ["ignore", "pipe", "ignore"] });
  const lines: string[] = [];
  createInterface({ input: child.stdout }).on("line", (line) => lines.push(line));
  const next = async <Value>(): Promise<Value> => {
    await waitUntil("the mail server prints a line", 30_000, () => lines.length > 0);
    return JSON.parse(lines.shift() ?? "") as Value;
  };
  return { ports: await next(), nextMail: () => next(), stop: () => void child.kill() };
}

async function sendTest(address: string): Promise<CommandResult> {
  await coordinator.must(["notify", "add", "email", address, "--replace"]);
  return await coordinator.cli(["notify", "test"]);
}

beforeAll(async () => {
  [trusted, untrusted] = await Promise.all([startMailServer("trusted"), startMailServer("untrusted")]);
  vi.stubEnv("NODE_EXTRA_CA_CERTS", join(folder, "trusted.pem"));
  await coordinator.start();
  vi.unstubAllEnvs();
});

afterAll(async () => {
  await coordinator.stop();
  for (const server of [trusted, untrusted]) server.stop();
  rmSync(folder, { recursive: true, force: true });
});

test.each([
  ["without TLS", () => `smtp://127.0.0.1:${trusted.ports.plain}?${MAILBOXES}`],
  ["with a login and tls=off", () => `smtp://${LOGIN}127.0.0.1:${trusted.ports.plain}?${MAILBOXES}&tls=off`],
  ["with a login after STARTTLS", () => `smtp://${LOGIN}127.0.0.1:${trusted.ports.startTls}?${MAILBOXES}`],
  ["with a login over TLS", () => `smtps://${LOGIN}127.0.0.1:${trusted.ports.implicitTls}?${MAILBOXES}`],
])("a plain-text e-mail reaches all recipients %s", async (_name, addressOf) => {
  expect(await sendTest(addressOf())).toMatchObject({ exitCode: 0, stdout: "email: delivered\n" });
  expect(await trusted.nextMail()).toMatchObject({
    to: ["ann+ops@example.org", "bob@example.org"],
    headers: {
      subject: `davit on ${hostname()}: test message`,
      "content-type": expect.stringContaining("text/plain") as string,
    },
    text: expect.stringContaining("This channel works") as string,
  });
});

test.each([
  ["does not accept the user name", () => `smtp://ann:wrong@127.0.0.1:${trusted.ports.startTls}?${MAILBOXES}`],
  ["does not offer STARTTLS", () => `smtp://${LOGIN}127.0.0.1:${trusted.ports.plain}?${MAILBOXES}`],
  ["certificate is not trusted", () => `smtp://${LOGIN}127.0.0.1:${untrusted.ports.startTls}?${MAILBOXES}`],
  ["check the scheme", () => `smtps://${LOGIN}127.0.0.1:${trusted.ports.plain}?${MAILBOXES}`],
  [
    "refuses recipient 3 of 3 (SMTP code 550)",
    () => `smtp://127.0.0.1:${untrusted.ports.plain}?${MAILBOXES},nobody@example.org`,
  ],
])(
  "a failed e-mail delivery is explained with '%s', and neither the output nor the log contains the address",
  async (reason, addressOf) => {
    const { exitCode, stdout } = await sendTest(addressOf());
    expect([exitCode, stdout]).toEqual([1, expect.stringContaining(reason)]);
    expect(stdout + coordinator.log).not.toMatch(/127\.0\.0\.1|example\.org|p@ss|p%40ss/);
  },
);

test("channels and messages are kept when the coordinator restarts, and when it is restored from a backup", async () => {
  const read = (from: CoordinatorProcess) =>
    Promise.all([from.json(["notify", "ls"]), from.json(["notify", "history"])]);
  await sendTest(`smtp://127.0.0.1:${trusted.ports.plain}?${MAILBOXES}`);
  const before = await read(coordinator);
  await coordinator.stop();
  await coordinator.start();
  expect(await read(coordinator)).toEqual(before);
  const [backup, restored] = [join(folder, "backup.tar.gz"), new CoordinatorProcess(join(folder, "restored"))];
  await coordinator.must(["backup", backup]);
  await restored.must(["restore", backup, "--data-dir", restored.dataDir, "--yes"]);
  await restored.start();
  try {
    expect(await read(restored)).toEqual(before);
    expect(await restored.must(["notify", "test"])).toBe("email: delivered");
  } finally {
    await restored.stop();
  }
});
