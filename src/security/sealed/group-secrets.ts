import { hash, hkdfSync } from 'node:crypto'
import { pack } from '../../../protocols/envelope/messagepack.ts'
import { MeshError } from '../../../protocols/errors.ts'
import { GROUP_ID_BYTES, KEY_BYTES, MAX_SEALED, NONCE_BYTES } from '../../../protocols/sealed/constants.ts'
import type { Group, KeyAsk, Leave } from '../../../protocols/sealed/messages.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import { PeerQuota } from '../../network/core/peer-quota.ts'
import { type Agreement, agree, agreed, SEED_BYTES } from '../keys/agreement.ts'
import type { KeyCertificate, Keys } from '../keys/types.ts'
import { decrypt, encrypt } from './aead.ts'
import { GroupKeys } from './core/group-keys.ts'
import type { Answer, Question } from './exchange.ts'
import { PromiseCache } from './promise-cache.ts'

export interface GroupSecretsComponents {
  readonly self: string
  readonly clock: Pick<Clock, 'now' | 'monotonic'>
  readonly rng: Pick<RandomSource, 'bytes'>
  readonly keys: Pick<Keys, 'own' | 'admit' | 'isGood'>
  /** 32 bytes that only this host knows, in this life and the next: what all keys of its groups follow from. */
  readonly root: Uint8Array
  /** ms for which one key is used. */
  readonly rotateAfter: number
  readonly ask: (peer: string, question: Question) => Promise<Answer>
  /** Why an agent may not read the topic; undefined where it may. */
  readonly refusal: (reader: KeyCertificate, topic: string) => MeshError | undefined
  /** Somebody asked for a key that he may not have. */
  readonly refused: (refusal: MeshError) => void
  /** Whether an agent of this node reads the topic still. */
  readonly reads: (reader: string, topic: string) => boolean
}

/** Groups, keys and agreements remembered, each. A guess: all can be had again. */
const KEPT = 4_096
/** ms between two looks at whether those who were given keys may still read. A guess: a revocation takes as long to spread. */
const REVIEW = 1_000

/**
 * Certificates of readers that one host may show: a burst, and as many each second. To check one and agree a secret with it takes 1.4 ms, and its
 * author next to nothing. A guess: hundreds of agents that begin to read at once.
 */
const SHOWN = { burst: 512, perSecond: 16 } as const

const PURPOSE = 'phoenix sealed 1'

/** Where a reader's keys come from. */
interface Taken extends Group {
  readonly peer: string
  readonly reader: string
  /** Their names: the newest, as long as they are remembered. */
  readonly names: Set<string>
}

/**
 * Keys of groups: one for all that an agent publishes to one topic, until somebody who has it reads no more. A key follows from
 * its id, so whoever may read the topic can be given that of anything in its log, in any life of the publisher.
 */
export class GroupSecrets {
  readonly #components: GroupSecretsComponents
  readonly #groups: GroupKeys<KeyCertificate>
  readonly #derived = new Map<string, Uint8Array>()
  /** By the reader's certificate. */
  readonly #agreements = new PromiseCache<Agreement>(KEPT)
  /** By what HPKE encapsulates. */
  readonly #secrets = new PromiseCache<Uint8Array>(KEPT)
  readonly #keys = new PromiseCache<Uint8Array>(KEPT)
  /** By publisher, group and reader: a group that has had many keys pushes out no other, whose publisher would not hear that it is read no more. */
  readonly #taken = new Map<string, Taken>()
  readonly #shown: PeerQuota
  #reviewed = 0

  constructor(components: GroupSecretsComponents) {
    this.#components = components
    this.#shown = new PeerQuota(SHOWN, components.clock.monotonic())
    const draw = (): string => Buffer.from(components.rng.bytes(GROUP_ID_BYTES)).toString('latin1')
    this.#groups = new GroupKeys(draw, { rotateAfter: components.rotateAfter, messages: MAX_SEALED, groups: KEPT })
  }

  // ---- publishing ----

  /** What the next message to the group is sealed with. */
  next(group: Group): { id: Uint8Array; number: number; key: Uint8Array } {
    const now = this.#components.clock.now()
    if (Math.abs(now - this.#reviewed) >= REVIEW) this.review()
    const { id, number } = this.#groups.next(nameOf(group), now)
    return { id: Buffer.from(id, 'latin1'), number, key: this.#derive(group, id) }
  }

  /** Whoever may not read any more gets no further key. */
  review(): void {
    const { clock, keys, refusal } = this.#components
    this.#reviewed = clock.now()
    this.#groups.review((group, reader) => keys.isGood(reader) && refusal(reader, topicOf(group)) === undefined)
  }

  gone(peer: string): void {
    this.#groups.review((_group, reader) => reader.peer !== peer)
  }

  /** Rejects with `ERR_UNTRUSTED`, `ERR_FORBIDDEN`, and `ERR_LIMIT` where the host has shown too many certificates of late. */
  async give(peer: string, { agent, topic, id, certificate }: Omit<KeyAsk, 'ask'>): Promise<Answer> {
    const { self, rng, clock } = this.#components
    const shown = Buffer.from(certificate).toString('latin1')
    if (!this.#agreements.has(shown) && !this.#shown.take(peer, 1, clock.monotonic())) {
      throw new MeshError('ERR_LIMIT', `${peer} shows too many certificates`)
    }
    const reader = await this.#components.keys.admit(certificate)
    if (reader.peer !== peer) throw new MeshError('ERR_UNTRUSTED', `${peer} asks for an agent of ${reader.peer}`)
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
      if (this.#derived.size >= KEPT) this.#derived.delete(this.#derived.keys().next().value!)
      this.#derived.set(name, key)
    }
    return key
  }

  // ---- reading ----

  /** For an agent of this node. Rejects with `ERR_FORBIDDEN`, `ERR_UNTRUSTED`, `ERR_PEER_UNREACHABLE`. */
  take(reader: string, peer: string, group: Group, id: Uint8Array): Promise<Uint8Array> {
    const text = Buffer.from(id).toString('latin1')
    // Another host may say the same id, and knows no more than its own key.
    const name = `${text}${peer} ${reader}`
    return this.#keys.get(name, async () => {
      const key = await this.#fetch(reader, peer, group, id)
      this.#note(name, reader, peer, group)
      // It may have closed its subscription meanwhile.
      this.less(reader)
      return key
    })
  }

  #note(name: string, reader: string, peer: string, group: Group): void {
    const from = `${peer} ${reader}\n${nameOf(group)}`
    const names = this.#taken.get(from)?.names ?? new Set()
    // Both forget the oldest first.
    for (const old of names) {
      if (this.#keys.has(old)) break
      names.delete(old)
    }
    names.add(name)
    this.#taken.delete(from)
    this.#taken.set(from, { ...group, peer, reader, names })
    if (this.#taken.size > KEPT) this.#taken.delete(this.#taken.keys().next().value!)
  }

  async #fetch(reader: string, peer: string, group: Group, id: Uint8Array): Promise<Uint8Array> {
    const { self, keys, ask } = this.#components
    const { certificate, agreement } = keys.own(reader)
    if (peer === self) return this.#grant(group, id, certificate)
    const answer = await ask(peer, { kind: 'ask', ...group, id, certificate: certificate.blob })
    const { enc, nonce, sealed } = answer as Extract<Answer, { kind: 'key' }>
    const secret = await this.#secrets.get(Buffer.from(enc).toString('latin1'), () =>
      agreed(agreement, enc, infoOf(peer, certificate))
    )
    const key = decrypt(secret, nonce, sealed, coverOf(group, id))
    if (key === undefined) throw new MeshError('ERR_UNTRUSTED', `${peer} gave a key that was not sealed for ${reader}`)
    return key
  }

  /** An agent reads less than before: it gives up the keys of what it reads no more, and their publishers use others from now on. */
  less(reader: string): void {
    const { self, ask, reads } = this.#components
    for (const [from, { agent, topic, peer, names, ...taken }] of this.#taken) {
      if (taken.reader !== reader || reads(reader, topic)) continue
      this.#taken.delete(from)
      for (const name of names) this.#keys.delete(name)
      if (peer === self) this.left(self, { agent, topic, reader })
      // Of a host that cannot be told for so long this one is gone, too.
      else ask(peer, { kind: 'leave', agent, topic, reader }).catch(() => {})
    }
  }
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
  return hash('sha256', pack([agent, topic, id]), 'buffer')
}
