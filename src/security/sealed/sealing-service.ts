/** Assembles end-to-end protection for publications and rumours: sealer, opener and group key exchange. */

import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import { REVOKED } from '../../../protocols/sealed/constants.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import type { Links } from '../../links/types.ts'
import type { Membership } from '../../membership/types.ts'
import type { KeyCertificate, PublicationKeys } from '../keys/types.ts'
import { SealedExchange, type SealedRequest, type SealedResponse } from './exchange.ts'
import { agentKeyOf, GroupSecrets, type GroupSecretsComponents } from './group-secrets.ts'
import { Opener } from './opener.ts'
import { Sealer } from './sealer.ts'
import { SignerResolver } from './signer-resolver.ts'

export interface SealingServiceComponents
  extends Pick<GroupSecretsComponents, 'root' | 'refusal' | 'refused' | 'reads'> {
  readonly clock: Clock
  readonly rng: RandomSource
  readonly links: Links
  readonly membership: Membership
  readonly keys: PublicationKeys
  readonly limit: DecodeLimit
  /** Tolerated clock difference in ms. */
  readonly clockSkew: number
}

/** A group key also rotates when a reader leaves. */
const ROTATE_AFTER_MS = 3_600_000
/** Matches how long pubsub retains messages for an unreachable host. */
const KEY_TIMEOUT_MS = 60_000

export class SealingService {
  readonly sealer: Sealer
  readonly opener: Opener
  readonly secrets: GroupSecrets
  readonly #exchange: SealedExchange
  readonly #keys: PublicationKeys
  readonly #self: string
  readonly #unsubscribe: () => void

  constructor(components: SealingServiceComponents) {
    const { clock, links, membership, keys } = components
    const self = (this.#self = membership.self.peer)
    this.#keys = keys
    const ask = (peer: string, question: SealedRequest, timeoutMs = KEY_TIMEOUT_MS): Promise<SealedResponse> =>
      this.#exchange.ask(peer, question, timeoutMs)
    const members = (): string[] =>
      Array.from(membership.members(), ({ record }) => record.peer).filter((peer) => peer !== self)
    this.#exchange = new SealedExchange({ clock, links, answer: (...request) => this.#answer(...request) })
    this.secrets = new GroupSecrets({ ...components, self, rotateAfter: ROTATE_AFTER_MS, ask })
    this.sealer = new Sealer({ self, clock, keys, secrets: this.secrets })
    const signers = new SignerResolver({ self, clock, keys, ask, members })
    this.opener = new Opener({ ...components, self, signers, secrets: this.secrets })
    this.#unsubscribe = membership.subscribe((event) => {
      if (event.kind === 'member-down') this.secrets.gone(event.member.record.peer)
      else if (event.kind === 'member-up') this.#exchange.reachable(event.member.record.peer)
    })
  }

  /** How long a publisher has left key requests unanswered, in ms. */
  silentFor(peer: string): number {
    return this.#exchange.silentFor(peer)
  }

  /** How long the current series of key requests to a publisher has been without an answer, in ms. */
  unansweredFor(peer: string): number {
    return this.#exchange.unansweredFor(peer)
  }

  stop(): void {
    this.#unsubscribe()
    this.#exchange.stop()
  }

  async #answer(peer: string, question: SealedRequest): Promise<SealedResponse> {
    if (question.kind === 'leave') {
      this.secrets.left(peer, question)
      return { kind: 'left' }
    }
    // The reader may not have received the revocation yet.
    if (this.#keys.isRevoked(this.#self, question.kind === 'ask' ? agentKeyOf(question.id) : question.key)) {
      return { kind: 'refusal', code: REVOKED, message: "The publishing agent's key was revoked." }
    }
    if (question.kind === 'ask') return this.secrets.give(peer, question)
    return { kind: 'certificate', blob: this.#certificate(question.key)?.blob }
  }

  /** Also returns an expired certificate, because retained publications outlive their key. */
  #certificate(key: string): KeyCertificate | undefined {
    const certificate = this.#keys.cached(key) ?? this.#keys.archived(key)
    return certificate && !this.#keys.isRevoked(certificate.peer, key) ? certificate : undefined
  }
}
