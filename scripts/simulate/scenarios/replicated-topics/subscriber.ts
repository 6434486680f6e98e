/** Reads one subscription through the public API, and records what it gets. */

import { inspect } from 'node:util'
import type { Agent, MeshError, SubscribeOptions, Subscription } from '../../../../src/index.ts'
import { dataOf, type History, idOf, type Process, type Reading } from './history.ts'

/** The errors that end a subscription of a troubled process, which then subscribes again. */
const EXPLAINED = ['ERR_FENCED', 'ERR_NO_QUORUM', 'ERR_NO_CONSENSUS']

export interface SubscriberPlan {
  readonly pattern: string
  readonly options: SubscribeOptions
  /** The longest time for one message, in ms. */
  readonly duration: number
}

export class Subscriber {
  readonly #agent: Agent
  readonly #process: Process
  readonly #history: History
  readonly #plan: SubscriberPlan

  constructor(agent: Agent, process: Process, history: History, plan: SubscriberPlan) {
    this.#agent = agent
    this.#process = process
    this.#history = history
    this.#plan = plan
  }

  /** Reads until the node stops. Never rejects. */
  async run(): Promise<void> {
    const process = this.#process
    const { pattern, options } = this.#plan
    const position = options.queue ?? options.name ?? `subscription-${this.#history.readings.length}`
    const fields = { position, process, pattern, options, readyAt: Number.POSITIVE_INFINITY }
    const reading: Reading = { ...fields, isOpen: true, deliveries: [], gaps: [] }
    this.#history.readings.push(reading)
    try {
      const subscription = this.#agent.subscribe(pattern, options)
      await subscription.ready
      reading.readyAt = process.now()
      while (!(await this.#read(subscription, reading)));
    } catch (error) {
      const { code } = error as MeshError
      process.note(`${position} fails with ${code}`)
      if (process.isTroubled && EXPLAINED.includes(code)) void process.sleep(100).then(() => this.run())
      else if (code !== 'ERR_ABORTED' && code !== 'ERR_STOPPED')
        this.#history.problems.push(['only a fault ends a subscription', { position, error: inspect(error) }])
    }
    reading.isOpen = false
  }

  /** Resolves with false after a gap. */
  async #read(subscription: Subscription, { position, deliveries, gaps }: Reading): Promise<boolean> {
    const { chance, now, sleep, note } = this.#process
    try {
      for await (const { data } of subscription) {
        const id = idOf(String(data))
        const { sequence } = subscription.position ?? {}
        const delivery = { id, at: now(), sequence, finishedAt: Number.POSITIVE_INFINITY }
        deliveries.push(delivery)
        note(`${position} gets ${id}`)
        if (data !== dataOf(id)) this.#history.problems.push(['publications arrive intact', { position, data }])
        if (this.#plan.duration > 0 && chance.happens(0.5)) await sleep(chance.between(0, this.#plan.duration))
        delivery.finishedAt = now()
      }
      return true
    } catch (error) {
      const { code, details } = error as MeshError
      if (code !== 'ERR_GAP' || details?.['reason'] !== 'evicted') throw error
      note(`${position} gets a gap of ${details['messages']}`)
      gaps.push({ at: now(), index: deliveries.length })
      return false
    }
  }
}
