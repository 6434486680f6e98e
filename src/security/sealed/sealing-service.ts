/** Assembles end-to-end protection for publications and rumours: sealer, opener and group key exchange. */

import type { DecodeLimit } from '../../../protocols/envelope/decoded-size/check.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import type { Links } from '../../links/types.ts'
import type { Membership } from '../../membership/types.ts'
import type { KeyCertificate, Keys } from '../keys/types.ts'
import { SealedExchange, type SealedRequest, type SealedResponse } from './exchange.ts'
import { GroupSecrets } from './group-secrets.ts'
import { Opener } from './opener.ts'
import { Sealer } from './sealer.ts'

export interface SealingServiceComponents {
  readonly clock: Clock
  readonly rng: RandomSource
  readonly links: Links
  readonly membership: Membership
  readonly keys: Keys
  readonly limit: DecodeLimit
  /** A 32-byte host secret that is stable across restarts. */
  readonly root: Uint8Array
  /** Group key lifetime in ms. Default one hour. A key also rotates when a reader leaves. */
  readonly rotateAfter?: number | undefined
  /** Returns an error if the agent may not read the topic. */
  readonly refusal: (reader: KeyCertificate, topic: string) => MeshError | undefined
  /** Reports a denied key request. */
  readonly refused: (refusal: MeshError) => void
  /** Whether a local agent still subscribes to the topic. */
  readonly reads: (reader: string, topic: string) => boolean
}

const ROTATE_AFTER_MS = 3_600_000
/** Matches how long pubsub retains messages for an unreachable host. */
const KEY_TIMEOUT_MS = 60_000

export class SealingService {
  readonly sealer: Sealer
  readonly opener: Opener
  readonly secrets: GroupSecrets
  readonly #exchange: SealedExchange
  readonly #keys: Keys
  readonly #unsubscribe: () => void

  constructor(components: SealingServiceComponents) {
    const { clock, links, membership, keys, rotateAfter = ROTATE_AFTER_MS } = components
    const self = membership.self.peer
    this.#keys = keys
    const ask = (peer: string, question: SealedRequest): Promise<SealedResponse> =>
      this.#exchange.ask(peer, question, KEY_TIMEOUT_MS)
    this.#exchange = new SealedExchange({ clock, links, answer: (peer, question) => this.#answer(peer, question) })
    this.secrets = new GroupSecrets({ ...components, self, rotateAfter, ask })
    this.sealer = new Sealer({ self, clock, keys, secrets: this.secrets })
    this.opener = new Opener({ self, limit: components.limit, keys, secrets: this.secrets, ask })
    this.#unsubscribe = membership.subscribe((event) => {
      if (event.kind === 'member-down') this.secrets.gone(event.member.record.peer)
      else if (event.kind === 'member-up') this.#exchange.reachable(event.member.record.peer)
    })
  }

  stop(): void {
    this.#unsubscribe()
    this.#exchange.stop()
  }

  async #answer(peer: string, question: SealedRequest): Promise<SealedResponse> {
    if (question.kind === 'ask') return this.secrets.give(peer, question)
    if (question.kind === 'who')
      return { kind: 'certificate', blob: this.#keys.ownById(question.key)?.certificate.blob }
    this.secrets.left(peer, question)
    return { kind: 'left' }
  }
}
