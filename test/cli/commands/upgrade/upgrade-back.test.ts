// Tests the real script that rolls the coordinator back to its previous version. Wherever the script is killed, the
// coordinator can still start and the next attempt finishes the rollback.

import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import {
  type CoordinatorInstallation,
  downgradeCoordinator,
  inspectCoordinator,
} from "#cli/operations/install/coordinator-host.ts";
import { KilledHost } from "#test/fakes/killed-host.ts";

/** A fake davit that records the schema that it is asked to migrate to. It fails if the file `full` exists. */
const NEW = `#!/bin/sh
[ ! -e "$FOLDER/full" ] || { echo "the disk is full" >&2; exit 1; }
echo "$*" > "$FOLDER/data/schema"
`;
const OLD = "#!/bin/sh\n# old\n";
/** A fake systemctl whose only unit runs the installed binary. */
const SYSTEMCTL = `#!/bin/sh
case $1 in
  stop) rm -f "$FOLDER/running" ;;
  start) cp "$FOLDER/davit" "$FOLDER/running" ;;
esac
`;

function upgradedHost() {
  const host = new KilledHost(["stat", "dirname", "mv"], { systemctl: SYSTEMCTL });
  const place = (name: string): string => join(host.folder, name);
  const read = (name: string): string | undefined =>
    existsSync(place(name)) ? readFileSync(place(name), "utf8") : undefined;
  for (const [name, text] of Object.entries({ davit: NEW, running: NEW, "davit.previous": OLD }))
    writeFileSync(place(name), text, { mode: 0o755 });
  mkdirSync(place("data"));
  const facts = {
    binaryPath: place("davit"),
    systemdUnit: "davit.service",
    dataDir: place("data"),
  } as CoordinatorInstallation;
  return { host, read, place, back: () => downgradeCoordinator(host.shell, facts, 7) };
}

test("when a coordinator downgrade is killed at any step, the binary stays intact and the next attempt finishes", async () => {
  const whole = upgradedHost();
  await whole.back();
  expect(whole.read("data/schema")).toContain("--to-schema 7");
  const count = whole.host.started;
  expect(count).toBeGreaterThan(4);
  for (let at = 1; at <= count; at++) {
    const { host, read, back } = upgradedHost();
    host.killAt = at;
    await expect(back(), `killed at ${at}`).rejects.toMatchObject({ code: "internal" });
    expect([OLD, NEW]).toContain(read("davit"));
    host.killAt = Infinity;
    // Like davit upgrade, first start a stopped coordinator. Without a previous binary, nothing is left to do.
    if (read("running") === undefined) await host.shell.exec(["systemctl", "start", "davit.service"]);
    if (read("davit.previous") !== undefined) await back();
    expect([read("davit"), read("running"), read("davit.previous")]).toEqual([OLD, OLD, undefined]);
  }
});

test("when the database cannot be migrated back, a coordinator downgrade leaves the current version running", async () => {
  const { place, read, back } = upgradedHost();
  writeFileSync(place("full"), "");
  await expect(back()).rejects.toThrow("the disk is full");
  expect([read("davit"), read("running"), read("davit.previous")]).toEqual([NEW, NEW, OLD]);
});

test.each([
  ["prints its version", "#!/bin/sh\necho davit 0.1.0\n", false],
  ["crashes", "#!/bin/sh\nkill -SEGV $$\n", true],
  ["is another program", "#!/bin/sh\necho 'true (GNU coreutils) 9.1'\n", true],
  ["is empty", "", true],
  ["is cut short", "\u007fELF", true],
])(
  "inspecting an installation reports the previous davit binary as broken unless it prints its version (case: the binary %s)",
  async (_, previous, isBroken) => {
    const host = new KilledHost([], { systemctl: '#!/bin/sh\necho "ExecStart={ path=$FOLDER/davit ; }"\n' });
    writeFileSync(join(host.folder, "davit"), OLD + "# new", { mode: 0o755 });
    writeFileSync(join(host.folder, "davit.previous"), previous, { mode: 0o755 });
    const facts = await inspectCoordinator({ shell: host.shell, socketPath: join(host.folder, "davit.sock") });
    expect(facts).toMatchObject({ hasPreviousBinary: true, isPreviousBinaryBroken: isBroken });
  },
);
