/** Derives group keys, grants them to authorized readers, and fetches other publishers' keys. */

import nodeCrypto, { hkdfSync } from 'node:crypto'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { ID_PREFIX_LENGTH } from '../../../protocols/keys/constants.ts'
import { GROUP_ID_BYTES, KEY_BYTES, MAX_SEALED, NONCE_BYTES } from '../../../protocols/sealed/constants.ts'
import type { Group, KeyAsk, Leave } from '../../../protocols/sealed/messages.ts'
import { BoundedMap, MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import { PeerQuota } from '../../network/core/peer-quota.ts'
import { type Agreement, agree, agreed, SEED_BYTES } from '../keys/agreement.ts'
import type { KeyCertificate, PublicationKeys } from '../keys/types.ts'
import { decrypt, encrypt } from './aead.ts'
import { GroupKeys } from './core/group-keys.ts'
import { refusalCodeOf, type SealedRequest, type SealedResponse } from './exchange.ts'
import { PromiseCache } from './promise-cache.ts'

export interface GroupSecretsComponents {
  readonly self: string
  readonly clock: Pick<Clock, 'now' | 'monotonic'>
  readonly rng: Pick<RandomSource, 'bytes'>
  readonly keys: Pick<PublicationKeys, 'own' | 'admit' | 'isGood'>
  /** The 32-byte host secret from which all group keys derive. Stable across restarts. */
  readonly root: Uint8Array
  /** How long a key is used, in ms. */
  readonly rotateAfter: number
  readonly ask: (peer: string, question: SealedRequest) => Promise<SealedResponse>
  /** Returns an error if the agent may not read the topic. */
  readonly refusal: (reader: KeyCertificate, topic: string) => MeshError | undefined
  /** Reports a denied key request. */
  readonly refused: (refusal: MeshError) => void
  /** Whether a local agent still subscribes to the topic. */
  readonly reads: (reader: string, topic: string) => boolean
}

/** Size of each cache. Evicted entries can be derived or fetched again. */
const MAX_CACHED = MAX_TRACKED_PEERS
/** How often key holders' permissions are checked again. */
const REVIEW_MS = 1_000

/**
 * Rate of new reader certificates per host, since each costs about 1.4 ms. The burst lets hundreds of agents start at
 * once.
 */
const CERTIFICATE_RATE = { burst: 512, perSecond: 16 } as const

const PURPOSE = 'phoenix sealed 1'

/** The keys that a local reader holds for one publisher's group. */
interface HeldKeys extends Group {
  readonly peer: string
  readonly reader: string
  /** Cache keys into `#keys`. */
  readonly names: Set<string>
}

/**
 * A group is one agent's publications to one topic. Keys are derived from their ids, so a publisher can supply the key
 * for any message in its log, even after a restart.
 */
export class GroupSecrets {
  readonly #components: GroupSecretsComponents
  readonly #groups: GroupKeys<KeyCertificate>
  readonly #derived = new BoundedMap<string, Uint8Array>(MAX_CACHED)
  /** Keyed by the reader's certificate. */
  readonly #agreements = new PromiseCache<Agreement>(MAX_CACHED)
  /** By HPKE encapsulation. */
  readonly #secrets = new PromiseCache<Uint8Array>(MAX_CACHED)
  readonly #keys = new PromiseCache<Uint8Array>(MAX_CACHED)
  /**
   * By publisher, group and reader. One entry per key would let a busy group evict others, whose publishers would then
   * never get a leave notice.
   */
  readonly #taken = new BoundedMap<string, HeldKeys>(MAX_CACHED)
  readonly #quota: PeerQuota
  #reviewed = 0

  constructor(components: GroupSecretsComponents) {
    this.#components = components
    this.#quota = new PeerQuota(CERTIFICATE_RATE, components.clock.monotonic())
    const draw = (agentKey: string): string => {
      const id = Buffer.from(components.rng.bytes(GROUP_ID_BYTES))
      id.write(agentKey.slice(0, ID_PREFIX_LENGTH), 'base64url')
      return id.toString('latin1')
    }
    this.#groups = new GroupKeys(draw, {
      rotateAfter: components.rotateAfter,
      messages: MAX_SEALED,
      groups: MAX_CACHED
    })
  }

  // ---- publishing ----

  /** The key and number for the group's next message. */
  next(group: Group): { id: Uint8Array; number: number; key: Uint8Array } {
    const now = this.#components.clock.now()
    if (Math.abs(now - this.#reviewed) >= REVIEW_MS) this.review()
    const agentKey = this.#components.keys.own(group.agent).certificate.id
    const { id, number } = this.#groups.next(nameOf(group), now, agentKey)
    return { id: Buffer.from(id, 'latin1'), number, key: this.#derive(group, id) }
  }

  /** The key of a message that `peer` has published, if that is this host. */
  own(peer: string, group: Group, id: Uint8Array): Uint8Array | undefined {
    return peer === this.#components.self ? this.#derive(group, Buffer.from(id).toString('latin1')) : undefined
  }

  /** Rotates keys whose holders have lost access. */
  review(): void {
    const { clock, keys, refusal } = this.#components
    this.#reviewed = clock.now()
    this.#groups.review((group, reader) => keys.isGood(reader) && refusal(reader, topicOf(group)) === undefined)
  }

  gone(peer: string): void {
    this.#groups.review((_group, reader) => reader.peer !== peer)
  }

  /**
   * Answers a key request. Rejects with `ERR_UNTRUSTED`, `ERR_FORBIDDEN`, or `ERR_LIMIT` if the host exceeds its rate.
   */
  async give(peer: string, { agent, topic, id, certificate }: Omit<KeyAsk, 'ask'>): Promise<SealedResponse> {
    const { self, rng, clock } = this.#components
    const shown = Buffer.from(certificate).toString('latin1')
    if (!this.#agreements.has(shown) && !this.#quota.take(peer, 1, clock.monotonic())) {
      throw new MeshError('ERR_LIMIT', `${peer} exceeded the rate limit for reader certificates`)
    }
    const reader = await this.#components.keys.admit(certificate)
    if (reader.peer !== peer)
      throw new MeshError('ERR_UNTRUSTED', `${peer} requested a key for an agent of ${reader.peer}`)
    const group = { agent, topic }
    const key = this.#grant(group, id, reader)
    const { enc, secret } = await this.#agreements.get(shown, () =>
      agree({ recipient: reader.agreement, info: infoOf(self, reader), seed: rng.bytes(SEED_BYTES) })
    )
    const nonce = rng.bytes(NONCE_BYTES)
    return { kind: 'key', enc, nonce, sealed: encrypt(secret, nonce, key, coverOf(group, id)) }
  }

  /** Throws `ERR_FORBIDDEN`. */
  #grant(group: Group, id: Uint8Array, reader: KeyCertificate): Uint8Array {
    const refusal = this.#components.refusal(reader, group.topic)
    if (refusal !== undefined) {
      this.#components.refused(refusal)
      throw refusal
    }
    const text = Buffer.from(id).toString('latin1')
    this.#groups.given(nameOf(group), text, reader)
    return this.#derive(group, text)
  }

  left(peer: string, { reader, ...group }: Omit<Leave, 'ask' | 'kind'>): void {
    this.#groups.left(nameOf(group), { peer, agent: reader })
  }

  #derive(group: Group, id: string): Uint8Array {
    const name = `${id}${nameOf(group)}`
    let key = this.#derived.get(name)
    if (key === undefined) {
      const info = pack([group.agent, group.topic])
      key = new Uint8Array(hkdfSync('sha256', this.#components.root, Buffer.from(id, 'latin1'), info, KEY_BYTES))
      this.#derived.set(name, key)
    }
    return key
  }

  // ---- reading ----

  /** Fetches a key for a local agent. Rejects with `ERR_FORBIDDEN`, `ERR_UNTRUSTED` or `ERR_PEER_UNREACHABLE`. */
  take(reader: string, peer: string, group: Group, id: Uint8Array): Promise<Uint8Array> {
    const text = Buffer.from(id).toString('latin1')
    // Includes the peer, because another host could reuse the id.
    const name = `${text}${peer} ${reader}`
    return this.#keys.get(name, async () => {
      const key = await this.#fetch(reader, peer, group, id)
      this.#note(name, reader, peer, group)
      // The reader may have unsubscribed during the fetch.
      this.releaseUnread(reader)
      return key
    })
  }

  #note(name: string, reader: string, peer: string, group: Group): void {
    const from = `${peer} ${reader}\n${nameOf(group)}`
    const names = this.#taken.get(from)?.names ?? new Set()
    // Both collections are FIFO, so evicted names are at the front.
    for (const old of names) {
      if (this.#keys.has(old)) break
      names.delete(old)
    }
    names.add(name)
    this.#taken.touch(from, { ...group, peer, reader, names })
  }

  async #fetch(reader: string, peer: string, group: Group, id: Uint8Array): Promise<Uint8Array> {
    const { self, keys, ask } = this.#components
    const { certificate, agreement } = keys.own(reader)
    if (peer === self) return this.#grant(group, id, certificate)
    let answer: SealedResponse
    try {
      answer = await ask(peer, { kind: 'ask', ...group, id, certificate: certificate.blob })
    } catch (error) {
      // The reader's own key may have expired or been revoked while the request waited.
      const isOutdated = refusalCodeOf(error) === 'ERR_UNTRUSTED' && keys.own(reader).certificate.id !== certificate.id
      if (isOutdated) return this.#fetch(reader, peer, group, id)
      throw error
    }
    const { enc, nonce, sealed } = answer as Extract<SealedResponse, { kind: 'key' }>
    const secret = await this.#secrets.get(Buffer.from(enc).toString('latin1'), () =>
      agreed(agreement, enc, infoOf(peer, certificate))
    )
    const key = decrypt(secret, nonce, sealed, coverOf(group, id))
    if (key === undefined) throw new MeshError('ERR_UNTRUSTED', `${peer} gave a key that was not sealed for ${reader}`)
    return key
  }

  /** Drops the keys of topics that an agent no longer reads, and tells their publishers to rotate. */
  releaseUnread(reader: string): void {
    const { self, ask, reads } = this.#components
    for (const [from, { agent, topic, peer, names, ...taken }] of this.#taken) {
      if (taken.reader !== reader || reads(reader, topic)) continue
      this.#taken.delete(from)
      for (const name of names) this.#keys.delete(name)
      if (peer === self) this.left(self, { agent, topic, reader })
      // A publisher that is unreachable for that long sees this host as down and rotates anyway.
      else ask(peer, { kind: 'leave', agent, topic, reader }).catch(() => {})
    }
  }
}

/** The prefix of the agent key's id that a group key belongs to. Stored ids of 0.1.0 are random and match none. */
export function agentKeyOf(groupKeyId: Uint8Array): string {
  return Buffer.from(groupKeyId).toString('base64url').slice(0, ID_PREFIX_LENGTH)
}

function nameOf({ agent, topic }: Group): string {
  return `${topic} ${agent}`
}

/** Topics have no white space. */
function topicOf(name: string): string {
  return name.slice(0, name.indexOf(' '))
}

function infoOf(publisher: string, { id }: KeyCertificate): Uint8Array {
  return pack([PURPOSE, publisher, id])
}

function coverOf({ agent, topic }: Group, id: Uint8Array): Uint8Array {
  return nodeCrypto.hash('sha256', pack([agent, topic, id]), 'buffer')
}
