import type { MeshError } from '../../../protocols/errors.ts'
import type { Clock, RandomSource } from '../../base/ports.ts'
import type { Links } from '../../links/types.ts'
import type { Membership } from '../../membership/types.ts'
import type { KeyCertificate, Keys } from '../keys/types.ts'
import { type Answer, type Question, SealedExchange } from './exchange.ts'
import { GroupSecrets } from './group-secrets.ts'
import { Opener } from './opener.ts'
import { Sealer } from './sealer.ts'

export interface SealingServiceComponents {
  readonly clock: Clock
  readonly rng: RandomSource
  readonly links: Links
  readonly membership: Membership
  readonly keys: Keys
  /** 32 bytes that only this host knows, in this life and the next. */
  readonly root: Uint8Array
  /** ms for which a group has one key. Default an hour: a guess, whoever leaves changes it at once. */
  readonly rotateAfter?: number | undefined
  /** Why an agent may not read what is published to a topic here; undefined where it may. */
  readonly refusal: (reader: KeyCertificate, topic: string) => MeshError | undefined
  /** Somebody asked for a key that he may not have. */
  readonly refused: (refusal: MeshError) => void
  /** Whether an agent of this node reads the topic still. */
  readonly reads: (reader: string, topic: string) => boolean
}

const ROTATE_AFTER = 3_600_000
/** ms for which a host that does not answer is asked for a key: as long as publish-subscribe keeps what is for one that is away. */
const PATIENCE = 60_000

/** All that protects messages which travel alone, past hosts that only pass them on. */
export class SealingService {
  readonly sealer: Sealer
  readonly opener: Opener
  readonly secrets: GroupSecrets
  readonly #exchange: SealedExchange
  readonly #keys: Keys
  readonly #leave: () => void

  constructor(components: SealingServiceComponents) {
    const { clock, links, membership, keys, rotateAfter = ROTATE_AFTER } = components
    const self = membership.self.peer
    this.#keys = keys
    const ask = (peer: string, question: Question): Promise<Answer> => this.#exchange.ask(peer, question, PATIENCE)
    this.#exchange = new SealedExchange({ clock, links, answer: (peer, question) => this.#answer(peer, question) })
    this.secrets = new GroupSecrets({ ...components, self, rotateAfter, ask })
    this.sealer = new Sealer({ self, clock, keys, secrets: this.secrets })
    this.opener = new Opener({ keys, secrets: this.secrets, ask })
    this.#leave = membership.subscribe((event) => {
      if (event.kind === 'member-down') this.secrets.gone(event.member.record.peer)
      else if (event.kind === 'member-up') this.#exchange.reachable(event.member.record.peer)
    })
  }

  stop(): void {
    this.#leave()
    this.#exchange.stop()
  }

  async #answer(peer: string, question: Question): Promise<Answer> {
    if (question.kind === 'ask') return this.secrets.give(peer, question)
    if (question.kind === 'who')
      return { kind: 'certificate', blob: this.#keys.ownById(question.key)?.certificate.blob }
    this.secrets.left(peer, question)
    return { kind: 'left' }
  }
}
