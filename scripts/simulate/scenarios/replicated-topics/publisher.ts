/** Publishes through the public API, and records the outcomes. */

import { inspect } from 'node:util'
import type { Agent, MeshError } from '../../../../src/index.ts'
import { dataOf, type History, type Process, type Publication } from './history.ts'

/** Refunds are rare, so their readers are often idle while other topics are evicted. */
const TOPICS = [...Array<string>(8).fill('orders.eu'), ...Array<string>(5).fill('orders.us'), 'refunds.eu']
/** The errors that faults explain. */
const UNAVAILABLE = ['ERR_NO_QUORUM', 'ERR_NO_CONSENSUS', 'ERR_STOPPED']
const TIMEOUT_MS = 4_000
const MAX_PAUSE_MS = 1_500
/** More open calls would only make an outage expensive to simulate. */
const MAX_OPEN = 6

export class Publisher {
  /** The calls that have not ended. */
  open = 0
  readonly #agent: Agent
  readonly #process: Process
  readonly #history: History

  constructor(agent: Agent, process: Process, history: History) {
    this.#agent = agent
    this.#process = process
    this.#history = history
  }

  /** Publishes in bursts, so that batches have several topics. It also repeats publications that have an id. */
  async run(isOn: () => boolean): Promise<void> {
    const { chance, sleep } = this.#process
    while (isOn()) {
      const recent = this.#history.publications.at(-1 - chance.below(8))
      if (this.open < MAX_OPEN) void this.#publish(recent?.isRetried && chance.happens(0.5) ? recent : this.#plan())
      if (chance.happens(0.5)) await sleep(chance.between(0, chance.pick([20, MAX_PAUSE_MS, MAX_PAUSE_MS])))
    }
  }

  #plan(): Publication {
    const { chance, name, now } = this.#process
    const { publications } = this.#history
    const fields = { id: publications.length, topic: chance.pick(TOPICS), isRetried: chance.happens(0.3) }
    publications.push({ ...fields, publisher: name, at: now(), attempts: 0, accepted: [], isRefused: false })
    return publications.at(-1)!
  }

  async #publish(publication: Publication): Promise<void> {
    const { id, topic, isRetried } = publication
    const options = { durable: 'replicated', timeout: TIMEOUT_MS, ...(isRetried && { id: `own-${id}` }) } as const
    publication.attempts++
    this.open++
    try {
      const { sequence } = await this.#agent.publish(topic, dataOf(id), options)
      this.#process.note(`published ${id} to ${topic} as ${sequence}`)
      publication.accepted.push(sequence!)
      this.#history.accepted++
    } catch (error) {
      const { code, message } = error as MeshError
      this.#process.note(`could not publish ${id}: ${code}`)
      publication.isRefused = !isRetried && message.includes('was not stored')
      const isLogFull = code === 'ERR_QUEUE_FULL' && message.includes('phoenix positions delete')
      if (isLogFull) this.#history.heldBack++
      else if (!UNAVAILABLE.includes(code))
        this.#history.problems.push(['only an outage or a full log fails a publication', { id, error: inspect(error) }])
    } finally {
      this.open--
    }
  }
}
