/** Proposes totally ordered publications to a consensus group. */

import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { MAX_COMMAND_BYTES } from '../../../../protocols/raft/constants.ts'
import { numberIn } from '../../../consensus/core/state/sequences.ts'
import { dataOf } from '../../../consensus/total-order/sequence-reader.ts'
import { publicationSequence } from '../../../consensus/total-order/sequences.ts'
import type { PublicationOrdering } from '../../common/ordered-types.ts'
import type { Publication } from '../../common/publication.ts'
import type { PublishOptions } from '../../common/types.ts'
import type { QueueDispatcher } from '../../queue/queue-dispatcher.ts'

/** Space reserved in a command for its IDs, key, topic and peer ID. */
const COMMAND_OVERHEAD_BYTES = 16_384

const DEFAULT_TIMEOUT_MS = 5_000

export class OrderedPublisher {
  /** Proposals made so far, and those still awaiting their result. */
  proposed = 0
  pending = 0
  readonly #self: string
  readonly #ordering: PublicationOrdering
  readonly #queues: Pick<QueueDispatcher, 'collectOrdered'>
  readonly #unread: (topic: string, group: string) => void

  /** `unread` is called before each proposal to report subscribers that will miss it. */
  constructor(
    self: string,
    ordering: PublicationOrdering,
    queues: Pick<QueueDispatcher, 'collectOrdered'>,
    unread: (topic: string, group: string) => void
  ) {
    this.#self = self
    this.#ordering = ordering
    this.#queues = queues
    this.#unread = unread
  }

  /**
   * Resolves with the sequence number once committed. A non-zero `token` requests acknowledgements. Rejects with
   * `ERR_MESSAGE_TOO_LARGE` or `ERR_NO_QUORUM`; after the latter, the message may still be delivered.
   */
  async publish(message: Message, publication: Publication, token: number, options: PublishOptions): Promise<number> {
    const { topic, bytes } = publication
    const { group = '' } = message.guarantee ?? {}
    if (bytes.length > MAX_COMMAND_BYTES - COMMAND_OVERHEAD_BYTES) {
      const limit = MAX_COMMAND_BYTES - COMMAND_OVERHEAD_BYTES
      throw new MeshError(
        'ERR_MESSAGE_TOO_LARGE',
        `The publication has ${bytes.length} bytes; the limit for total order is ${limit}.`
      )
    }
    const command = {
      next: publicationSequence(topic, message.routing?.key),
      id: `${message.source}\n${message.id}`,
      data: dataOf({ topic, bytes, publisher: this.#self, token })
    }
    const { timeout = DEFAULT_TIMEOUT_MS, signal } = options
    const bounds = { timeout, signal, followsProgress: options.timeout === undefined }
    this.pending++
    try {
      return await this.#ordering.groups.withReaders(group, bounds, async (client, wait) => {
        this.#unread(topic, group)
        const collect = this.#queues.collectOrdered(topic, bytes)
        this.proposed++
        const { value } = await client.propose('sequences', command, wait)
        collect()
        return numberIn(value)
      })
    } finally {
      this.pending--
    }
  }
}
