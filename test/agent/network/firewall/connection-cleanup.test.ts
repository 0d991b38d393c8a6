// Tests when the firewall controller deletes the tracked connections to an endpoint that is gone.

import { beforeEach, describe, expect, test } from "vitest";
import { type FakeClock, settle } from "#test/fakes/fake-clock.ts";
import { Conntrack } from "#workers/agent/network/firewall/conntrack.ts";
import type { FirewallController } from "#workers/agent/network/firewall/firewall-controller.ts";
import { createFirewall, type FakeHost, viewWith } from "./fake-firewall.ts";
import { endpoint, service, viewOf } from "./views.ts";

/** The tracked connections, as lines of `conntrack -L`, and the conntrack calls so far. */
let flows = "";
let asked: string[] = [];
let isProgramBroken = false;
let onDeletion: (() => void) | undefined;
const conntrack = new Conntrack((argv) => {
  asked.push(argv.slice(1).join(" "));
  if (argv[1] === "-D") onDeletion?.();
  if (isProgramBroken) return Promise.resolve({ exitCode: 127, stdout: "", stderr: "spawn conntrack ENOENT" });
  const protocol = argv[argv.indexOf("-p") + 1];
  const isOfState = !argv.includes("--state") || flows.includes(" SYN_SENT ");
  const isListed = argv[1] === "-L" && isOfState && (!argv.includes("-p") || flows.startsWith(`${protocol} `));
  return Promise.resolve({ exitCode: 0, stdout: isListed ? flows : "", stderr: "" });
});

let host: FakeHost;
let clock: FakeClock;
let part: FirewallController;
let warnings: readonly string[];
let newController: () => FirewallController;

beforeEach(() => {
  flows = "";
  asked = [];
  onDeletion = undefined;
  isProgramBroken = false;
  ({ host, clock, part, warnings, newController } = createFirewall({ conntrack }));
});

describe("cleanup of tracked connections", () => {
  const toFirst =
    "udp 17 29 src=192.0.2.9 dst=192.0.2.1 sport=5000 dport=9000 src=10.210.1.10 dst=192.0.2.9 sport=9000 dport=5000\n";

  test("UDP connections to a draining endpoint are deleted, even if the agent was down when the draining began", async () => {
    flows = toFirst;
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    expect(asked.filter((call) => call.startsWith("-D"))).toEqual([]);
    const withdrawn = viewOf([
      service(1, "web", [endpoint("10.210.1.10", { standing: "out" }), endpoint("10.210.2.10")]),
    ]);
    await part.apply(withdrawn);
    await settle();
    expect(asked.filter((call) => call.startsWith("-D"))).toEqual(["-D -p udp --reply-src 10.210.1.10"]);
    asked = [];
    await newController().apply(withdrawn);
    await settle();
    expect(asked.filter((call) => call.startsWith("-D"))).toEqual(["-D -p udp --reply-src 10.210.1.10"]);
  });

  const attempt = (port: number): string =>
    `tcp 6 119 SYN_SENT src=192.0.2.9 dst=192.0.2.1 sport=${port} dport=80 [UNREPLIED] src=10.210.1.10 dst=192.0.2.9 sport=80 dport=${port}\n`;

  test("a firewall update completes only after unanswered TCP connections to a removed endpoint are deleted, because that task may be stopped next", async () => {
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    await settle();
    flows = attempt(5_000) + attempt(5_001);
    let isSaid = false;
    const applied = part.apply(viewWith("10.210.2.10")).then(() => (isSaid = true));
    await settle();
    expect([isSaid, asked.filter((call) => call.startsWith("-D"))]).toEqual([false, []]);
    // Port 5000 got an answer, and port 5002 is a new attempt.
    flows = attempt(5_001) + attempt(5_002);
    await clock.advance(250);
    await applied;
    expect(asked.filter((call) => call.startsWith("-D") && call.includes("--orig-src"))).toEqual([
      "-D -p tcp --state SYN_SENT --orig-src 192.0.2.9 --orig-dst 192.0.2.1 --sport 5001 --dport 80",
    ]);
  });

  test("the firewall drops replies to a connection attempt only while deleting the attempt's conntrack entry, and stops dropping them even if the deletion fails", async () => {
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    await settle();
    flows = attempt(5_000);
    const applied = part.apply(viewWith("10.210.2.10"));
    await settle();
    let loadAtDeletion: string | undefined;
    onDeletion = () => {
      loadAtDeletion = host.loads.at(-1);
      isProgramBroken = true;
    };
    await clock.advance(250);
    await applied;
    const element = "element ip davit abandoned { 10.210.1.10 . 80 . 192.0.2.9 . 5000 }\n";
    expect([loadAtDeletion, host.loads.at(-1)]).toEqual([`add ${element}`, `delete ${element}`]);
  });

  test("when conntrack fails, the firewall still applies the new rules and logs a warning", async () => {
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    await settle();
    isProgramBroken = true;
    await part.apply(viewWith("10.210.2.10"));
    await settle();
    expect(host.loads.at(-1)).toContain("delete element ip davit network.front { 10.210.1.10 }");
    expect(warnings).toHaveLength(2);
    expect(warnings.every((warning) => warning.includes("cannot close connections"))).toBe(true);
  });

  test("when a task's IP address is released, the firewall deletes its open connections, because another task may get that address", async () => {
    flows = ["ESTABLISHED", "TIME_WAIT", "CLOSE"]
      .map((state) => toFirst.replace("udp 17 29", `tcp 6 29 ${state}`))
      .join("");
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    await part.apply(viewWith("10.210.2.10"));
    await settle();
    expect(asked.filter((call) => call.startsWith("-D"))).toEqual([
      "-D -p tcp --state ESTABLISHED --reply-src 10.210.1.10",
    ]);
  });

  test("the firewall does not run conntrack when no endpoint was removed", async () => {
    await part.apply(viewWith("10.210.1.10"));
    await settle();
    asked = [];
    await part.apply(viewWith("10.210.1.10", "10.210.2.10"));
    await settle();
    expect(asked).toEqual([]);
  });
});
