// Encodes the files that a user has chosen, so that they can be sent as JSON.

export async function base64Of(content: Blob): Promise<string> {
  return btoa(Array.from(new Uint8Array(await content.arrayBuffer()), (byte) => String.fromCharCode(byte)).join(""));
}
