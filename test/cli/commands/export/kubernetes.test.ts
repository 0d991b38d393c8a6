// Tests the command davit export --kubernetes: its output, the files it writes, and the input it rejects.

import { chmodSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { Harness } from "../../harness.ts";

const COMPOSE = `name: shop
services:
  web:
    image: nginx:1.27
    ports: ["8080:80"]
    healthcheck: { disable: true }
`;

function folderWith(compose = COMPOSE): string {
  const folder = mkdtempSync(join(tmpdir(), "davit-export-"));
  writeFileSync(join(folder, "compose.yaml"), compose);
  return folder;
}

async function run(cwd: string, ...words: string[]) {
  const cli = new Harness({ cwd });
  const code = await cli.run("export", ...words);
  return { code, stdout: cli.stdout, stderr: cli.stderr };
}

describe("export output", () => {
  test("when every setting can be converted, the Kubernetes export prints only manifests, and nothing on standard error", async () => {
    const { code, stdout, stderr } = await run(folderWith(), "--kubernetes");
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expect(stdout).toMatch(
      /^# Made by davit export --kubernetes\.\n# Everything was converted\.\n---\napiVersion: v1\nkind: Service\n/,
    );
    expect(stdout).toContain("kind: Deployment");
  });

  test("the Kubernetes export prints its notes on standard error, or includes them in the output with --json", async () => {
    const folder = folderWith(`${COMPOSE}    stop_signal: SIGINT\n`);
    const printed = await run(folder, "--kubernetes");
    expect(printed.stderr).toBe(
      "not converted: web: stop_signal: SIGINT: Kubernetes sends the signal of the image, or SIGTERM; set STOPSIGNAL in the image\n",
    );
    const { stdout, stderr } = await run(folder, "--kubernetes", "--json");
    expect(stderr).toBe("");
    expect(JSON.parse(stdout)).toMatchObject({ manifests: [{}, {}, {}], notes: [{ at: "web: stop_signal" }] });
  });

  test("export can read the Compose file from standard input", async () => {
    const cli = new Harness({ stdin: COMPOSE });
    expect(await cli.run("export", "--kubernetes", "-f", "-", "--image-pull-secret", "registry")).toBe(0);
    expect(cli.stdout).toContain("imagePullSecrets:\n        - name: registry\n");
  });

  test("the Kubernetes export adds a note for depends_on in both its short and long syntax", async () => {
    const db = "  db: { image: redis, healthcheck: { disable: true } }\n";
    for (const form of ["[db]", "{ db: { condition: service_healthy } }"]) {
      const { stdout } = await run(folderWith(`${COMPOSE}    depends_on: ${form}\n${db}`), "--kubernetes");
      expect(stdout).toMatch(/# - web: depends_on: db( \(healthy\))?: all pods start at the same time/);
    }
  });

  test("`export` turns the ports under expose into ports of the Kubernetes Service", async () => {
    const { stdout } = await run(folderWith(`${COMPOSE}    expose: [3000, "4000-4001/udp"]\n`), "--kubernetes");
    for (const name of ["tcp-80", "tcp-3000", "udp-4000", "udp-4001"]) expect(stdout).toContain(`- name: ${name}\n`);
  });
});

describe("rejected exports", () => {
  test("`export` without a target format is rejected", async () => {
    const { code, stdout, stderr } = await run(folderWith());
    expect({ code, stdout }).toEqual({ code: 2, stdout: "" });
    expect(stderr).toBe(
      "davit: the export needs one format, --compose or --kubernetes\n  hint: run davit export --compose --name STACK -o DIR, or davit export --kubernetes\n",
    );
  });

  test("export --strict fails when a setting cannot be converted", async () => {
    const folder = folderWith(`${COMPOSE}    stop_signal: SIGINT\n`);
    const { code, stdout, stderr } = await run(folder, "--kubernetes", "--strict");
    expect({ code, stdout }).toEqual({ code: 2, stdout: "" });
    expect(stderr).toContain(
      "davit: cannot export shop completely: 1 setting cannot be converted\n  - web: stop_signal: SIGINT:",
    );
    expect((await run(folderWith(), "--kubernetes", "--strict")).code).toBe(0);
  });

  test.each([
    ["a route without a service", ["--ingress-host", "shop.example.org"], "is not valid for --ingress-host"],
    ["a route to port 0", ["--ingress-host", "shop.example.org=web:0"], "is not valid for --ingress-host"],
    ["a route to a service that is not there", ["--ingress-host", "shop.example.org=wep"], "there is no service 'wep'"],
    ["a size that is none", ["--volume-size", "large"], "is not valid for --volume-size"],
    ["a namespace with a dot", ["--namespace", "my.shop"], "is not a valid namespace in Kubernetes"],
    ["a namespace that is none", ["--namespace", "My Shop"], "is not a valid name in Kubernetes"],
    ["a way of publishing that there is not", ["--publish", "host"], "host"],
    ["a variable that no service has", ["--secret-env", "TOKEN"], "no service has such a variable"],
    ["a Compose file with a problem", ["-f", "missing.yaml"], "read missing.yaml"],
  ])("the Kubernetes export rejects %s and gives the reason", async (_, words, reason) => {
    const { code, stdout, stderr } = await run(folderWith(), "--kubernetes", ...words);
    expect({ code, stdout }).toEqual({ code: 2, stdout: "" });
    expect(stderr).toContain(reason);
  });
});

describe("exported files", () => {
  test("`davit export --output` writes one file per manifest and one for the export's notes, and can overwrite files from an earlier export", async () => {
    const folder = folderWith();
    const { code, stdout } = await run(folder, "--kubernetes", "--output", "out/k8s");
    expect({ code, stdout }).toEqual({ code: 0, stdout: "wrote 3 manifests. Next: `kubectl apply -f out/k8s`\n" });
    const files = readdirSync(join(folder, "out/k8s"));
    expect(files.sort()).toEqual([
      "deployment-web.yaml",
      "notes.txt",
      "service-web-published.yaml",
      "service-web.yaml",
    ]);
    expect(readFileSync(join(folder, "out/k8s/service-web.yaml"), "utf8")).toMatch(
      /^# Made by davit .*\napiVersion: v1\n/,
    );
    expect((await run(folder, "--kubernetes", "-o", "out/k8s")).code).toBe(0);
  });

  test("only the owner can read exported files, also those that replace readable ones", async () => {
    const folder = folderWith();
    await run(folder, "--kubernetes", "-o", "out");
    const paths = readdirSync(join(folder, "out")).map((name) => join(folder, "out", name));
    const modes = () => new Set(paths.map((path) => statSync(path).mode & 0o777));
    expect(modes()).toEqual(new Set([0o600]));
    for (const path of paths) chmodSync(path, 0o644);
    await run(folder, "--kubernetes", "-o", "out");
    expect(modes()).toEqual(new Set([0o600]));
  });

  test("`export` warns about an obsolete file from an earlier export and does not delete it", async () => {
    const folder = folderWith();
    await run(folder, "--kubernetes", "-o", "out");
    writeFileSync(join(folder, "out", "mine.yaml"), "kind: Secret\n");
    const { code, stderr } = await run(folder, "--kubernetes", "-o", "out", "--publish", "cluster-ip");
    expect(code).toBe(0);
    expect(stderr).toBe(
      "warning: out/service-web-published.yaml comes from an earlier export and is no longer needed: delete it\n",
    );
    expect(readdirSync(join(folder, "out"))).toContain("service-web-published.yaml");
  });

  test("`davit export` writes nothing if it would overwrite a file that did not come from an earlier export", async () => {
    const folder = folderWith();
    mkdirSync(join(folder, "out"));
    writeFileSync(join(folder, "out", "service-web.yaml"), "kind: Service\n");
    const { code, stderr } = await run(folder, "--kubernetes", "-o", "out");
    expect(code).toBe(4);
    expect(stderr).toContain("service-web.yaml exists and does not come from an export");
    expect(readdirSync(join(folder, "out"))).toEqual(["service-web.yaml"]);
  });

  test("`export` reports an output directory that it cannot create", async () => {
    const { code, stderr } = await run(folderWith(), "--kubernetes", "-o", "compose.yaml");
    expect(code).toBe(1);
    expect(stderr).toContain("davit: cannot write compose.yaml: ");
  });
});
