/** Mutants of key revocation. */

import type { Mutant } from './types.ts'

const guarantee = 'revocations are permanent'
const scenario = 'revocations'

export const keys: readonly Mutant[] = [
  {
    name: 'a returning peer is not sent the revocations',
    guarantee,
    scenario,
    soon: true,
    file: 'src/security/keys/exchange.ts',
    find: 'this.sendRevocations(peer, blobs)',
    replace: 'void blobs'
  },
  {
    name: 'only the first revocation of each batch is sent',
    guarantee,
    scenario,
    file: 'src/security/keys/exchange.ts',
    find: 'blobs.slice(i, i + MAX_REVOCATIONS)',
    replace: 'blobs.slice(i, i + 1)'
  },
  {
    name: 'a node keeps using its revoked key',
    guarantee,
    scenario,
    soon: true,
    file: 'src/security/keys/driver.ts',
    find: 'if (own !== undefined) this.#own.replace(own)',
    replace: 'void own'
  },
  {
    name: 'each revocation evicts the previous one',
    guarantee,
    scenario,
    soon: true,
    file: 'src/security/keys/core/revocations.ts',
    find: 'if (entries.size >= MAX_PER_ISSUER)',
    replace: 'if (entries.size >= 1)'
  },
  {
    name: 'revocations are not loaded after a restart',
    guarantee,
    scenario,
    file: 'src/security/keys/revocations.ts',
    find: 'this.#list.add({ ...readRevocation(blob).said, blob, isNonMember: prefix === NON_MEMBER_PREFIX }, () => {})',
    replace: 'void blob'
  }
]
