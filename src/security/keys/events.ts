/** Events for rejected certificates, revocations and clock skew. */

export type KeyEvent =
  /**
   * Certificates were rejected; coalesced per second. `reason` is 'forged', 'early', 'expired' or 'revoked', and is
   * absent for a malformed certificate.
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
  /** An agent key was revoked. Without `key`, the whole host `peer` was revoked. */
  | { kind: 'key-revoked'; peer: string; key: string | undefined; issuer: string }
  /**
   * The peer's clock differs by more than `security.clockSkew`. It is at least `offset` ms ahead, or behind if
   * negative.
   */
  | { kind: 'clock-skew'; peer: string; offset: number }
