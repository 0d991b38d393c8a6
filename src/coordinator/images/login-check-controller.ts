// Lets nodes try the registry logins regularly, and records a refusal, which `davit status` shows. Otherwise an expired
// login would show only in a failover, when a node needs an image. The coordinator itself may not reach the registries.

import { reasonOf } from "#core/base/errors.ts";
import { recordLoginCheck } from "#core/commands/access/registries.ts";
import { mainSiteNodes } from "#core/facts/nodes/sites.ts";
import type { World } from "#core/model/world.ts";
import type { CheckLoginRequest, LoginCheck } from "#core/protocol/image-calls.ts";
import type { AgentCalls } from "../agent-client/agent-calls.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/** A login of Amazon's registry lasts only twelve hours. */
const CHECK_INTERVAL_MS = 3_600_000;
/** Time for the nodes to connect after a start. */
const FIRST_CHECK_MS = 20_000;
/** Several nodes ask, because some may be unable to reach the registry. */
const MAX_ASKING_NODES = 3;

type LoginCalls = Pick<AgentCalls, "checkLogin">;

export class LoginCheckController extends Controller {
  readonly #calls: LoginCalls;
  readonly #decrypt: (encrypted: string) => string;

  constructor(context: ControllerContext, calls: LoginCalls, decrypt: (encrypted: string) => string) {
    super(context, { name: "registry-logins", firstRunAfterMs: FIRST_CHECK_MS, retryMs: CHECK_INTERVAL_MS });
    this.#calls = calls;
    this.#decrypt = decrypt;
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { queue, worldOf } = this.context;
    for (const login of queue.state.registryLogin.values()) {
      const request = { host: login.id, username: login.username, password: this.#decrypt(login.sealedPassword) };
      const check = await checkLogin(worldOf(queue.state), this.#calls, request);
      if (!this.isStopped) await queue.commit((state) => recordLoginCheck(state, login, check));
    }
    return CHECK_INTERVAL_MS;
  }
}

/** A login is accepted if it works for one node: a registry may refuse the addresses of the others. */
export async function checkLogin(
  { state, presence }: World,
  calls: LoginCalls,
  request: CheckLoginRequest,
): Promise<LoginCheck> {
  const nodes = mainSiteNodes(state).filter(({ id }) => presence.get(id) === "ready");
  const checks = await Promise.all(
    nodes
      .slice(0, MAX_ASKING_NODES)
      .map((node) =>
        calls
          .checkLogin(node, request)
          .catch((error: unknown): LoginCheck => ({ kind: "unknown", reason: reasonOf(error) })),
      ),
  );
  const { accepted, refused, unknown } = Object.groupBy(checks, ({ kind }) => kind);
  return (accepted ?? refused ?? unknown)?.[0] ?? { kind: "unknown", reason: "no node is ready" };
}
