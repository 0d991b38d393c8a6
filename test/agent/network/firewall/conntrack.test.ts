// Tests how the agent reads the kernel's connection tracking table, and which entries it deletes.

import { describe, expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { Conntrack, parseConnections, staleEndpoints } from "#workers/agent/network/firewall/conntrack.ts";
import type { CommandResult, RunHostCommand } from "#workers/agent/os/run-command.ts";
import { endpoint, service, viewOf } from "./views.ts";

const LISTING = [
  "tcp      6 431999 ESTABLISHED src=192.0.2.9 dst=192.0.2.1 sport=40000 dport=8000 src=10.210.1.10 dst=192.0.2.9 sport=8080 dport=40000 [ASSURED] mark=65536 use=1",
  "tcp      6 110 TIME_WAIT src=192.0.2.9 dst=192.0.2.1 sport=40001 dport=8000 src=10.210.1.10 dst=192.0.2.9 sport=8080 dport=40001 [ASSURED] mark=65536 use=1",
  "tcp      6 431999 ESTABLISHED src=10.210.1.10 dst=10.210.224.1 sport=40002 dport=8080 src=10.210.1.10 dst=10.210.1.1 sport=8080 dport=40002 [ASSURED] mark=0 use=1",
  "udp      17 29 src=192.0.2.9 dst=192.0.2.1 sport=5000 dport=9000 [UNREPLIED] src=10.210.1.10 dst=192.0.2.9 sport=9000 dport=5000 mark=65536 use=1",
  "udp      17 29 src=192.0.2.8 dst=192.0.2.1 sport=5000 dport=9000 src=10.210.1.11 dst=192.0.2.8 sport=9000 dport=5000 [ASSURED] mark=65536 use=2",
  "udp      17 29 src=10.210.1.11 dst=10.210.1.12 sport=5000 dport=9000 src=10.210.1.12 dst=10.210.1.11 sport=9000 dport=5000 mark=0 use=1",
  "udp      17 29 src=192.0.2.8 dst=192.0.2.1 sport=53 dport=53 src=172.17.0.2 dst=192.0.2.8 sport=53 dport=53 mark=0 use=1",
  "conntrack v1.4.7 (conntrack-tools): 7 flow entries have been shown.",
].join("\n");

/**
 * Fakes the conntrack program. `-L` prints the listing, and `-D` fails as the real program does when no entry matches.
 */
function fakeConntrack(
  end: Partial<CommandResult> = {},
  made: readonly string[] = [],
): { readonly run: RunHostCommand; readonly calls: string[] } {
  const calls: string[] = [];
  const run: RunHostCommand = (argv) => {
    calls.push(argv.join(" "));
    const nothing = "conntrack v1.4.7 (conntrack-tools): 0 flow entries have been deleted.";
    const state = argv[argv.indexOf("--state") + 1] ?? "";
    const listed = argv.includes("--state")
      ? LISTING.split("\n").filter((line) => line.includes(` ${state} `))
      : [LISTING];
    const usual =
      argv[1] === "-L"
        ? { exitCode: 0, stdout: [...listed, ...made].join("\n"), stderr: "" }
        : { exitCode: 1, stdout: "", stderr: nothing };
    return Promise.resolve({ ...usual, ...end });
  };
  return { run, calls };
}

describe("connection tracking", () => {
  test("a conntrack listing is parsed into protocol, state, source, destination and replying address", () => {
    expect(parseConnections(LISTING)).toHaveLength(7);
    expect(parseConnections(LISTING)[0]).toMatchObject({
      protocol: "tcp",
      state: "ESTABLISHED",
      from: "192.0.2.9",
      to: "192.0.2.1",
      replySource: "10.210.1.10",
    });
  });

  test("a container's connection counts as open only if it is established and the container did not open it", async () => {
    expect(await new Conntrack(fakeConntrack().run).countOpenConnectionsTo("10.210.1.10")).toBe(1);
  });

  test("a recent TCP handshake counts as an open connection, because the client retransmits a dropped SYN to the same endpoint", async () => {
    const attempt = (state: string, leftS: number): string =>
      `tcp      6 ${leftS} ${state} src=192.0.2.9 dst=192.0.2.1 sport=40003 dport=8000 [UNREPLIED] src=10.210.1.10 dst=192.0.2.9 sport=8080 dport=40003 mark=65536 use=1`;
    const openWith = (line: string): Promise<number> =>
      new Conntrack(fakeConntrack({}, [line]).run).countOpenConnectionsTo("10.210.1.10");
    expect(await openWith(attempt("SYN_SENT", 112))).toBe(2);
    expect(await openWith(attempt("SYN_RECV", 52))).toBe(2);
    expect(await openWith(attempt("SYN_SENT", 110))).toBe(1);
    expect(await openWith(attempt("SYN_RECV", 50))).toBe(1);
  });

  test("a connection that becomes established while connections are being counted is not missed", async () => {
    const states = ["SYN_RECV"];
    const run: RunHostCommand = (argv) => {
      const state = states.shift() ?? "ESTABLISHED";
      const line = LISTING.split("\n")[0]?.replace("ESTABLISHED", state) ?? "";
      const isListed = !argv.includes("--state") || argv.includes(state);
      return Promise.resolve({ exitCode: 0, stdout: isListed ? line : "", stderr: "" });
    };
    expect(await new Conntrack(run).countOpenConnectionsTo("10.210.1.10")).toBe(1);
  });

  /** Lists closed connections to 10.210.1.10. `to` is the address that the client called. */
  const closed = (count: number, { client = "192.0.2.9", to = "192.0.2.1", state = "TIME_WAIT" } = {}): string[] =>
    Array.from(
      { length: count },
      (_, at) =>
        `tcp      6 4 ${state} src=${client} dst=${to} sport=${40_000 + at} dport=8000 src=10.210.1.10 dst=${client} sport=8080 dport=${40_000 + at} [ASSURED] mark=65536 use=1`,
    );

  /** Counts the open connections of 10.210.1.10 once for each listing, in order. */
  async function countsOf(...listings: readonly (readonly string[])[]): Promise<readonly number[]> {
    let stdout = "";
    const table = new Conntrack(() => Promise.resolve({ exitCode: 0, stdout, stderr: "" }));
    const counts: number[] = [];
    for (const listing of listings) {
      stdout = listing.join("\n");
      counts.push(await table.countOpenConnectionsTo("10.210.1.10"));
    }
    return counts;
  }

  test("a busy client's closed connections count as open until the last one expires, because Docker would otherwise delete their conntrack entries", async () => {
    expect(await countsOf(closed(51), closed(1, { state: "CLOSE" }), [], closed(1))).toEqual([51, 1, 0, 0]);
  });

  test("closed connections do not count as open if each client had only a few, or if the connections went directly to the container's address", async () => {
    const fewEach = [...closed(50), ...closed(50, { client: "192.0.2.8" })];
    expect(await countsOf(fewEach, closed(500, { to: "10.210.1.10" }))).toEqual([0, 0]);
  });

  test("an endpoint counts as stale when it still has UDP connections but no service routes to it any more", () => {
    const connections = parseConnections(LISTING);
    const here = (standing: "in" | "out") =>
      viewOf([service(1, "log", [endpoint("10.210.1.10", { standing }), endpoint("10.210.1.12")])]);
    const byUdp = connections.filter(({ protocol }) => protocol === "udp");
    expect(staleEndpoints(byUdp, here("in"))).toEqual(["10.210.1.11"]);
    expect(staleEndpoints(byUdp, here("out"))).toEqual(["10.210.1.10", "10.210.1.11"]);
  });

  test("conntrack cleanup deletes UDP connections to stale endpoints and does not fail if an entry has already expired", async () => {
    const { run, calls } = fakeConntrack();
    expect(await new Conntrack(run).deleteStaleConnections(viewOf([]), new Set())).toEqual([
      "10.210.1.10",
      "10.210.1.11",
    ]);
    expect(calls).toEqual([
      "conntrack -L -p udp",
      "conntrack -D -p udp --reply-src 10.210.1.10",
      "conntrack -D -p udp --reply-src 10.210.1.11",
    ]);
  });

  test("conntrack cleanup deletes unanswered TCP connections to a draining endpoint, but keeps those to a ready endpoint or to the scale-to-zero activator", async () => {
    const attempt = (address: string): string =>
      `tcp      6 119 SYN_SENT src=192.0.2.9 dst=192.0.2.1 sport=40003 dport=8000 [UNREPLIED] src=${address} dst=192.0.2.9 sport=8080 dport=40003 mark=65536 use=1`;
    const { run, calls } = fakeConntrack({}, ["10.210.1.10", "10.210.1.11", "10.210.1.1"].map(attempt));
    const view = viewOf([service(1, "log", [endpoint("10.210.1.10", { standing: "out" }), endpoint("10.210.1.11")])]);
    const held = new Map([[asId<"service">("s2"), { address: "10.210.1.1", ports: new Map([[8080, 17_400]]) }]]);
    const table = new Conntrack(run);
    const stray = await table.staleAttempts({ ...view, wakeListeners: held });
    expect(stray.map(({ replySource }) => replySource)).toEqual(["10.210.1.10"]);
    await table.deleteAttempts(stray);
    expect(calls).toEqual([
      "conntrack -L -p tcp --state SYN_SENT",
      "conntrack -D -p tcp --state SYN_SENT --orig-src 192.0.2.9 --orig-dst 192.0.2.1 --sport 40003 --dport 8000",
    ]);
  });

  test("1000 unanswered TCP attempts to one endpoint are deleted with a single conntrack command", async () => {
    const attempt = (port: number): string =>
      `tcp      6 119 SYN_SENT src=192.0.2.9 dst=192.0.2.1 sport=${port} dport=8000 [UNREPLIED] src=10.210.1.10 dst=192.0.2.9 sport=8080 dport=${port} mark=65536 use=1`;
    const { run, calls } = fakeConntrack();
    await new Conntrack(run).deleteAttempts(
      parseConnections(Array.from({ length: 1_000 }, (_, at) => attempt(30_000 + at)).join("\n")),
    );
    expect(calls).toEqual(["conntrack -D -p tcp --state SYN_SENT --reply-src 10.210.1.10"]);
  });

  test("conntrack cleanup for 1000 removed addresses lists the table once and deletes entries only for addresses that have connections", async () => {
    const { run, calls } = fakeConntrack();
    const gone = new Set(Array.from({ length: 1_000 }, (_, at) => `10.210.${100 + (at >> 8)}.${at & 255}`));
    const view = viewOf([service(1, "log", [endpoint("10.210.1.11")])]);
    expect(await new Conntrack(run).deleteStaleConnections(view, gone.add("10.210.1.10"))).toEqual(["10.210.1.10"]);
    expect(calls).toEqual([
      "conntrack -L",
      "conntrack -D -p tcp --state ESTABLISHED --reply-src 10.210.1.10",
      "conntrack -D -p udp --reply-src 10.210.1.10",
      "conntrack -D -p tcp --state ESTABLISHED --orig-src 10.210.1.10",
    ]);
  });

  test("releasing a task's IP address deletes its incoming and outgoing conntrack entries, except closed ones, whose ports may have been reused", async () => {
    const { run, calls } = fakeConntrack();
    await new Conntrack(run).deleteConnections("10.210.1.10");
    expect(calls).toEqual([
      "conntrack -L --reply-src 10.210.1.10",
      "conntrack -L --orig-src 10.210.1.10",
      "conntrack -D -p tcp --state ESTABLISHED --reply-src 10.210.1.10",
      "conntrack -D -p udp --reply-src 10.210.1.10",
      "conntrack -D -p tcp --state ESTABLISHED --orig-src 10.210.1.10",
    ]);
  });

  test("releasing a task's IP address deletes no conntrack entry when all of its connections are already closed", async () => {
    const stdout = [...closed(1), ...closed(1, { state: "CLOSE" })].join("\n");
    const { run, calls } = fakeConntrack({ exitCode: 0, stdout });
    await new Conntrack(run).deleteConnections("10.210.1.10");
    expect(calls.filter((call) => call.includes("-D"))).toEqual([]);
  });

  test("when conntrack is not installed, releasing a task's IP address fails with an error that names the failed step", async () => {
    const { run } = fakeConntrack({ exitCode: 127, stderr: "spawn conntrack ENOENT" });
    await expect(new Conntrack(run).deleteConnections("10.210.1.10")).rejects.toThrow(
      "list the connections of 10.210.1.10",
    );
  });
});
