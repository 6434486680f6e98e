/** A subscriber that checks the publications it receives against those it should receive. */

import type { SecurityContext } from '../../../protocols/envelope/message/message.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import { declaredProtection, protectionOf } from '../../../src/base/core/protection.ts'
import type { Node } from '../../../src/node/node.ts'
import type { SubscribeOptions, Subscription } from '../../../src/pubsub/common/types.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { Publication, Publisher } from './publisher.ts'

interface SubscriptionPlan {
  pattern: string
  filtered: boolean
  reliable: boolean
}

interface Published {
  publisher: string
  number: number
}

interface Received extends Published {
  security: SecurityContext | undefined
}

/**
 * How long a publisher may resend publications that predate a subscription, in ms. It covers delays caused by faults.
 */
const MAX_RESEND_AGE_MS = 30_000

/** A simple reference implementation of pattern matching. */
function matches(pattern: string, topic: string): boolean {
  const text = pattern.replaceAll('.', '\\.').replaceAll('*', '[^.]+').replace(/>$/, '.+')
  return new RegExp(`^${text}$`).test(topic)
}

const isEven = ({ data }: { data: unknown }): boolean => (data as Published).number % 2 === 0

export class Listener {
  readonly what: string
  /** The node incarnation that hosts the listener. */
  readonly node: Node
  readonly lives: () => boolean
  readonly #sim: SimulationRun
  readonly #constraints: SubscriptionPlan
  readonly #subscription: Subscription
  readonly #heard: Received[] = []
  readonly #since: number
  #readyAt = Number.POSITIVE_INFINITY

  private constructor(
    sim: SimulationRun,
    mesh: Mesh,
    node: Node,
    what: string,
    constraints: SubscriptionPlan,
    subscription: Subscription,
    lives: () => boolean
  ) {
    this.#sim = sim
    this.#since = mesh.now
    this.#constraints = constraints
    this.#subscription = subscription
    this.what = what
    this.node = node
    this.lives = lives
    sim.note(mesh, `subscribe ${what}`)
    const ready = (): void => {
      this.#readyAt = mesh.now
      sim.note(mesh, `ready ${what}`)
    }
    subscription.ready.then(ready, () => sim.note(mesh, `closed ${what}`))
  }

  static async on(sim: SimulationRun, mesh: Mesh, i: number, pattern: string, lives: () => boolean): Promise<Listener> {
    const { chance } = sim
    const node = mesh.nodes[i]!
    const agent = await node.agent('listener')
    const filtered = chance.happens(0.3)
    const slow = chance.happens(0.3)
    const reliable = chance.happens(0.5)
    const overflow = reliable ? 'reject' : chance.pick(['drop-oldest', 'drop-newest', 'reject'] as const)
    const delivery = reliable ? 'at-least-once' : 'at-most-once'
    const small = { overflow, maxQueue: { messages: 8, bytes: 2 ** 20 }, highWatermark: 4, lowWatermark: 1 }
    // At least once is the default, unless `overflow` is set.
    const isDefault = reliable && !slow && chance.happens(0.5)
    const options: SubscribeOptions = {
      ...(!isDefault && { delivery }),
      ...(filtered && { filter: isEven }),
      ...(slow && small)
    }
    const subscription = agent.subscribe(pattern, options)
    const what = `node-${i} ${pattern}, ${delivery}${filtered ? ', filtered' : ''}${slow ? `, slow, ${overflow}` : ''}`
    const listener = new Listener(sim, mesh, node, what, { pattern, filtered, reliable }, subscription, lives)
    void listener.#read(mesh, slow ? () => mesh.sleep(chance.between(0, 50)) : undefined)
    return listener
  }

  get ready(): Promise<void> {
    return this.#subscription.ready
  }

  /** Names of all received publications. */
  get heard(): string[] {
    return this.#heard.map(({ publisher, number }) => `${publisher} ${number}`)
  }

  get idle(): boolean {
    return this.#subscription.stats().queued === 0
  }

  async #read(mesh: Mesh, rest: (() => Promise<void>) | undefined): Promise<void> {
    while (this.lives()) {
      try {
        for await (const { data, security } of this.#subscription) {
          this.#heard.push({ ...(data as Published), security })
          if (rest !== undefined) await rest()
        }
        return
      } catch (error) {
        const { code } = error as MeshError
        this.#sim.must(code === 'ERR_GAP', 'a subscription fails only with a gap error', {
          listener: this.what,
          error
        })
        this.#sim.note(mesh, `${this.what}: ${error}`)
      }
    }
  }

  /** Checks that no publication is duplicated, unsolicited, reordered or stale, and that each kept its protection. */
  checkInvariants({ name, publications }: Publisher): void {
    const last = new Map<string, number>()
    for (const { publisher, number, security } of this.#heard) {
      if (publisher !== name) continue
      const { topic, at, protection } = publications[number]!
      const details = { listener: this.what, publisher, number, topic }
      this.#sim.must(this.#wants(publications[number]!), 'a subscription receives only matching publications', details)
      const before = last.get(topic) ?? -1
      this.#sim.must(number !== before, 'each publication is received at most once', details)
      this.#sim.must(number > before, "publications arrive in the publisher's order", { ...details, before })
      this.#sim.must(
        at > this.#since - MAX_RESEND_AGE_MS,
        'a subscription receives no publication that long predates it',
        {
          ...details,
          at
        }
      )
      const found = declaredProtection(security ?? {})
      this.#sim.must(found === protectionOf(protection), 'a publication keeps its protection', {
        ...details,
        security
      })
      last.set(topic, number)
    }
  }

  /** Checks that everything a live publisher sent after `ready` arrived. No fault outlasts a cursor, so no gap excuses a loss. */
  checkReliable({ name, publications }: Publisher): void {
    if (!this.#constraints.reliable) return
    const heard = new Set(this.#heard.filter(({ publisher }) => publisher === name).map(({ number }) => number))
    for (const { at, watched, number, topic } of publications) {
      if (at <= this.#readyAt || !watched.resolved || !this.#wants({ topic, number })) continue
      const details = { listener: this.what, publisher: name, number, topic }
      this.#sim.must(
        heard.has(number),
        'an at-least-once subscription receives everything from a live publisher',
        details
      )
    }
  }

  /** Checks that every publication after `ready` was received, or counted as dropped or lost. */
  checkLosses(publications: readonly Publication[], lostOnTheWay: number): void {
    const heard = new Set(this.heard)
    const missed = publications.filter(
      ({ at, watched, publisher, number, topic }) =>
        at > this.#readyAt && watched.resolved && this.#wants({ topic, number }) && !heard.has(`${publisher} ${number}`)
    )
    const stats = this.#subscription.stats()
    this.#sim.must(
      missed.length <= stats.dropped + lostOnTheWay,
      'without faults, every missed publication is counted',
      {
        listener: this.what,
        missed: missed.length,
        first: missed[0]?.watched.what,
        lostOnTheWay,
        stats
      }
    )
  }

  #wants({ topic, number }: { topic: string; number: number }): boolean {
    return matches(this.#constraints.pattern, topic) && (!this.#constraints.filtered || number % 2 === 0)
  }
}
