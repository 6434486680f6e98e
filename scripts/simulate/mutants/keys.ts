/** Mutants of the revocation of keys and certificates, and of the keys of retained publications. */

import type { Mutant } from './types.ts'

const guarantee = 'revocations are permanent'
const scenario = 'revocations'

export const keys: readonly Mutant[] = [
  {
    name: 'revocation lists are ordered by date despite their numbers',
    guarantee,
    scenario: 'revocation-lists',
    file: 'src/security/roles/core/list-order.ts',
    find: 'compareHex(a.number, b.number) || ',
    replace: ''
  },
  {
    name: 'stored revocation lists are not loaded',
    guarantee,
    scenario: 'revocation-lists',
    file: 'src/security/roles/lists/list-store.ts',
    find: 'this.all = lists',
    replace: 'void lists'
  },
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
    find: 'this.list.add({ ...readRevocation(blob).claims, blob, isNonMember: prefix === NON_MEMBER_PREFIX }, () => {})',
    replace: 'void blob'
  },
  {
    name: 'the certificates of expired keys are not stored',
    guarantee: 'subscriptions report every gap',
    scenario: 'protected-backlogs',
    soon: true,
    file: 'src/security/keys/certificate-archive.ts',
    find: '{ key: keyOf(section, id), value: blob }, ',
    replace: ''
  },
  {
    name: 'an expired key does not verify log entries',
    guarantee: 'subscriptions report every gap',
    scenario: 'protected-backlogs',
    soon: true,
    file: 'src/pubsub/reader/log-feed.ts',
    find: 'offset ? STORED : backlogSince',
    replace: 'this.#c.clock.now()'
  },
  {
    name: 'a publisher does not supply expired certificates',
    guarantee: 'subscriptions report every gap',
    scenario: 'protected-backlogs',
    soon: true,
    file: 'src/security/sealed/sealing-service.ts',
    find: 'this.#keys.cached(key) ?? this.#keys.archived(key)',
    replace: 'this.#keys.byId(key)'
  },
  {
    name: 'publications under a revoked key are skipped without an error',
    guarantee: 'subscriptions report every gap',
    scenario: 'protected-backlogs',
    soon: true,
    file: 'src/pubsub/subscription/key-gaps.ts',
    find: 'const isReported = this.#runs.has(publisher)',
    replace: 'const isReported = true'
  },
  {
    name: 'revocation does not cover encrypted or authenticated publications',
    guarantee,
    scenario: 'protected-backlogs',
    soon: true,
    file: 'src/security/sealed/opener.ts',
    find: '(seal !== undefined && keys.isRevoked(author.peer, agentKeyOf(seal.id)))',
    replace: 'false'
  },
  {
    name: 'revocation does not cover cached certificates',
    guarantee,
    scenario: 'protected-backlogs',
    soon: true,
    file: 'src/security/sealed/opener.ts',
    find: '(signature !== undefined && keys.isRevoked(author.peer, signature.key))',
    replace: 'false'
  },
  {
    name: "a group key outlasts its agent's key",
    guarantee,
    scenario: 'protected-backlogs',
    soon: true,
    file: 'src/security/sealed/core/group-keys.ts',
    find: 'current?.agentKey !== agentKey',
    replace: 'current === undefined'
  },
  {
    name: 'an expired key cannot be revoked',
    guarantee,
    scenario: 'protected-backlogs',
    soon: true,
    file: 'src/security/keys/driver.ts',
    find: 'this.cached(keyOrPeer) ?? this.archived(keyOrPeer)',
    replace: 'this.byId(keyOrPeer)'
  }
]
