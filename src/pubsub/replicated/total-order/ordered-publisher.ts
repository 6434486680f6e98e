/** Proposes totally ordered publications to a consensus group. */

import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { MAX_COMMAND_BYTES } from '../../../../protocols/raft/constants.ts'
import { numberIn } from '../../../consensus/core/state/sequences.ts'
import { dataOf } from '../../../consensus/total-order/sequence-reader.ts'
import { publicationSequence } from '../../../consensus/total-order/sequences.ts'
import type { PublicationOrdering } from '../../common/ordered-types.ts'
import { Publication, type WayName } from '../../common/publication.ts'
import type { PublishOptions } from '../../common/types.ts'
import type { WayContext } from '../../way.ts'

/** Space reserved in a command for its IDs, key, topic and peer ID. */
const COMMAND_OVERHEAD_BYTES = 16_384
const DEFAULT_TIMEOUT_MS = 5_000
const QUEUE_WAYS: readonly WayName[] = ['log', 'local-cursors']

export interface OrderedPublisherComponents extends Pick<WayContext, 'self' | 'publisher'> {
  readonly ordering: PublicationOrdering
}

export class OrderedPublisher {
  /** Proposals made so far, and those still awaiting their result. */
  proposed = 0
  pending = 0
  readonly #c: OrderedPublisherComponents
  readonly #unread: (topic: string, group: string) => void

  /** `unread` is called before each proposal to report subscribers that will miss it. */
  constructor(components: OrderedPublisherComponents, unread: (topic: string, group: string) => void) {
    this.#c = components
    this.#unread = unread
  }

  /**
   * Resolves with the sequence number once committed. A non-zero `token` requests acknowledgements. Rejects with
   * `ERR_MESSAGE_TOO_LARGE` or `ERR_NO_QUORUM`; after the latter, the message may still be delivered.
   */
  async publish(message: Message, publication: Publication, token: number, options: PublishOptions): Promise<number> {
    const { self, ordering } = this.#c
    const { topic, bytes } = publication
    const { group = '' } = message.guarantee ?? {}
    if (bytes.length > MAX_COMMAND_BYTES - COMMAND_OVERHEAD_BYTES) {
      const limit = MAX_COMMAND_BYTES - COMMAND_OVERHEAD_BYTES
      throw new MeshError(
        'ERR_MESSAGE_TOO_LARGE',
        `The publication has ${bytes.length} bytes; the limit for total order is ${limit}.`
      )
    }
    const identity = { next: publicationSequence(topic, message.routing?.key), id: `${message.source}\n${message.id}` }
    const { timeout = DEFAULT_TIMEOUT_MS, signal } = options
    const bounds = { timeout, signal, followsProgress: options.timeout === undefined }
    this.pending++
    try {
      const number = await ordering.groups.withReaders(group, bounds, async (client, wait) => {
        this.#unread(topic, group)
        this.proposed++
        const data = dataOf({ topic, bytes, publisher: self, token })
        return numberIn((await client.propose('sequences', { ...identity, data }, wait)).value)
      })
      await this.#logForQueues(topic, ordering.number(bytes, number), options)
      return number
    } finally {
      this.pending--
    }
  }

  /** A queue group keeps no order, so it gets the publication from this node's log like any other. */
  async #logForQueues(topic: string, rest: Uint8Array, options: PublishOptions): Promise<void> {
    const copy = new Publication(topic, { head: undefined, rest }, false)
    copy.isForQueues = true
    copy.ways = QUEUE_WAYS
    await this.#c.publisher.submit(copy, undefined, options)
  }
}
