// Defines how one node reaches another to send it a volume's data.

/**
 * How an operation reaches its peer, an operation on another node. `direct` is an SSH connection with a one-time key.
 * With `relay`, the coordinator forwards each operation's output to the other's input.
 */
export type PeerRoute =
  | { readonly kind: "relay" }
  | {
      readonly kind: "direct";
      readonly host: string;
      readonly port: number;
      /** The SSH host key, in the form `<key type> <Base64 key>`. */
      readonly hostKey: string;
      readonly privateKey: string;
    };

/**
 * How an operation accepts the connection from its peer. With `direct`, the operation outputs one byte when it has
 * authorized the one-time SSH key, and another when the peer has connected.
 */
export type PeerListener = { readonly kind: "relay" } | { readonly kind: "direct"; readonly publicKey: string };
