/** Converts message protection between send options, message flags and bit masks. */

import { Protection } from '../../../protocols/secure-channel/constants.ts'

export interface ProtectionOptions {
  /** Signs the message with the agent's key, so third parties can verify it. */
  sign?: boolean | undefined
  /** Proves the message's origin and integrity to its receiver only. */
  authenticate?: boolean | undefined
  /** Only the receiving agent's node can read the message. */
  encrypt?: boolean | undefined
}

/** The protection that a message claims, or that its receiver has verified. */
export interface ProtectionMarks {
  readonly signed?: boolean | undefined
  readonly authenticated?: boolean | undefined
  readonly encrypted?: boolean | undefined
}

/** Returns the bit mask. Signing and encryption imply authentication. */
export function protectionOf({ sign, authenticate, encrypt }: ProtectionOptions): number {
  const asked = (sign ? Protection.signed : 0) | (encrypt ? Protection.encrypted : 0)
  return asked !== 0 || authenticate ? asked | Protection.authenticated : 0
}

/** Returns only the flags that are set. */
export function marksOf(protection: number): ProtectionMarks {
  return {
    ...((protection & Protection.signed) !== 0 && { signed: true }),
    ...((protection & Protection.authenticated) !== 0 && { authenticated: true }),
    ...((protection & Protection.encrypted) !== 0 && { encrypted: true })
  }
}

export function declaredProtection(marks: ProtectionMarks): number {
  return protectionOf(optionsFor(marks))
}

/** The options that request the same protection. */
export function optionsFor({ signed, authenticated, encrypted }: ProtectionMarks): ProtectionOptions {
  return { sign: signed, authenticate: authenticated, encrypt: encrypted }
}

/** Formats a bit mask for display. */
export function describeProtection(protection: number): string {
  return Object.keys(marksOf(protection)).join(', ') || 'none'
}
