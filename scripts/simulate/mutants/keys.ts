import type { Mutant } from './types.ts'

const promise = 'revocations are permanent'
const scenario = 'revocations'

export const keys: readonly Mutant[] = [
  {
    name: 'a returning peer is not sent the revocations',
    promise,
    scenario,
    soon: true,
    file: 'src/security/keys/exchange.ts',
    find: 'this.sendRevocations(peer, blobs)',
    replace: 'void blobs'
  },
  {
    name: 'only the first revocation of each batch is sent',
    promise,
    scenario,
    file: 'src/security/keys/exchange.ts',
    find: 'blobs.slice(i, i + MAX_REVOCATIONS)',
    replace: 'blobs.slice(i, i + 1)'
  },
  {
    name: 'a node keeps using its revoked key',
    promise,
    scenario,
    soon: true,
    file: 'src/security/keys/driver.ts',
    find: 'if (own !== undefined) this.#own.replace(own)',
    replace: 'void own'
  },
  {
    name: 'each revocation evicts the previous one',
    promise,
    scenario,
    soon: true,
    file: 'src/security/keys/core/revocations.ts',
    find: 'if (entries.size >= MAX_PER_ISSUER)',
    replace: 'if (entries.size >= 1)'
  },
  {
    name: 'revocations are not loaded after a restart',
    promise,
    scenario,
    file: 'src/security/keys/revocations.ts',
    find: 'this.#list.add({ ...readRevocation(blob).said, blob, isNonMember: prefix === NON_MEMBER_PREFIX }, () => {})',
    replace: 'void blob'
  }
]
