// Tests the options of the coordinator's systemd service: they are written to its environment file unchanged, and a
// reinstallation keeps them.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseServiceOptions, renderOptions, renderUnit } from "#cli/operations/install/unit.ts";
import { mergeFlags } from "#cli/operations/install/up-flags.ts";

const UNIT = renderUnit("/usr/local/bin/davit");

test("a coordinator option written to /etc/default/davit is read back unchanged, or rejected if it has special characters", async () => {
  const value = fc.string({ unit: "grapheme" }).filter((text) => !text.startsWith("--"));
  await fc.assert(
    fc.property(fc.dictionary(fc.constantFrom("--data-dir", "--acme-ca", "--acme-email"), value), (flags) => {
      const isPlain = Object.values(flags).every((text) => !/[\s\p{Cc}"'`\\$]/u.test(text));
      if (isPlain) expect(parseServiceOptions(UNIT, renderOptions(flags))).toEqual({ ...flags });
      else expect(() => renderOptions(flags)).toThrow("cannot be written to /etc/default/davit");
    }),
  );
});

test("coordinator options written by hand into /etc/default/davit are parsed", () => {
  const file = "# mine\nDAVIT_OPTIONS='--accept-lost-changes --listen=off  --mesh-port 51821'\n";
  expect(parseServiceOptions(UNIT, file)).toEqual({
    "--accept-lost-changes": "",
    "--listen": "off",
    "--mesh-port": "51821",
  });
});

test("a reinstallation keeps the previous coordinator options and changes only those that are given", () => {
  const first = "[Service]\nExecStart=/usr/local/bin/davit up --data-dir /srv/davit --listen off\nRestart=always\n";
  const before = parseServiceOptions(first, "");
  expect(mergeFlags(before, {}, "/root")).toEqual({ "--data-dir": "/srv/davit", "--listen": "off" });
  expect(mergeFlags(before, { listen: "127.0.0.1:1", acmeCa: "ca.pem" }, "/root")).toEqual({
    "--data-dir": "/srv/davit",
    "--listen": "127.0.0.1:1",
    "--acme-ca": "/root/ca.pem",
  });
});

test("systemd restarts the coordinator without limit, and the OOM killer picks containers before the coordinator", () => {
  const [unitSection, serviceSection] = renderUnit("/usr/local/bin/davit").split("[Service]");
  expect(unitSection).toContain("StartLimitIntervalSec=0");
  expect(serviceSection).toMatch(/^Restart=always$[^]*^OOMScoreAdjust=-\d+$/m);
});
