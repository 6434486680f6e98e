export type KeyEvent =
  /**
   * Certificates that this node did not take, summed up once a second; `reason`: 'forged', 'early', 'expired' or 'revoked', none for what is no
   * certificate.
   */
  | {
      kind: 'key-refused'
      message: string
      count: number
      reason?: string
      peer?: string
      agent?: string
      key?: string
    }
  /** A key of an agent is good no more, or, without `key`, all that the host `peer` vouches for. */
  | { kind: 'key-revoked'; peer: string; key: string | undefined; issuer: string }
  /** The peer's clock is off by more than `security.clockSkew`: `offset` ms ahead of ours, at least; behind where negative. */
  | { kind: 'clock-skew'; peer: string; offset: number }
