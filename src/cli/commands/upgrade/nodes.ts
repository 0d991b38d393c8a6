// Upgrades the agents of nodes one at a time, and prompts for passwords if an SSH login needs them.

import type { DavitClient } from "#client/types.ts";
import type { JoinRequest, NodeLogin, NodeView } from "#contract/nodes/nodes.ts";
import type { ErrorDetail } from "#core/base/errors.ts";
import { optionalField } from "#core/base/optional-field.ts";
import { sshUserOf } from "#core/protocol/previous-reports.ts";
import type { CliContext } from "../../base/context.ts";
import { JoinProgressPrinter } from "../../operations/nodes/join-progress.ts";
import { JoinPrompts } from "../../operations/nodes/join-prompts.ts";
import { UserKeys } from "../../operations/nodes/user-keys.ts";
import type { NodeStep } from "./plan.ts";

export type LoginFlags = {
  readonly user?: string;
  readonly identity?: readonly string[];
  readonly sshConfig?: string;
};

export class NodeUpgrader {
  readonly #context: CliContext;
  readonly #flags: LoginFlags;
  readonly #sudoPassword: string | undefined;
  readonly #printer: JoinProgressPrinter;
  readonly #prompts: JoinPrompts;
  readonly #keys: UserKeys;
  /** The SSH user that added each node to the cluster, by node name. */
  #joinUsers: Promise<ReadonlyMap<string, string>> | undefined;

  constructor(context: CliContext, flags: LoginFlags, sudoPassword: string | undefined) {
    this.#context = context;
    this.#flags = flags;
    this.#sudoPassword = sudoPassword;
    this.#printer = new JoinProgressPrinter(context);
    this.#prompts = new JoinPrompts(context, this.#printer);
    this.#keys = new UserKeys(context, this.#prompts, flags.identity !== undefined);
  }

  /**
   * Returns a problem for each node that needs an SSH login but has no key available. Does not check whether a
   * node accepts an available key.
   */
  async findLoginProblems(steps: readonly NodeStep[]): Promise<readonly ErrorDetail[]> {
    const problems: ErrorDetail[] = [];
    for (const { node, method } of steps) {
      if (method !== "ssh") continue;
      const { request, lockedKeys } = await this.#resolveLogin(await this.#context.client(), node);
      if (request.identities.length + lockedKeys.length > 0 || request.agentSocket !== undefined) continue;
      problems.push({
        where: node.name,
        message: `its agent is upgraded over SSH, but there is no key to log in as ${request.user}`,
        hint: "name a key with --identity FILE. With sudo, davit does not find the keys of your own user",
      });
    }
    return problems;
  }

  /**
   * Resolves when the node is ready with the new agent. Rejects with the coordinator's error. The request's field
   * `previous` marks a downgrade.
   */
  async upgrade({ node, method }: NodeStep, isDowngrade: boolean): Promise<void> {
    const client = await this.#context.client();
    const versionOption = isDowngrade ? { previous: isDowngrade } : {};
    const onProgress = (progress: Parameters<JoinProgressPrinter["printStep"]>[1]): void =>
      this.#printer.printStep(node.name, progress);
    try {
      if (method === "background") {
        await client.upgradeNode(node.name, { inBackground: true }, onProgress);
        return;
      }
      if (method === "agent") {
        await client.upgradeNode(node.name, versionOption, onProgress);
        return;
      }
      let { request, lockedKeys } = await this.#resolveLogin(client, node);
      for (;;) {
        try {
          await this.#keys.use(request, (login) =>
            client.upgradeNode(node.name, { ...versionOption, login: loginOf(login) }, onProgress),
          );
          return;
        } catch (error) {
          const retryRequest = await this.#prompts.promptForRetry(request, lockedKeys, error);
          if (retryRequest === undefined) throw error;
          request = retryRequest;
        }
      }
    } finally {
      this.#printer.endHost(node.name);
      this.#printer.clearLiveLines();
    }
  }

  /**
   * Resolves the SSH user and keys for a node. The flags take precedence over ~/.ssh/config. Without --user, it prefers
   * the SSH user that added the node to the cluster. `lockedKeys` are key files that need a passphrase.
   */
  async #resolveLogin(client: DavitClient, { name, address }: NodeView) {
    const { resolveTarget } = await import("#ssh/config/resolve.ts");
    const { user: userFlag, identity, sshConfig } = this.#flags;
    this.#joinUsers ??= readJoinUsers(client);
    const user = userFlag ?? (await this.#joinUsers).get(name);
    const {
      skippedKeyMessages: _skipped,
      lockedKeys,
      ...access
    } = resolveTarget(user === undefined ? address : `${user}@${address}`, {
      environment: this.#context.env,
      ...optionalField("identityFiles", identity),
      ...optionalField("configFile", sshConfig),
    });
    const request: JoinRequest = {
      ...access,
      acceptNewHostKey: false,
      ...optionalField("sudoPassword", this.#sudoPassword),
    };
    return { request, lockedKeys };
  }
}

function loginOf({ user, identities, agentSocket, identitiesOnly, sudoPassword }: JoinRequest): NodeLogin {
  return {
    user,
    identities,
    ...optionalField("agentSocket", agentSocket),
    ...optionalField("identitiesOnly", identitiesOnly),
    ...optionalField("sudoPassword", sudoPassword),
  };
}

/** Returns, by node name, the SSH user that added each node to the cluster. The users are read from the audit log. */
async function readJoinUsers(client: DavitClient): Promise<ReadonlyMap<string, string>> {
  const users = new Map<string, string>();
  for (let since = 0; ;) {
    const page = await client("GET /v1/audit", { since });
    const lastEntry = page.at(-1);
    if (lastEntry === undefined) return users;
    for (const entry of page) {
      const user = entry.action === "node.add" ? sshUserOf(entry) : undefined;
      if (user !== undefined) users.set(entry.subject, user);
    }
    since = lastEntry.seq;
  }
}
