/** Finds the certificate that a publication was signed with, even if it has expired or its host is away. */

import { MAX_TRACKED_PEERS } from '../../base/core/collections/bounded-map.ts'
import type { Clock } from '../../base/ports.ts'
import type { KeyCertificate, PublicationKeys } from '../keys/types.ts'
import type { SealedRequest, SealedResponse } from './exchange.ts'
import { PromiseCache } from './promise-cache.ts'

export interface SignerResolverComponents {
  readonly self: string
  readonly clock: Pick<Clock, 'after'>
  readonly keys: Pick<PublicationKeys, 'admitExpired' | 'cached' | 'archived'>
  readonly ask: (peer: string, question: SealedRequest, timeoutMs?: number) => Promise<SealedResponse>
  /** The other live members. */
  readonly members: () => string[]
}

/** How long the publisher has to answer before other sources are used. */
const HEAD_START_MS = 1_000
const MEMBER_TIMEOUT_MS = 2_000
/** The members that are asked first. Each round asks twice as many, because in a sparse overlay most have to be dialled. */
const FIRST_ROUND = 64

/**
 * The publisher is asked first, because it may know of a revocation that has not reached this node. A certificate is
 * signed by its host, so the local archive or any other member can supply it while the publisher does not answer.
 */
export class SignerResolver {
  readonly #components: SignerResolverComponents
  /** By host and key id, so that one host's answer cannot poison another's entry. */
  readonly #lookups = new PromiseCache<KeyCertificate | undefined>(MAX_TRACKED_PEERS)

  constructor(components: SignerResolverComponents) {
    this.#components = components
  }

  /**
   * `attached` is the certificate that came with the message, if any. Resolves with undefined if the publisher does not
   * have the key. Rejects with `ERR_PEER_UNREACHABLE`, the publisher's refusal, or `ERR_UNTRUSTED` for an invalid
   * certificate.
   */
  async find(peer: string, key: string, attached: Uint8Array | undefined): Promise<KeyCertificate | undefined> {
    const cached = this.#components.keys.cached(key)
    if (cached !== undefined) return cached
    if (attached !== undefined) return this.#admit(key, attached)
    return this.#lookups.get(`${peer} ${key}`, () => this.#lookUp(peer, key))
  }

  async #lookUp(peer: string, key: string): Promise<KeyCertificate | undefined> {
    const { self, clock, keys } = this.#components
    if (peer === self) return keys.archived(key)
    const { promise, resolve, reject } = Promise.withResolvers<KeyCertificate | undefined>()
    let isSettled = false
    const search = (): Promise<KeyCertificate> => this.#findElsewhere(peer, key, () => !isSettled)
    const timer = clock.after(HEAD_START_MS, () => search().then(resolve, () => {}))
    this.#ask(peer, key).then((certificate) => resolve(certificate ?? keys.archived(key)), reject)
    return promise.finally(() => {
      isSettled = true
      timer.cancel()
    })
  }

  /** Rejects if no source has it. */
  async #findElsewhere(publisher: string, key: string, isWanted: () => boolean): Promise<KeyCertificate> {
    const { keys, members } = this.#components
    const archived = keys.archived(key)
    if (archived !== undefined) return archived
    const others = members().filter((peer) => peer !== publisher)
    const ask = async (peer: string): Promise<KeyCertificate> =>
      (await this.#ask(peer, key, MEMBER_TIMEOUT_MS)) ?? Promise.reject()
    for (let count = FIRST_ROUND; others.length > 0 && isWanted(); count *= 2) {
      const found = await Promise.any(others.splice(0, count).map(ask)).catch(() => undefined)
      if (found !== undefined) return found
    }
    return Promise.reject()
  }

  async #ask(peer: string, key: string, timeoutMs?: number): Promise<KeyCertificate | undefined> {
    const answer = await this.#components.ask(peer, { kind: 'who', key }, timeoutMs)
    return answer.kind === 'certificate' ? answer.blob && this.#admit(key, answer.blob) : undefined
  }

  /** Returns undefined for the certificate of another key. */
  #admit(key: string, blob: Uint8Array): KeyCertificate | undefined {
    const certificate = this.#components.keys.admitExpired(blob)
    return certificate.id === key ? certificate : undefined
  }
}
