// Turns an encoded DNS query into an encoded response, or into the decision to forward it to the host's resolvers.
// Handles the message format (RFC 1035 and EDNS sizes); zone.ts resolves the names. Pure.

import {
  type Answer,
  AUTHORITATIVE_ANSWER,
  type DecodedPacket,
  decode,
  encode,
  type Question,
  RECURSION_AVAILABLE,
  RECURSION_DESIRED,
  TRUNCATED_RESPONSE,
} from "dns-packet";
import type { DnsClient, Zone, ZoneRecord } from "./zone.ts";

/** The TTL of all records. It is short because task readiness changes often and the resolver is local. */
const TTL_SECONDS = 3;
const HEADER_BYTES = 12;
const MAX_NAME_CHARS = 253;
/** The opcode bits in the header's third byte. They are zero for a standard query. */
const OPCODE_BITS = 0x78;
/**
 * Maximum UDP response sizes without and with EDNS. Larger packets get fragmented, and some networks drop fragments.
 */
const MAX_NON_EDNS_BYTES = 512;
const MAX_EDNS_BYTES = 1_232;
const RESPONSE_CODES = {
  noError: 0,
  formatError: 1,
  serverFailure: 2,
  noSuchName: 3,
  notImplemented: 4,
  refused: 5,
} as const;
type ResponseCode = (typeof RESPONSE_CODES)[keyof typeof RESPONSE_CODES];

/**
 * The outcome of a query. If the client is on another node, the server delays
 * an NXDOMAIN reply, so that the resolver on the client's own node answers first.
 */
export type QueryOutcome = Reply | { readonly kind: "forward" } | { readonly kind: "drop" };

/** With `maySearch`, the reply counts only if none of the host's search domains has the name. */
type Reply = {
  readonly kind: "reply";
  readonly bytes: Uint8Array;
  readonly isNxdomain: boolean;
  readonly maySearch?: boolean;
};

/**
 * Size limit of the response cache. Clients with the same `cacheScope` get the same answers and share entries. The
 * cache is cleared when it is full.
 */
const MAX_CACHED_RESPONSES = 8_192;
/** Longer queries are unusual and are not cached. */
const MAX_CACHED_QUERY_BYTES = 128;

/** Answers queries from one zone. Repeated UDP queries are answered from a cache, which ignores the query ID. */
export class Responder {
  readonly #zone: Zone;
  readonly #cache = new Map<string, Reply>();

  constructor(zone: Zone) {
    this.#zone = zone;
  }

  respond(client: DnsClient, query: Uint8Array, transport: "udp" | "tcp"): QueryOutcome {
    const isCacheable =
      transport === "udp" &&
      "cacheScope" in client &&
      query.length <= MAX_CACHED_QUERY_BYTES &&
      query.length > HEADER_BYTES;
    if (!isCacheable) return respond(this.#zone, client, query, transport);
    const queryBuffer = Buffer.from(query.buffer, query.byteOffset, query.length);
    const key = client.cacheScope + queryBuffer.toString("latin1", 2);
    const cached = this.#cache.get(key);
    if (cached !== undefined) {
      const bytes = Buffer.from(cached.bytes);
      queryBuffer.copy(bytes, 0, 0, 2);
      return { ...cached, bytes };
    }
    const response = respond(this.#zone, client, query, transport);
    // Responses with several records are not cached, because their order rotates. Byte 7 is the low byte of the number
    // of answer records.
    if (response.kind !== "reply" || (response.bytes[7] ?? 2) > 1) return response;
    if (this.#cache.size >= MAX_CACHED_RESPONSES) this.#cache.clear();
    this.#cache.set(key, { ...response, bytes: Buffer.from(response.bytes) });
    return response;
  }
}

/** Builds the response to one query. Responses over TCP are never truncated. */
export function respond(zone: Zone, client: DnsClient, query: Uint8Array, transport: "udp" | "tcp"): QueryOutcome {
  // Drop a packet that is too short, or that is itself a response (bit 0x80).
  if (query.length < HEADER_BYTES || ((query[2] ?? 0) & 0x80) !== 0) return { kind: "drop" };
  let packet: DecodedPacket;
  try {
    packet = decode(Buffer.from(query.buffer, query.byteOffset, query.length));
  } catch {
    return reply(headerOnly(query), RESPONSE_CODES.formatError);
  }
  const [question, secondQuestion] = packet.questions ?? [];
  if (((query[2] ?? 0) & OPCODE_BITS) !== 0) return reply(packet, RESPONSE_CODES.notImplemented);
  if (question === undefined || secondQuestion !== undefined) return reply(packet, RESPONSE_CODES.formatError);
  if (client.kind === "outsidePool" || (question.class ?? "IN") !== "IN") return reply(packet, RESPONSE_CODES.refused);
  const name = question.name.toLowerCase();
  const answer = zone.answer(client, name, question.type);
  if (answer.kind === "forward") return { kind: "forward" };
  // An `unknownInPool` client has a cluster address that this node does not know yet. SERVFAIL makes the client retry
  // and also ask its other resolver.
  if (client.kind === "unknownInPool") return reply(packet, RESPONSE_CODES.serverFailure);
  if (answer.kind === "nxdomain")
    return { ...reply(packet, RESPONSE_CODES.noSuchName), maySearch: zone.maySearch(client, name) };
  return reply(
    packet,
    RESPONSE_CODES.noError,
    toAnswers(answer.records, question),
    toAnswers(answer.additional),
    transport,
  );
}

/** Builds a SERVFAIL response, for when the host's resolvers do not respond or too many queries are pending. */
export function serverFailureFor(query: Uint8Array): Uint8Array {
  try {
    return encodeResponse(decode(Buffer.from(query)), RESPONSE_CODES.serverFailure, [], [], false);
  } catch {
    return encodeResponse(headerOnly(query), RESPONSE_CODES.serverFailure, [], [], false);
  }
}

/** Returns the query for the same name in a domain, or undefined if there can be no such name. */
export function queryInDomain(query: Uint8Array, domain: string): Uint8Array | undefined {
  const packet = decode(Buffer.from(query));
  const questions = (packet.questions ?? []).map((question) => ({ ...question, name: `${question.name}.${domain}` }));
  if (questions.some(({ name }) => name.length > MAX_NAME_CHARS)) return undefined;
  const options = { type: "OPT", name: ".", udpPayloadSize: maxUdpResponseBytes(packet) } as Answer;
  const additionals = packet.additionals?.some(({ type }) => type === "OPT") === true ? [options] : [];
  return encode({ type: "query", id: packet.id, flags: RECURSION_DESIRED, questions, additionals });
}

/** Whether a response has what was asked for, or is truncated because that is too much. */
export function hasRecords(response: Uint8Array): boolean {
  const header = Buffer.from(response);
  const isTruncated = (header.readUInt16BE(2) & TRUNCATED_RESPONSE) !== 0;
  return codeOf(response) === RESPONSE_CODES.noError && (isTruncated || header.readUInt16BE(6) > 0);
}

export function isFinalAnswer(response: Uint8Array): boolean {
  return codeOf(response) === RESPONSE_CODES.noError || codeOf(response) === RESPONSE_CODES.noSuchName;
}

/**
 * Answers the query for a short name from the first response of a search domain that has the name. The short name
 * becomes an alias, so that programs learn the full one, as they do on the host.
 */
export function searchResponseFor(
  query: Uint8Array,
  responses: readonly Uint8Array[],
  transport: "udp" | "tcp",
): Uint8Array | undefined {
  const found = responses.find((response) => codeOf(response) === RESPONSE_CODES.noError);
  if (found === undefined) return undefined;
  try {
    const [packet, { questions, answers = [], flag_tc }] = [decode(Buffer.from(query)), decode(Buffer.from(found))];
    if (flag_tc) return encodeResponse(packet, RESPONSE_CODES.noError, [], [], true);
    const [name = "", fullName = ""] = [packet.questions?.[0]?.name, questions?.[0]?.name];
    const alias: Answer = { type: "CNAME", name, ttl: TTL_SECONDS, class: "IN", data: fullName };
    return reply(packet, RESPONSE_CODES.noError, answers.length === 0 ? [] : [alias, ...answers], [], transport).bytes;
  } catch {
    return serverFailureFor(query);
  }
}

function codeOf(response: Uint8Array): number {
  return (response[3] ?? 0) & 0x0f;
}

function reply(
  packet: Pick<DecodedPacket, "id" | "flags" | "questions" | "additionals">,
  code: ResponseCode,
  answers: readonly Answer[] = [],
  additionals: readonly Answer[] = [],
  transport: "udp" | "tcp" = "tcp",
): Reply {
  const fullResponse = encodeResponse(packet, code, answers, additionals, false);
  const isNxdomain = code === RESPONSE_CODES.noSuchName;
  if (transport === "tcp" || fullResponse.length <= maxUdpResponseBytes(packet))
    return { kind: "reply", bytes: fullResponse, isNxdomain };
  return { kind: "reply", bytes: encodeResponse(packet, code, [], [], true), isNxdomain };
}

function maxUdpResponseBytes({ additionals = [] }: Pick<DecodedPacket, "additionals">): number {
  const options = additionals.find((record) => record.type === "OPT");
  return options === undefined
    ? MAX_NON_EDNS_BYTES
    : Math.min(MAX_EDNS_BYTES, Math.max(MAX_NON_EDNS_BYTES, options.udpPayloadSize));
}

function encodeResponse(
  {
    id,
    flags = 0,
    questions = [],
    additionals: queryAdditionals = [],
  }: Pick<DecodedPacket, "id" | "flags" | "questions" | "additionals">,
  code: ResponseCode,
  answers: readonly Answer[],
  additionals: readonly Answer[],
  isTruncated: boolean,
): Uint8Array {
  const usesEdns = queryAdditionals.some((record) => record.type === "OPT");
  const options: readonly Answer[] = usesEdns
    ? [
        {
          type: "OPT",
          name: ".",
          udpPayloadSize: MAX_EDNS_BYTES,
          extendedRcode: 0,
          ednsVersion: 0,
          flags: 0,
          flag_do: false,
          options: [],
        },
      ]
    : [];
  return encode({
    type: "response",
    ...(id === undefined ? {} : { id }),
    flags:
      AUTHORITATIVE_ANSWER |
      (flags & RECURSION_DESIRED) |
      RECURSION_AVAILABLE |
      (isTruncated ? TRUNCATED_RESPONSE : 0) |
      code,
    questions: [...questions],
    answers: [...answers],
    additionals: [...additionals, ...options],
  });
}

/** Extracts the header fields that are needed to reply to a malformed query. */
function headerOnly(query: Uint8Array): Pick<DecodedPacket, "id" | "flags" | "questions" | "additionals"> {
  const id = ((query[0] ?? 0) << 8) | (query[1] ?? 0);
  return { id, flags: (query[2] ?? 0) << 8, questions: [], additionals: [] };
}

/**
 * Converts zone records to DNS answers. Names keep the letter case of the question, because some resolvers compare it.
 */
function toAnswers(records: readonly ZoneRecord[], question?: Question): readonly Answer[] {
  return records.map((record): Answer => {
    const name = question?.name ?? record.name;
    switch (record.type) {
      case "A":
        return { type: "A", name, ttl: TTL_SECONDS, class: "IN", data: record.address };
      case "PTR":
        return { type: "PTR", name, ttl: TTL_SECONDS, class: "IN", data: record.target };
      case "SRV":
        return {
          type: "SRV",
          name,
          ttl: TTL_SECONDS,
          class: "IN",
          data: { ...srvWeights, port: record.port, target: record.target },
        };
    }
  });
}

const srvWeights = { priority: 0, weight: 100 } as const;
