/** The names of OAuth callers. Their namespace is reserved, so the issuer cannot give a caller any other name. */

import { MAX_NAME_BYTES } from '../../../protocols/point-to-point/constants.ts'

export const RESERVED_NAME = 'must not start with "@oauth", which is reserved for OAuth callers'

/** Wildcards, white space, control characters and the escape character itself. */
const ESCAPED = /[%*>\s\p{Cc}]/gu

export function isOAuthName(name: string): boolean {
  return name.startsWith('@oauth')
}

/**
 * Maps a claim to a name, one to one. Dots are kept, so a rule can spell an e-mail address as it is. Returns undefined
 * if the claim is not a non-empty string, or if the name would be too long.
 */
export function toOAuthName(claim: unknown, realm?: string): string | undefined {
  if (typeof claim !== 'string' || claim === '' || !claim.isWellFormed()) return undefined
  const escaped = claim.replace(ESCAPED, (character) => (character === '*' ? '%2A' : encodeURIComponent(character)))
  const name = `@oauth${realm === undefined ? '' : `-${realm}`}.${escaped}`
  return new TextEncoder().encode(name).length <= MAX_NAME_BYTES ? name : undefined
}
