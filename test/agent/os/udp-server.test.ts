// Tests the UDP server of the agent's DNS and echo servers, on the loopback address.

import { expect, onTestFinished, test } from "vitest";
import { listenOnUdp } from "#workers/agent/os/udp-server.ts";

const LOOPBACK = "127.0.0.1";
type Reply = (answer: Uint8Array) => void;

test("a reply to a client that has closed its port does not stop the server or lose the reply to the next client", async () => {
  let nextReply = Promise.withResolvers<Reply>();
  const server = await listenOnUdp(LOOPBACK, 0, (_bytes, _from, reply) => nextReply.resolve(reply));
  onTestFinished(() => server.close());
  const ask = async () => {
    nextReply = Promise.withResolvers<Reply>();
    const answer = Promise.withResolvers<string>();
    const socket = await Bun.udpSocket({
      hostname: LOOPBACK,
      socket: { data: (_, bytes) => answer.resolve(bytes.toString()) },
    });
    onTestFinished(() => socket.close());
    socket.send("question", server.port, LOOPBACK);
    return { socket, answer: answer.promise, reply: await nextReply.promise };
  };
  const [gone, waiting] = [await ask(), await ask()];
  gone.socket.close();
  // Bun releases the port in a later turn of the event loop, which this round trip waits for.
  const later = await ask();

  gone.reply(Buffer.from("too late"));
  waiting.reply(Buffer.from("first"));
  expect(await waiting.answer).toBe("first");
  later.reply(Buffer.from("second"));
  expect(await later.answer).toBe("second");
});
