/** Proposes totally ordered publications to a consensus group. */

import type { Message } from '../../../../protocols/envelope/message/message.ts'
import { MeshError } from '../../../../protocols/errors.ts'
import { MAX_COMMAND_BYTES } from '../../../../protocols/raft/constants.ts'
import { numberIn } from '../../../consensus/core/state/sequences.ts'
import { type Assignee, dataOf } from '../../../consensus/total-order/sequence-reader.ts'
import { publicationSequence } from '../../../consensus/total-order/sequences.ts'
import { HostWaiters } from '../../../routing/host-waiters.ts'
import type { PublicationOrdering } from '../../common/ordered-types.ts'
import type { Publication } from '../../common/publication.ts'
import type { PublishOptions } from '../../common/types.ts'
import type { OrderedAssignment } from '../../queue/ordered-assignment.ts'
import type { QueueDispatcher } from '../../queue/queue-dispatcher.ts'
import type { WayContext } from '../../way.ts'

/** Space reserved in a command for its IDs, key, topic and peer ID. Assignees may use half of it. */
const COMMAND_OVERHEAD_BYTES = 16_384
/** The encoded size of an assignee without its queue name, at most. */
const ASSIGNEE_BYTES = 24

const DEFAULT_TIMEOUT_MS = 5_000

export interface OrderedPublisherComponents extends Pick<WayContext, 'self' | 'clock' | 'rendezvous'> {
  readonly ordering: PublicationOrdering
  readonly queues: Pick<QueueDispatcher, 'assignOrdered'>
}

export class OrderedPublisher {
  /** Proposals made so far, and those still awaiting their result. */
  proposed = 0
  pending = 0
  readonly #c: OrderedPublisherComponents
  readonly #lookups: HostWaiters
  readonly #unread: (topic: string, group: string) => void

  /** `unread` is called before each proposal to report subscribers that will miss it. */
  constructor(components: OrderedPublisherComponents, unread: (topic: string, group: string) => void) {
    this.#c = components
    this.#lookups = new HostWaiters(components.clock)
    this.#unread = unread
  }

  /**
   * Resolves with the sequence number once committed. A non-zero `token` requests acknowledgements. Rejects with
   * `ERR_MESSAGE_TOO_LARGE` or `ERR_NO_QUORUM`; after the latter, the message may still be delivered.
   */
  async publish(message: Message, publication: Publication, token: number, options: PublishOptions): Promise<number> {
    const { self, ordering, queues } = this.#c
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
      if (this.#lookups.has(topic) || this.#isLookingUp(topic))
        bounds.timeout -= await this.#lookUp(topic, timeout / 2, signal)
      return await ordering.groups.withReaders(group, bounds, async (client, wait) => {
        this.#unread(topic, group)
        const assignments = queues.assignOrdered(topic)
        const assignees = assigneesWithin(assignments, MAX_COMMAND_BYTES - COMMAND_OVERHEAD_BYTES / 2 - bytes.length)
        const data = dataOf({ topic, bytes, publisher: self, token, assignees })
        this.proposed++
        try {
          const { value, index } = await client.propose('sequences', { ...identity, data }, wait)
          const number = numberIn(value)
          const numbered = assignments.length > 0 ? ordering.number(bytes, number) : bytes
          const recorded = 'again' in Object(value) ? 0 : assignees.length
          for (const [i, assignment] of assignments.entries())
            assignment.committed(topic, numbered, i < recorded ? { log: group, index } : undefined)
          return number
        } catch (error) {
          for (const assignment of assignments) assignment.cancel()
          throw error
        }
      })
    } finally {
      this.pending--
    }
  }

  #isLookingUp(topic: string): boolean {
    const { rendezvous } = this.#c
    return rendezvous.active && rendezvous.holds(topic)
  }

  /**
   * Waits for the queue members outside a partial view, and returns the ms that it has waited. It never rejects, because
   * an unreachable subscriber must not fail the publication.
   */
  async #lookUp(topic: string, timeout: number, signal: AbortSignal | undefined): Promise<number> {
    const { clock } = this.#c
    const start = clock.monotonic()
    const late = (): MeshError => new MeshError('ERR_TIMEOUT', `The subscribers of "${topic}" did not answer.`)
    await this.#lookups.wait(topic, () => this.#isLookingUp(topic), { timeout, signal }, late).catch(() => {})
    return Math.min(timeout, clock.monotonic() - start)
  }

  stop(): void {
    this.#lookups.stop()
  }
}

/** The leading assignees that fit, so that no number of queue groups can make a publication too large. */
function assigneesWithin(assignments: readonly OrderedAssignment[], maxBytes: number): Assignee[] {
  const assignees: Assignee[] = []
  let bytes = 0
  for (const { assignee } of assignments) {
    bytes += Buffer.byteLength(assignee[0]) + ASSIGNEE_BYTES
    if (bytes <= maxBytes) assignees.push(assignee)
  }
  return assignees
}
