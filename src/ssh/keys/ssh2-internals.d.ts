// Declares the two functions inside ssh2 that signed-login.ts needs. The package's version is pinned.

declare module "ssh2/lib/protocol/utils.js" {
  export function convertSignature(signature: Buffer, keyType: string): Buffer;
  export function sendPacket(protocol: unknown, packet: Buffer): void;
}
