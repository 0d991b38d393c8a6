// Defines the record of a quarantined address: one that was released but must not be reused yet. Pure.

/**
 * The former address of a task or service, or the subnet of a removed node. It is not reused while any node in the
 * cluster may still have routes that contain it. Written by the code that releases the address, and deleted by the
 * control loop. Key: the address or subnet.
 */
export type QuarantinedAddress = {
  readonly id: string;
  /**
   * The generation (version number) of the first routes without this address. Absent until the control loop sets it.
   */
  readonly generation?: number;
};
