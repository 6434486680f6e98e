import type { Mutant } from './types.ts'

const promise = 'what is revoked stays so'
const scenario = 'revocations'

export const keys: readonly Mutant[] = [
  {
    name: 'who was away is not told what was revoked',
    promise,
    scenario,
    soon: true,
    file: 'src/security/keys/exchange.ts',
    find: 'this.sendRevocations(peer, blobs)',
    replace: 'void blobs'
  },
  {
    name: 'of a list of revocations only the first is told',
    promise,
    scenario,
    file: 'src/security/keys/exchange.ts',
    find: 'blobs.slice(i, i + MAX_REVOCATIONS)',
    replace: 'blobs.slice(i, i + 1)'
  },
  {
    name: 'a node goes on with its key that was revoked',
    promise,
    scenario,
    soon: true,
    file: 'src/security/keys/driver.ts',
    find: 'if (own !== undefined) this.#own.replace(own)',
    replace: 'void own'
  },
  {
    name: 'each revocation takes the place of the one before',
    promise,
    scenario,
    soon: true,
    file: 'src/security/keys/core/revocations.ts',
    find: 'if (entries.size >= MAX_PER_ISSUER)',
    replace: 'if (entries.size >= 1)'
  },
  {
    name: 'a node that starts again has forgotten what was revoked',
    promise,
    scenario,
    file: 'src/security/keys/revocations.ts',
    find: 'this.#list.add({ ...readRevocation(blob).said, blob, isNonMember: prefix === NON_MEMBER_PREFIX }, () => {})',
    replace: 'void blob'
  }
]
