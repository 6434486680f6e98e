/** One node's durable subscription to all topics, followed across restarts. */

import type { MeshError } from '../../../protocols/errors.ts'
import type { Subscription } from '../../../src/pubsub/common/types.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import type { SimulationRun } from '../simulation-run.ts'

export interface Entry {
  /** Index of the publisher's node. */
  publisher: number
  number: number
}

export class DurableSubscriber {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #node: number
  readonly #heard = new Map<number, Set<number>>()
  /** For each publisher, the last number acknowledged before a clean close. */
  readonly #settled = new Map<number, number>()
  #subscription: Subscription | undefined
  #life = 0
  /** The peer IDs of the nodes that have restarted after a crash. */
  readonly #restarted: ReadonlySet<string>

  constructor(sim: SimulationRun, mesh: Mesh, node: number, restarted: ReadonlySet<string>) {
    this.#restarted = restarted
    this.#sim = sim
    this.#mesh = mesh
    this.#node = node
  }

  async subscribe(lives: () => boolean): Promise<void> {
    const life = ++this.#life
    this.#subscription = undefined
    const agent = await this.#mesh.nodes[this.#node]!.agent('auditor')
    const subscription = agent.subscribe('>', { durable: true, name: 'audit', from: 'start' })
    this.#subscription = subscription
    void this.#read(subscription, () => lives() && this.#life === life)
    // The subscription may close, or its node crash, before it is ready.
    subscription.ready.catch(() => {})
  }

  /** Resolves once the durable subscription is registered. */
  async ready(): Promise<void> {
    await this.#subscription?.ready
  }

  /** Closes and reopens the subscription. Acknowledged messages must not be delivered again. */
  async reopen(lives: () => boolean): Promise<void> {
    const subscription = this.#subscription
    if (subscription === undefined || !lives()) return
    this.#subscription = undefined
    const acknowledged = new Map(this.#acknowledged)
    this.#life++
    const recorded = await subscription.close().then(
      () => true,
      () => false
    )
    if (!lives()) return
    if (recorded) for (const [publisher, number] of acknowledged) this.#settled.set(publisher, number)
    this.#sim.note(this.#mesh, `auditor ${this.#node} reopens its subscription`)
    await this.subscribe(lives)
  }

  #acknowledged = new Map<number, number>()

  async #read(subscription: Subscription, lives: () => boolean): Promise<void> {
    const last = new Map<number, number>()
    const acknowledged = (this.#acknowledged = new Map(this.#settled))
    let held: Entry | undefined
    for (;;) {
      try {
        for await (const { data } of subscription) {
          if (!lives()) return
          const { publisher, number } = data as Entry
          const before = last.get(publisher) ?? -1
          const details = { auditor: this.#node, publisher, number, before }
          this.#sim.must(number > before, 'publications arrive in order, once per incarnation', details)
          const settled = this.#settled.get(publisher) ?? -1
          this.#sim.must(number > settled, 'an acknowledged and recorded publication is never redelivered', {
            ...details,
            settled
          })
          last.set(publisher, number)
          if (held !== undefined) acknowledged.set(held.publisher, held.number)
          held = { publisher, number }
          const heard = this.#heard.get(publisher) ?? new Set()
          this.#heard.set(publisher, heard.add(number))
          if (this.#sim.chance.happens(0.1)) await this.#mesh.sleep(this.#sim.chance.between(0, 100))
        }
        return
      } catch (error) {
        if (!lives()) return
        // A crash can lose unsynced entries that the subscription has already received.
        const { reason, publisher } = (error as MeshError).details ?? {}
        const isExcused = reason === 'log-replaced' && this.#restarted.has(publisher as string)
        this.#sim.must(isExcused, "a gap is reported only after a publisher's crash", { auditor: this.#node, error })
        if (!isExcused) return
      }
    }
  }

  has({ publisher, number }: Entry): boolean {
    return this.#heard.get(publisher)?.has(number) === true
  }
}
