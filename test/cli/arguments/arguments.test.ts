// Tests the parsing of CLI arguments (global flags, hosts, durations, labels, variables) and the mapping of errors to
// exit codes.

import { describe, expect, test } from "vitest";
import { prepareArguments } from "#cli/arguments/arguments.ts";
import { parseDuration } from "#cli/base/durations.ts";
import { exitCodeOf, exitCodeFromStricli } from "#cli/base/exit-codes.ts";
import { parseLabelChanges, parseLabels, parseVariables } from "#cli/base/labels.ts";
import { parseHosts } from "#cli/connection/connect.ts";
import { parseDurationMs } from "#core/base/duration.ts";

describe("argument preprocessing", () => {
  test("running davit without arguments or with the help command is the same as davit --help", () => {
    expect(prepareArguments([]).args).toEqual(["--help"]);
    expect(prepareArguments(["help"]).args).toEqual(["--help"]);
    expect(prepareArguments(["help", "node", "add"]).args).toEqual(["node", "add", "--help"]);
  });

  test("--host is accepted before or after the command and requires a value", () => {
    const host = "ssh://admin@10.0.0.1";
    const args = ["node", "ls"];
    expect(prepareArguments(["--host", host, ...args])).toEqual({ host, wantsJson: false, args });
    expect(prepareArguments([...args, `--host=${host}`])).toEqual({ host, wantsJson: false, args });
    expect(() => prepareArguments(["node", "ls", "--host"])).toThrow("--host needs a value");
    expect(() => prepareArguments(["--host", "--json", "node", "ls"])).toThrow("--host needs a value");
  });

  test("flags after the service name in `service exec` are passed to the command in the container", () => {
    expect(prepareArguments(["service", "exec", "-it", "-u", "root", "web", "ls", "-la", "--host", "x"])).toEqual({
      host: undefined,
      wantsJson: false,
      args: ["service", "exec", "-it", "-u", "root", "web", "--", "ls", "-la", "--host", "x"],
    });
    expect(prepareArguments(["--host", "/s", "service", "exec", "web", "env", "--json"])).toEqual({
      host: "/s",
      wantsJson: false,
      args: ["service", "exec", "web", "--", "env", "--json"],
    });
    const escaped = ["service", "exec", "web", "--", "ls", "-la"];
    expect(prepareArguments(escaped).args).toEqual(escaped);
    expect(prepareArguments(["service", "exec", "web"]).args).toEqual(["service", "exec", "web"]);
  });

  test("--json makes davit print errors as JSON only when it is one of davit's own arguments", () => {
    expect(prepareArguments(["node", "ls", "--json"]).wantsJson).toBe(true);
    expect(prepareArguments(["node", "ls"]).wantsJson).toBe(false);
  });
});

describe("coordinator addresses", () => {
  test("the value of --host is parsed as a socket path, a URL or an SSH target", () => {
    expect(parseHosts("/run/davit.sock", {})[0]).toEqual({ kind: "socket", path: "/run/davit.sock" });
    expect(parseHosts("unix:///run/davit.sock", {})[0]).toEqual({ kind: "socket", path: "/run/davit.sock" });
    expect(parseHosts("https://davit.example.org/", {})[0]).toEqual({ kind: "url", url: "https://davit.example.org" });
    expect(parseHosts("ssh://me@10.0.0.1:2222", {})[0]).toEqual({ kind: "ssh", target: "me@10.0.0.1:2222", path: "" });
    expect(parseHosts("ssh://me@h/run/d.sock", {})[0]).toEqual({ kind: "ssh", target: "me@h", path: "/run/d.sock" });
  });

  test("in the coordinator's address, a comma separates the primary from the standby, but may also be part of a socket path", () => {
    const kinds = (text: string): string[] => parseHosts(text, {}).map(({ kind }) => kind);
    expect(kinds("ssh://me@a, http://b:7373")).toEqual(["ssh", "url"]);
    expect(kinds("/run/davit.sock,ssh://b")).toEqual(["socket", "ssh"]);
    expect(kinds("/run/a,b/davit.sock")).toEqual(["socket"]);
    expect(() => kinds("ssh://a,b")).toThrow("'b' is not a valid host");
    expect(() => kinds("ssh://a,")).toThrow("an address is missing");
  });

  test("when --host is missing or empty, the CLI uses the local socket", () => {
    expect(parseHosts(undefined, { HOME: "/home/me" })[0]).toMatchObject({ kind: "socket" });
    expect(parseHosts("", { DAVIT_DATA_DIR: "/tmp" })[0]).toMatchObject({ kind: "socket" });
  });

  test("an invalid --host value is rejected with an example of the correct form", () => {
    expect(() => parseHosts("coordinator", {})).toThrow("'coordinator' is not a valid host");
    expect(() => parseHosts("ssh://", {})).toThrow("write ssh://");
  });
});

describe("value parsers and exit codes", () => {
  test("a duration must be positive, have a known unit and stay within the maximum", () => {
    expect(parseDuration("90s")).toBe(90_000);
    expect(parseDuration("1.5m")).toBe(90_000);
    expect(parseDurationMs("7d")).toBe(604_800_000);
    for (const wrong of ["", "5", "0s", "-1s", "5 m", "1w", "99999d"])
      expect(() => parseDuration(wrong)).toThrow("is not a duration");
  });

  test("the argument `key=value` sets a label, and `key-` removes it", () => {
    expect(parseLabelChanges(["disk=ssd", "zone-", "note=a=b"])).toEqual({ disk: "ssd", zone: null, note: "a=b" });
    expect(() => parseLabels(["zone-"])).toThrow("a new node has none");
    expect(() => parseLabels(["zone"])).toThrow("is not a label");
  });

  test("the value of an environment variable keeps newlines and equals signs, and malformed variables are rejected", () => {
    expect(parseVariables(["A=1\n2=3", "B="], ["C"])).toEqual({ A: "1\n2=3", B: "", C: null });
    expect(() => parseVariables(["A"], [])).toThrow("is not a variable");
    expect(() => parseVariables([], ["A=1"])).toThrow("is not the name of a variable");
  });

  test("invalid input, missing resources, conflicts, unavailability and unschedulable tasks each have their own exit code", () => {
    expect(exitCodeOf("invalid_input")).toBe(2);
    expect(exitCodeOf("not_found")).toBe(3);
    expect(exitCodeOf("out_of_sequence")).toBe(4);
    expect(exitCodeOf("unavailable")).toBe(5);
    expect(exitCodeOf("unplaceable")).toBe(6);
    expect(exitCodeOf("ssh_failed")).toBe(1);
    expect([-5, -4, -2, 0, 130, null].map(exitCodeFromStricli)).toEqual([2, 2, 1, 0, 130, 0]);
  });
});
