// Upgrades the agents of nodes one at a time, and prompts for passwords if an SSH login needs them.

import type { DavitClient } from "../../client/types.ts";
import type { JoinRequest, NodeLogin, NodeView } from "../../contract/nodes.ts";
import type { ErrorDetail } from "../../core/model/errors.ts";
import type { CliContext } from "../context.ts";
import { JoinBoard } from "../node/join-board.ts";
import { JoinQuestions } from "../node/join-questions.ts";
import type { NodeStep } from "./plan.ts";

export type LoginFlags = {
  readonly user?: string;
  readonly identity?: readonly string[];
  readonly sshConfig?: string;
};

export class NodeUpgrades {
  readonly #context: CliContext;
  readonly #flags: LoginFlags;
  readonly #sudoPassword: string | undefined;
  readonly #board: JoinBoard;
  readonly #questions: JoinQuestions;
  #users: Promise<ReadonlyMap<string, string>> | undefined;

  constructor(context: CliContext, flags: LoginFlags, sudoPassword: string | undefined) {
    this.#context = context;
    this.#flags = flags;
    this.#sudoPassword = sudoPassword;
    this.#board = new JoinBoard(context);
    this.#questions = new JoinQuestions(context, this.#board);
  }

  /**
   * Returns a problem for each node that needs an SSH login but has no key available. Whether a key is accepted only
   * shows at login.
   */
  async faults(steps: readonly NodeStep[]): Promise<readonly ErrorDetail[]> {
    const faults: ErrorDetail[] = [];
    for (const { node, way } of steps) {
      if (way !== "login") continue;
      const { request, lockedKeys } = await this.#resolve(await this.#context.client(), node);
      if (request.identities.length + lockedKeys.length > 0 || request.agentSocket !== undefined) continue;
      faults.push({
        where: node.name,
        message: `its agent is upgraded over SSH, but there is no key to log in as ${request.user}`,
        wayOut: "name a key with --identity FILE. With sudo, davit does not find the keys of your own user",
      });
    }
    return faults;
  }

  /** Resolves when the node is ready with the new agent. Rejects with the coordinator's error. */
  async upgrade({ node, way }: NodeStep, previous: boolean): Promise<void> {
    const client = await this.#context.client();
    const told = previous ? { previous } : {};
    const step = (progress: Parameters<JoinBoard["step"]>[1]): void => this.#board.step(node.name, progress);
    try {
      if (way === "agent") return void (await client.upgradeNode(node.name, told, step));
      let { request, lockedKeys } = await this.#resolve(client, node);
      for (;;) {
        try {
          return void (await client.upgradeNode(node.name, { ...told, login: loginOf(request) }, step));
        } catch (error) {
          const next = await this.#questions.mend(request, lockedKeys, error);
          if (next === undefined) throw error;
          request = next;
        }
      }
    } finally {
      this.#board.ended(node.name);
      this.#board.close();
    }
  }

  /** Resolves the SSH user and keys for a node: from the flags, from the node's join, or from ~/.ssh/config. */
  async #resolve(client: DavitClient, { name, address }: NodeView) {
    const { resolveTarget } = await import("../../ssh/config/resolve.ts");
    const { user: named, identity, sshConfig } = this.#flags;
    this.#users ??= joinedAs(client);
    const user = named ?? (await this.#users).get(name);
    const {
      skippedKeys: _skipped,
      lockedKeys,
      agentSocket,
      ...access
    } = resolveTarget(user === undefined ? address : `${user}@${address}`, {
      environment: this.#context.env,
      ...(identity === undefined ? {} : { identityFiles: identity }),
      ...(sshConfig === undefined ? {} : { configFile: sshConfig }),
    });
    const request: JoinRequest = {
      ...access,
      acceptNewHostKey: false,
      ...(agentSocket === undefined || !this.#context.isLocal ? {} : { agentSocket }),
      ...(this.#sudoPassword === undefined ? {} : { sudoPassword: this.#sudoPassword }),
    };
    return { request, lockedKeys };
  }
}

function loginOf({ user, identities, agentSocket, identitiesOnly, sudoPassword }: JoinRequest): NodeLogin {
  return {
    user,
    identities,
    ...(agentSocket === undefined ? {} : { agentSocket }),
    ...(identitiesOnly === undefined ? {} : { identitiesOnly }),
    ...(sudoPassword === undefined ? {} : { sudoPassword }),
  };
}

/** Reads from the audit log which SSH user each node was joined with. */
async function joinedAs(client: DavitClient): Promise<ReadonlyMap<string, string>> {
  const users = new Map<string, string>();
  for (let since = 0; ;) {
    const page = await client("GET /v1/audit", { since });
    const last = page.at(-1);
    if (last === undefined) return users;
    for (const { action, subject, message } of page) {
      const user = action === "node.add" ? /^joined ([^@\s]+)@/.exec(message)?.[1] : undefined;
      if (user !== undefined) users.set(subject, user);
    }
    since = last.seq;
  }
}
