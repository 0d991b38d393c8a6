// Runs the tutorial on hosts as providers rent them. The reader knows only their public addresses, at which the hosts do
// not reach each other.

import { expect, test } from "vitest";
import { testLab } from "../harness/lab.ts";
import { allowOnlySudoUser } from "../harness/laptop.ts";
import { followTutorial, HOSTS } from "./follow-tutorial.ts";

const lab = testLab();

test("the tutorial works on hosts with ufw's limit on which cloud-init is still running", async () => {
  const output = await followTutorial(lab, {
    start: () => lab.upRented(HOSTS.length, "ufw"),
    // ssh itself does not wait for the limit. A person takes long enough for ufw to forget the earlier commands.
    beforeBlock: async (commands) =>
      commands.startsWith("ssh ") && (await lab.on("n1", `echo -${lab.gateway} >/proc/net/xt_recent/DEFAULT`)),
  });
  expect(output).toContain("waiting for cloud-init");
  expect(output).toMatch(new RegExp(`admin@198\\S+ +${lab.ip("n2")} +n2 +standby`));
});

test("the tutorial works on hosts with firewalld", async () => {
  const start = async () => {
    const addresses = await lab.upRented(HOSTS.length, "firewalld");
    for (const host of HOSTS) await allowOnlySudoUser(lab, host);
    return addresses;
  };
  expect(await followTutorial(lab, { start })).toContain("opened in firewalld");
});
