// Tests when the notification controller sends messages and pings, and what it does when a channel or the store fails.
// The test supplies the problems. test/sim/notifications.test.ts uses those of a simulated cluster.

import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { NotificationChannelKind } from "#contract/base/constants.ts";
import type { ControllerStatus } from "#contract/monitoring/controllers.ts";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import { NotificationController } from "#coordinator/notifications/notification-controller.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import { listOf } from "#core/model/lists.ts";
import type { Message } from "#core/notifications/message.ts";
import type { SendFailure } from "#core/notifications/outbox.ts";
import { channelProblems } from "#core/problems/channels.ts";
import { controllerProblems } from "#core/problems/coordinator.ts";
import { createSystemRandom } from "#system/random.ts";
import { controllerContext } from "#test/fakes/controller-context.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { WorldModel } from "#test/fakes/world-model.ts";
import { setList } from "#test/set-list.ts";
import { diskLow, inMaintenance, jobFailed, meshDown, nodeDown, serviceDown } from "./problem-examples.ts";

const MINUTE = 60;
const HOUR = 60 * MINUTE;
const BY_N2 = { causedByNode: { id: "n2", name: "n2" } };
const WORKING: ControllerStatus = { name: "scheduler", state: "idle", lastRun: { at: "then", ok: true }, failures: 0 };

type Attempt = { readonly channel: string; readonly message: Message | undefined; readonly atS: number };

/** A controller with channels that are named after their kinds. Times are in seconds. */
class Notifier {
  readonly clock = new FakeClock(0);
  readonly model = new WorldModel();
  readonly attempts: Attempt[] = [];
  readonly delivered: Attempt[] = [];
  failureOf: (attempt: Attempt) => SendFailure | undefined = () => undefined;
  scheduler = WORKING;
  store: "working" | "full" | "hanging" = "working";
  canCommit = true;
  controller: NotificationController;
  readonly #settings = new Map<string, string>();
  #problems: readonly ClusterProblem[] = [];

  constructor(...kinds: NotificationChannelKind[]) {
    this.setChannels(...kinds);
    this.controller = this.start();
  }

  setChannels(...kinds: NotificationChannelKind[]): void {
    const notificationChannels = kinds.map((kind) => ({
      id: kind,
      name: kind,
      kind,
      encryptedAddress: "",
      createdAtMs: 0,
    }));
    setList(this.model.state, "notificationChannel", notificationChannels);
  }

  start(): NotificationController {
    const putSetting = async (_epoch: number, name: string, value: string): Promise<void> => {
      if (this.store === "full") throw new Error("the disk is full");
      if (this.store === "hanging") await new Promise(() => undefined);
      this.#settings.set(name, value);
    };
    this.controller = new NotificationController(controllerContext(this.clock, this.model), {
      store: { putSetting },
      settings: this.#settings,
      epoch: 1,
      random: createSystemRandom(),
      problems: () => [
        ...this.#problems,
        ...this.controller.channels().flatMap(channelProblems),
        ...controllerProblems(this.controller.status()),
      ],
      controllers: () => [this.scheduler],
      hostName: "manager",
      canCommit: () => this.canCommit,
      send: async ({ name }, message) => {
        const attempt = { channel: name, message, atS: Math.round(this.clock.bootMs() / 1_000) };
        const failure = this.failureOf(attempt);
        this.attempts.push(attempt);
        if (failure === undefined) this.delivered.push(attempt);
        return failure;
      },
    });
    this.controller.start();
    return this.controller;
  }

  /** Lets time pass with these problems. */
  async run(seconds: number, ...problems: ClusterProblem[]): Promise<void> {
    this.#problems = problems;
    await this.clock.advance(seconds * 1_000);
  }

  titles(channel = "ntfy"): readonly string[] {
    return this.delivered
      .filter((one) => one.channel === channel)
      .map(({ message }) => message?.title.slice("davit on manager: ".length) ?? "");
  }
}

test("a rehearsal sends neither notifications nor pings, until it ends", async () => {
  const notifier = new Notifier("ntfy", "ping");
  const cluster = clusterOf(notifier.model.state);
  const rebuild = { backupAtMs: 0, isRehearsal: true, oldNodes: [], items: [], notes: [] } as const;
  notifier.model.state.cluster.set(cluster.id, { ...cluster, rebuild });
  await notifier.run(10 * MINUTE, serviceDown("web"));
  expect(notifier.attempts).toEqual([]);
  notifier.model.state.cluster.set(cluster.id, cluster);
  await notifier.run(10 * MINUTE, serviceDown("web"));
  expect(new Set(notifier.delivered.map(({ channel }) => channel))).toEqual(new Set(["ntfy", "ping"]));
});

describe("problems and their end", () => {
  test("a problem that lasts less than a minute causes no notification, even if the clock is set forward meanwhile", async () => {
    const notifier = new Notifier("ntfy");
    await notifier.run(30, nodeDown("n2"));
    notifier.clock.stepWall(HOUR * 1_000);
    await notifier.run(29, nodeDown("n2"));
    await notifier.run(HOUR);
    expect(notifier.titles()).toEqual([]);
  });

  test("for a lasting problem, davit sends a notification with reason and remedy within 80 s, another after a day, and one when the problem ends", async () => {
    const notifier = new Notifier("ntfy");
    await notifier.run(80, serviceDown("web"));
    expect(notifier.delivered[0]?.message?.text).toBe(
      "service web does not run\nSince: 2027-01-15 08:00 UTC\nReason: the reason\nRemedy: The remedy.\nLogs: `davit service logs --since 2027-01-15T07:30:00Z web`",
    );
    await notifier.run(25 * HOUR, serviceDown("web"));
    await notifier.run(85);
    expect(notifier.titles()).toEqual(
      ["", "Reminder: ", "Resolved: "].map((prefix) => `${prefix}service web does not run`),
    );
  });

  test("a failed job causes a notification within 20 s, and its further failures cause none", async () => {
    const notifier = new Notifier("ntfy");
    await notifier.run(20, jobFailed("dump"));
    expect(notifier.titles()).toEqual(["job dump failed in run 1"]);
    for (let run = 2; run < 30; run++) await notifier.run(MINUTE, jobFailed("dump", run));
    expect(notifier.titles()).toHaveLength(1);
  });

  test("the notification that a problem is resolved repeats the original summary, and says when the problem began and ended", async () => {
    const notifier = new Notifier("ntfy");
    for (let run = 1; run <= 5; run++) await notifier.run(MINUTE, jobFailed("dump", run));
    await notifier.run(2 * MINUTE);
    expect(notifier.delivered[1]?.message?.text).toBe(
      "Resolved: job dump failed in run 1\nThis is over. It lasted from 2027-01-15 08:00 UTC to 2027-01-15 08:05 UTC.",
    );
  });

  test("a notification masks passwords in URLs and connection strings, both in its text and in its machine-readable data", async () => {
    const notifier = new Notifier("ntfy");
    const reason =
      "postgres://app:hun@ter2@db redis://:hunter2@cache PGPASSWORD=hunter2 password='a hunter2' https://host:443/x";
    await notifier.run(2 * MINUTE, serviceDown("web", { reason }));
    expect(notifier.delivered[0]?.message?.text).toContain(
      "postgres://app:***@db redis://:***@cache PGPASSWORD=*** password=*** https://host:443/x",
    );
    expect(JSON.stringify(notifier.delivered)).not.toContain("ter2");
  });

  test("a route's errors are reported at once, and are not resolved while davit measures them anew", async () => {
    const notifier = new Notifier("ntfy");
    const errors = { ...serviceDown("web"), kind: "service_answers_errors", routes: [] } as const;
    await notifier.run(20, errors);
    expect(notifier.titles()).toHaveLength(1);
    await notifier.run(2 * MINUTE);
    await notifier.run(5 * MINUTE, errors);
    expect(notifier.titles()).toHaveLength(1);
  });

  test("a notification about a service's maintenance page is sent only after an hour", async () => {
    const notifier = new Notifier("ntfy");
    await notifier.run(59 * MINUTE, inMaintenance("web"));
    expect(notifier.titles()).toEqual([]);
    await notifier.run(2 * MINUTE, inMaintenance("web"));
    expect(notifier.titles()).toHaveLength(1);
  });

  test("a problem causes another notification when it changes from a warning to an error, but not when only its reason changes", async () => {
    const notifier = new Notifier("ntfy");
    const warning = { severity: "warning", summary: "lacks a task" } as const;
    for (const reason of ["one", "two", "three"]) {
      await notifier.run(5 * MINUTE, serviceDown("web", { ...warning, reason }));
      await notifier.run(5 * MINUTE, serviceDown("web", { reason }));
    }
    expect(notifier.titles()).toEqual(["service web lacks a task", "service web does not run"]);
  });

  test("services that fail one after another cause at most one notification a minute, and every failed service is named", async () => {
    const notifier = new Notifier("ntfy");
    const problems = Array.from({ length: 30 }, (_, index) => serviceDown(`web${index}`));
    for (let count = 1; count <= 30; count++) await notifier.run(6, ...problems.slice(0, count));
    await notifier.run(5 * MINUTE, ...problems);
    expect(notifier.titles()).toHaveLength(4);
    const texts = notifier.delivered.map(({ message }) => message?.text).join("\n");
    expect(problems.filter(({ subject }) => !texts.includes(`service ${subject.name} `))).toEqual([]);
  });

  test("many problems of one stack do not push the problem of another stack out of a notification", async () => {
    const notifier = new Notifier("ntfy");
    const inStack = (stack: string, name: string): ClusterProblem => {
      const problem = serviceDown(`${stack}_${name}`);
      return { ...problem, subject: { ...problem.subject, stack } };
    };
    const many = Array.from({ length: 100 }, (_, index) => inStack("blog", `web${index}`));
    await notifier.run(2 * MINUTE, ...many, inStack("shop", "db"));
    expect(notifier.delivered[0]?.message?.text).toMatch(/service shop_db does not run[^]*more: run `davit status`$/);
  });

  test("a notification about many long problems stays below the size limits, and says how many problems it omits", async () => {
    const notifier = new Notifier("ntfy");
    const long = { summary: "ü".repeat(300), reason: "😀".repeat(2_000), remedy: "日".repeat(2_000) };
    const services = Array.from({ length: 400 }, (_, index) =>
      serviceDown(`web${index}`, index < 200 ? long : { ...long, ...BY_N2 }),
    );
    await notifier.run(2 * MINUTE, { ...nodeDown("n2"), ...long }, ...services);
    const { title, text, problems, omittedProblems } = notifier.delivered[0]?.message ?? expect.fail("no message");
    expect(Buffer.byteLength(title + text)).toBeLessThanOrEqual(1_900);
    expect(Buffer.byteLength(JSON.stringify(notifier.delivered[0]?.message))).toBeLessThan(20_000);
    expect([text.isWellFormed(), problems.length + omittedProblems]).toEqual([true, 401]);
    expect(text).toMatch(/- and \d+ more\n[^]*and \d+ more: run `davit status`$/);
  });
});

describe("problems that a node causes", () => {
  test("no further notification is sent when services recover one by one while their node stays lost", async () => {
    const notifier = new Notifier("ntfy");
    const services = Array.from({ length: 30 }, (_, index) => serviceDown(`web${index}`, BY_N2));
    for (let count = 30; count >= 0; count--)
      await notifier.run(2 * MINUTE, nodeDown("n2"), ...services.slice(0, count));
    expect(notifier.titles()).toEqual(["node n2 is lost"]);
  });

  test("a service that stays broken after its node is back gets a notification of its own", async () => {
    const notifier = new Notifier("ntfy");
    await notifier.run(5 * MINUTE, nodeDown("n2"), serviceDown("db", BY_N2));
    await notifier.run(5 * MINUTE, serviceDown("db"));
    await notifier.run(5 * MINUTE);
    expect(notifier.titles()).toEqual([
      "node n2 is lost",
      "service db does not run (and 1 more)",
      "Resolved: service db does not run",
    ]);
  });

  test("a service that fails by itself is reported once, although its node keeps failing for a few seconds", async () => {
    const notifier = new Notifier("ntfy");
    for (let round = 0; round < 5; round++) {
      await notifier.run(15, serviceDown("db"));
      await notifier.run(5, nodeDown("n2"), serviceDown("db", BY_N2));
    }
    expect(notifier.titles()).toEqual(["service db does not run"]);
    await notifier.run(5 * MINUTE, serviceDown("db"));
    expect(notifier.titles()).toHaveLength(1);
  });

  test("no notification is sent for a service that recovers within a minute after its node's short outage", async () => {
    const notifier = new Notifier("ntfy");
    await notifier.run(50, nodeDown("n2"), serviceDown("db", BY_N2));
    await notifier.run(50, serviceDown("db"));
    await notifier.run(5 * MINUTE);
    expect(notifier.titles()).toEqual([]);
  });

  test("a service that stops hours after its node's full disk was reported gets its own message", async () => {
    const notifier = new Notifier("ntfy");
    await notifier.run(2 * HOUR, diskLow("n2"));
    await notifier.run(5 * MINUTE, diskLow("n2"), serviceDown("db", BY_N2));
    expect(notifier.titles()).toEqual(["node n2 has a full disk", "service db does not run"]);
  });

  test("davit does not announce a node's problem as resolved when the node goes down or is drained", async () => {
    const notifier = new Notifier("ntfy");
    const id = notifier.model.node("n2");
    await notifier.run(5 * MINUTE, diskLow(id));
    await notifier.run(5 * MINUTE, nodeDown(id));
    const node = notifier.model.state.node.get(id) ?? expect.fail("no node");
    notifier.model.state.node.set(id, { ...node, availability: "drain" });
    await notifier.run(5 * MINUTE);
    expect(notifier.delivered.map(({ message }) => message?.kind)).toEqual(["problem", "problem"]);
  });

  test("no notification is sent for a node that was confirmed dead, but one is sent for a service that waits for that node", async () => {
    const notifier = new Notifier("ntfy");
    await notifier.run(5 * MINUTE, nodeDown("n2", "confirmed dead"), serviceDown("db", BY_N2));
    expect(notifier.titles()).toEqual(["service db does not run"]);
  });
});

describe("flapping", () => {
  test("a problem that comes and goes for an hour causes three notifications, and is announced as resolved only once it stays away", async () => {
    const notifier = new Notifier("ntfy");
    for (let round = 0; round < 10; round++) {
      await notifier.run(3 * MINUTE, serviceDown("web"));
      await notifier.run(3 * MINUTE);
    }
    expect(notifier.titles()).toEqual(
      ["", "Resolved: ", "Flapping: "].map((prefix) => `${prefix}service web does not run`),
    );
    await notifier.run(10 * MINUTE);
    expect(notifier.titles().slice(3)).toEqual(["Resolved: service web does not run"]);
  });

  test.each([
    ["a node is silent, as after a restart of the coordinator", nodeDown("n1", "silent"), [], 0],
    ["a node's mesh fails because another node dies", meshDown("n1"), [nodeDown("n2", "confirmed dead")], 0],
    ["a node is lost", nodeDown("n1"), [], 1],
    ["a node's mesh fails while all nodes are up", meshDown("n1"), [], 1],
  ])(
    "notifications count only a node's own faults as flapping (ten faults of 10 s each: %s)",
    async (_, problem, afterwards, count) => {
      const notifier = new Notifier("ntfy");
      for (let round = 0; round < 10; round++) {
        await notifier.run(10, problem);
        await notifier.run(50, ...afterwards);
      }
      expect(notifier.titles()).toHaveLength(count);
    },
  );

  test("a recurring problem that never lasts a minute causes one notification, and another one when the problem becomes permanent", async () => {
    const notifier = new Notifier("ntfy");
    for (let round = 0; round < 30; round++) {
      await notifier.run(30, serviceDown("web"));
      await notifier.run(90);
    }
    expect(notifier.titles()).toEqual(["Flapping: service web does not run"]);
    expect(notifier.delivered[0]?.message?.text).toContain("3 times in 30 minutes");
    await notifier.run(6 * MINUTE, serviceDown("web"));
    expect(notifier.titles().slice(1)).toEqual(["service web does not run"]);
  });

  test.each([
    ["was too short for a notification", 1],
    ["was reported as flapping", 3],
  ])("a notification gives the start of this outage, not of an earlier one that %s", async (_, count) => {
    const notifier = new Notifier("ntfy");
    for (let round = 0; round < count; round++) {
      await notifier.run(30, serviceDown("web"));
      await notifier.run((6 * MINUTE) / count - 30);
    }
    await notifier.run(6 * MINUTE, serviceDown("web"));
    expect(notifier.delivered.at(-1)?.message?.text).toContain("Since: 2027-01-15 08:06 UTC");
  });

  test("however often a problem comes and goes, it causes at most three notifications per hour, and the last one reflects the final state", async () => {
    const seconds = fc.oneof(fc.integer({ min: 5, max: 200 }), fc.integer({ min: 200, max: 2_400 }));
    const property = fc.property(
      fc.array(fc.tuple(seconds, seconds), { maxLength: 12 }),
      fc.boolean(),
      async (rhythm, isJob) => {
        const notifier = new Notifier("ntfy");
        for (const [present, absent] of rhythm) {
          await notifier.run(present, isJob ? jobFailed("dump") : serviceDown("web"));
          if (present > 150) expect(notifier.delivered.at(-1)?.message?.kind).toBe("problem");
          await notifier.run(absent);
        }
        await notifier.run(HOUR + 2 * MINUTE);
        expect(notifier.delivered.at(-1)?.message?.kind).not.toBe("problem");
        const times = notifier.delivered.map(({ atS }) => atS);
        expect(times.slice(3).filter((atS, index) => atS - (times[index] ?? 0) < HOUR)).toEqual([]);
      },
    );
    await fc.assert(property, { numRuns: 8 });
  });
});

describe("channels that fail", () => {
  test("a failing notification channel is reported through the other channels, and receives its own messages in order once it recovers", async () => {
    const notifier = new Notifier("ntfy", "slack");
    notifier.failureOf = ({ channel }) => (channel === "slack" ? { reason: "status 500" } : undefined);
    await notifier.run(5 * MINUTE, jobFailed("dump"));
    await notifier.run(5 * MINUTE);
    expect(notifier.controller.channels()[1]).toMatchObject({ state: "failing", error: "status 500", pending: 2 });
    notifier.failureOf = () => undefined;
    await notifier.run(10 * MINUTE);
    const [failed, resolved] = ["job dump failed in run 1", "Resolved: job dump failed in run 1"];
    const failing = "channel slack has delivery failures";
    expect(notifier.titles("slack")).toEqual([`Delayed, and already over: ${failed}`, `Delayed: ${resolved}`]);
    expect(notifier.titles("ntfy")).toEqual([failed, failing, resolved, `Resolved: ${failing}`]);
  });

  test("a delayed notification keeps its severity if the problem still exists, and a delayed webhook message is sent unchanged", async () => {
    const notifier = new Notifier("ntfy", "webhook");
    notifier.failureOf = ({ atS }) => (atS < 5 * MINUTE ? { reason: "status 500" } : undefined);
    await notifier.run(15 * MINUTE, jobFailed("dump"));
    expect(notifier.delivered.find(({ channel }) => channel === "ntfy")?.message).toMatchObject({
      severity: "error",
      text: expect.stringMatching(/^Delayed. This was written at 2027-01-15 08:00 UTC:\njob dump/) as string,
    });
    expect(notifier.titles("webhook")[0]).toBe("job dump failed in run 1");
  });

  test("davit retries a notification for a day with the same message ID, and then gives up", async () => {
    const notifier = new Notifier("ntfy");
    notifier.failureOf = () => ({ reason: "status 500" });
    await notifier.run(MINUTE, jobFailed("dump"));
    await notifier.run(25 * HOUR);
    const first = notifier.attempts.filter(({ message }) => message?.id === notifier.attempts[0]?.message?.id);
    expect(first.at(-1)?.atS).toBeGreaterThan(24 * HOUR - 6 * MINUTE);
    expect(first.length).toBeLessThan(300);
    expect(notifier.controller.messages().at(-1)?.deliveries).toMatchObject([{ state: "failed", error: "status 500" }]);
  });

  test("when a notification channel asks davit to wait, davit sends the channel no request until the wait is over", async () => {
    const notifier = new Notifier("ntfy");
    notifier.failureOf = () =>
      notifier.attempts.length === 0 ? { reason: "status 429", retryAfterMs: 600_000 } : undefined;
    await notifier.run(15 * MINUTE, jobFailed("dump"));
    const [first = 0, second = 0] = notifier.attempts.map(({ atS }) => atS);
    expect(second - first).toBeGreaterThanOrEqual(600);
    expect(notifier.titles()).toHaveLength(1);
  });

  test("a message that a channel rejects does not block later messages", async () => {
    const notifier = new Notifier("ntfy");
    notifier.failureOf = ({ message }) =>
      message?.title.includes("dump") === true ? { reason: "status 400", isMessageRejected: true } : undefined;
    await notifier.run(5 * MINUTE, jobFailed("dump"));
    await notifier.run(15 * MINUTE, jobFailed("dump"), serviceDown("web"));
    expect(notifier.titles()).toEqual(["Delayed: service web does not run"]);
  });

  test("a notification that only some recipients received is not sent again, and the channel is not immediately reported as failing", async () => {
    const notifier = new Notifier("email");
    notifier.failureOf = () => ({ reason: "recipient 2 is refused", isPartial: true });
    await notifier.run(10 * MINUTE, jobFailed("dump"));
    expect(notifier.controller.messages()).toMatchObject([
      { deliveries: [{ state: "delivered", attempts: 1, error: "recipient 2 is refused" }] },
    ]);
    expect(notifier.controller.channels()[0]?.state).not.toBe("failing");
  });

  test("an email recipient that is always refused causes a problem report for the channel, but does not delay messages to other recipients", async () => {
    const notifier = new Notifier("email");
    notifier.failureOf = () => ({ reason: "recipient 2 is refused", isPartial: true });
    for (let count = 0; count < 10; count++) await notifier.run(MINUTE, jobFailed(`dump${count}`));
    expect(notifier.controller.channels()).toMatchObject([
      { state: "failing", pending: 0, lastDeliveredAt: expect.any(String) as string },
    ]);
  });

  test("many test messages to a channel do not push a problem's notification out of the message history", async () => {
    const notifier = new Notifier("ntfy");
    await notifier.run(MINUTE, jobFailed("dump"));
    const [channel = expect.fail("no channel")] = listOf(notifier.model.state, "notificationChannel");
    for (let count = 0; count < 60; count++) await notifier.controller.test(channel);
    expect(notifier.controller.messages().map(({ kind }) => kind)).toEqual(["test", "problem"]);
  });

  test("for a notification channel that is down for a long time, only the 50 newest messages are kept", async () => {
    const notifier = new Notifier("ntfy");
    notifier.failureOf = () => ({ reason: "status 500" });
    for (let count = 0; count < 60; count++) await notifier.run(MINUTE, jobFailed(`dump${count}`));
    expect(notifier.controller.messages()).toHaveLength(50);
    expect(notifier.controller.messages()[0]?.title).toContain("dump59");
  });

  test("davit stops retrying notifications to a channel that was removed", async () => {
    const notifier = new Notifier("ntfy", "slack");
    notifier.failureOf = ({ channel }) => (channel === "slack" ? { reason: "status 500" } : undefined);
    await notifier.run(20, jobFailed("dump"));
    notifier.setChannels("ntfy");
    notifier.attempts.length = 0;
    await notifier.run(HOUR, jobFailed("dump"));
    expect(notifier.attempts).toEqual([]);
    expect(notifier.controller.messages()[0]?.deliveries.map(({ state }) => state)).toEqual(["delivered", "failed"]);
  });
});

describe("failures of the coordinator", () => {
  test("after a coordinator crash, a pending notification is delivered, and another notification follows when its problem ends", async () => {
    const notifier = new Notifier("ntfy");
    notifier.failureOf = () => ({ reason: "status 500" });
    await notifier.run(20, jobFailed("dump"));
    notifier.controller.stop();
    notifier.failureOf = () => undefined;
    await notifier.run(HOUR);
    notifier.start();
    await notifier.run(5 * MINUTE);
    expect(notifier.titles()).toEqual(["job dump failed in run 1", "Resolved: job dump failed in run 1"]);
    expect(notifier.delivered[0]?.message?.id).toBe(notifier.attempts[0]?.message?.id);
  });

  test.each(["full", "hanging"] as const)(
    "while the store is %s, messages are sent once and pings are not",
    async (store) => {
      const notifier = new Notifier("ntfy", "ping");
      Object.assign(notifier, { store, canCommit: store === "hanging" });
      await notifier.run(10 * MINUTE, serviceDown("web"));
      expect(notifier.delivered.map(({ channel }) => channel)).toEqual(["ntfy"]);
    },
  );

  test("when only the notification state cannot be saved, davit reports the failure once and sends no pings until a save succeeds", async () => {
    const notifier = new Notifier("ntfy", "ping");
    notifier.store = "full";
    await notifier.run(10 * MINUTE);
    expect(notifier.titles()).toEqual([expect.stringMatching(/^controller notifications has failed/)]);
    expect(notifier.titles("ping")).toEqual([]);
    notifier.store = "working";
    await notifier.run(3 * MINUTE);
    expect(notifier.titles()[1]).toMatch(/^Resolved: controller notifications/);
    expect(notifier.titles("ping")).not.toEqual([]);
  });

  test("a ping channel gets a ping each minute and no messages, whatever problems the cluster has", async () => {
    const notifier = new Notifier("ping");
    await notifier.run(10 * MINUTE - 1, nodeDown("n2"));
    expect(notifier.delivered.map(({ message, atS }) => message ?? Math.round(atS / MINUTE))).toEqual([
      0, 1, 2, 3, 4, 5, 6, 7, 8, 9,
    ]);
  });

  test.each<[string, Partial<Pick<Notifier, "scheduler" | "canCommit">>]>([
    [
      "the control loop fails",
      { scheduler: { ...WORKING, lastRun: { at: "now", ok: false, error: "bug" }, failures: 1 } },
    ],
    ["the control loop hangs", { scheduler: { ...WORKING, state: "running" } }],
    ["commits fail", { canCommit: false }],
  ])("notification pings stop while %s, and resume afterwards", async (_name, fault) => {
    const notifier = new Notifier("ping");
    await notifier.run(10);
    Object.assign(notifier, fault);
    await notifier.run(10 * MINUTE);
    expect(notifier.delivered).toHaveLength(1);
    Object.assign(notifier, { scheduler: WORKING, canCommit: true });
    await notifier.run(10);
    expect(notifier.delivered).toHaveLength(2);
  });
});
