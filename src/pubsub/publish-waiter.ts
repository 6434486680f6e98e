/** The blocked publications of one origin, and its passes. */

import { MeshError } from '../../protocols/errors.ts'
import type { WaitPass } from '../../protocols/publish-subscribe/messages.ts'
import { BoundedMap } from '../base/core/collections/bounded-map.ts'
import { PASS_BYTES } from './core/wait-graph.ts'
import type { Consumer, Obstacle, Origin, Waiter } from './core/waits.ts'

export interface BlockedPublication {
  readonly topic: string
  readonly weight: number
  /** The full consumers on its route. */
  obstacles(): readonly Obstacle[]
  /** With `forced`, whether nothing else blocks it. */
  canResume(forced?: boolean): boolean
  resume(): void
  fail(error: MeshError): void
}

const MAX_PASSES = 1_024

/** Publications keep their order within a topic. They overtake only those of other origins, which are concurrent calls. */
export class PublishWaiter implements Waiter {
  readonly id: number
  readonly origin: Origin
  blockedAt = 0
  /** Whether it has sent a probe since it last moved. */
  hasProbed = false
  readonly #topics = new Map<string, Set<BlockedPublication>>()
  /** The weight that may still pass each obstacle. A large publication leaves a debt. */
  readonly #passes = new BoundedMap<Consumer | string, number>(MAX_PASSES)

  constructor(id: number, origin: Origin) {
    this.id = id
    this.origin = origin
  }

  get isBlocked(): boolean {
    return this.#topics.size > 0
  }

  add(publication: BlockedPublication, now: number): void {
    const queue = this.#topics.get(publication.topic) ?? new Set()
    this.#topics.set(publication.topic, queue.add(publication))
    this.blockedAt = now
    if (this.#passes.size > 0) this.#release(queue)
  }

  delete(publication: BlockedPublication): void {
    const queue = this.#topics.get(publication.topic)
    if (queue?.delete(publication) && queue.size === 0) this.#topics.delete(publication.topic)
    this.hasProbed = false
  }

  obstacles(): Obstacle[] {
    const all = new Map<Consumer | string, Obstacle>()
    for (const [first] of this.#topics.values()) for (const one of first!.obstacles()) all.set(keyOf(one), one)
    return [...all.values()].filter((one) => !this.#mayPass(one))
  }

  /** Several probes may report one cycle, so only passes for progress add up. */
  grant(at: Obstacle, { reason, bytes }: WaitPass): void {
    const key = keyOf(at)
    const left = this.#passes.get(key) ?? 0
    if (reason === 'exhausted') this.#reject(key)
    else this.#passes.set(key, Math.min(PASS_BYTES, reason === 'progress' ? left + bytes : Math.max(left, bytes)))
    this.release()
  }

  /** Dispatches the publications that have a pass for each of their obstacles. */
  release(): void {
    if (this.#passes.size > 0) for (const queue of this.#topics.values()) this.#release(queue)
  }

  #release(queue: ReadonlySet<BlockedPublication>): void {
    for (const publication of queue) {
      const obstacles = publication.obstacles()
      if (obstacles.length === 0 || !obstacles.every((one) => this.#mayPass(one)) || !publication.canResume(true))
        return
      for (const key of obstacles.map(keyOf)) this.#passes.set(key, this.#passes.get(key)! - publication.weight)
      publication.resume()
    }
  }

  #mayPass(obstacle: Obstacle): boolean {
    if ((this.#passes.get(keyOf(obstacle)) ?? 0) <= 0) return false
    return 'peer' in obstacle || obstacle.headroom > 0
  }

  #reject(key: Consumer | string): void {
    for (const [topic, queue] of this.#topics) {
      const [first] = queue
      if (!first!.obstacles().map(keyOf).includes(key)) continue
      const error = new MeshError(
        'ERR_QUEUE_FULL',
        `The publication to "${topic}" would wait for its own handler, and the queues on that cycle cannot grow ` +
          "further. Raise the subscriptions' maxQueue.bytes, or publish with durable: 'replicated'."
      )
      for (const publication of queue) publication.fail(error)
    }
  }
}

function keyOf(obstacle: Obstacle): Consumer | string {
  return 'peer' in obstacle ? `${obstacle.via} ${obstacle.peer}` : obstacle
}
