// What the handlers of the bulk socket are given. Types only.

import type { NodeIngressFigures } from "../../../src/core/model/ingress-figures.ts";
import type { ContainerEngine } from "../../../src/ports/container-engine.ts";
import type { AgentCore } from "../agent-core.ts";
import type { NodeImages } from "../images/node-images.ts";

export type BulkContext = {
  readonly core: AgentCore;
  readonly images: NodeImages;
  readonly engine: ContainerEngine;
  readonly ingress: { figures(): Promise<NodeIngressFigures> };
};
