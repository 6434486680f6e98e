/** The workload and checks of the data-faults scenario. */

import type { Agent, MeshError, NodeEvent, Subscription } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'

export type Role = 'sender' | 'receiver'

const KINDS = ['at-least-once', 'exactly-once', 'commit', 'publication'] as const

export interface Item {
  readonly id: number
  readonly kind: (typeof KINDS)[number]
  /** The index of the node that sent it. */
  readonly from: number
  /** The sender was told that it is stored. */
  accepted: boolean
  /** The sender was told that it was delivered. */
  settled: boolean
  /** How often a handler or the subscription got it. */
  runs: number
  /** Its loss was reported, or the operator discarded the only disk that had it. */
  mayBeLost: boolean
  /** The record that it was handled may have been discarded. */
  mayRepeat: boolean
}

/** A sender and a receiver that exchange durable items, and the checks on what became of each item. */
export class Workload {
  readonly items: Item[] = []
  readonly events: { node: number; event: NodeEvent }[] = []
  /** The node that has each role. A clone can take over. */
  readonly nodes: Record<Role, number> = { sender: 0, receiver: 1 }
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #agents = new Map<number, Agent>()

  constructor(sim: SimulationRun, mesh: Mesh) {
    this.#sim = sim
    this.#mesh = mesh
  }

  /** Starts the application on a node that has just started. */
  async attach(role: Role, i = this.nodes[role]): Promise<void> {
    const node = this.#mesh.nodes[i]!
    void (async () => {
      for await (const event of node.events()) {
        this.events.push({ node: i, event })
        if (!/^(peer|agent|circuit)-/.test(event.kind)) this.#sim.note(this.#mesh, `node-${i} ${event.kind}`)
      }
    })()
    if (role === 'sender') {
      this.#agents.set(i, await node.agent('shop'))
      return
    }
    await node.agent('mailer', { receive: ({ data }) => void this.items[data]!.runs++ })
    const ledger = await node.agent('ledger', {
      coordinated: false,
      receive: async ({ data }, ctx) => {
        const key = String(data)
        await ctx.commit([{ type: 'put', key, value: ((await ctx.state.get(key)) ?? 0) + 1 }])
      }
    })
    this.#agents.set(i, ledger)
    const subscription = ledger.subscribe('news', { durable: true, name: 'audit', from: 'start' })
    void this.#read(subscription)
    await subscription.ready
  }

  async #read(subscription: Subscription): Promise<void> {
    for (;;) {
      try {
        for await (const { data } of subscription) this.items[data]!.runs++
        return
      } catch (error) {
        this.#sim.note(this.#mesh, `subscription: ${(error as MeshError).message}`)
        // A gap excuses nothing here: only items that a fault has destroyed may be missing.
        if ((error as MeshError).code !== 'ERR_GAP') return
      }
    }
  }

  /** Sends a few items without waiting for them. */
  send(from = this.nodes.sender): void {
    const { chance } = this.#sim
    for (let count = 2 + chance.below(6); count > 0; count--) {
      const id = this.items.length
      const item = {
        id,
        kind: chance.pick(KINDS),
        from,
        accepted: false,
        settled: false,
        runs: 0,
        mayBeLost: false,
        mayRepeat: false
      }
      this.items.push(item)
      this.#sim.watch(this.#mesh, `${item.kind} ${id}`, this.#send(this.#agents.get(from)!, item))
    }
  }

  async #send(agent: Agent, item: Item): Promise<void> {
    const { id, kind } = item
    if (kind === 'publication') {
      await agent.publish('news', id, { durable: true })
      item.accepted = true
      return
    }
    const delivery = kind === 'commit' ? 'exactly-once' : kind
    const receipt = await agent.send(kind === 'commit' ? 'ledger' : 'mailer', id, { durable: true, delivery })
    item.accepted = true
    await receipt.settled
    item.settled = true
  }

  /** Waits for every accepted item, then checks that none took effect twice. */
  async check(): Promise<void> {
    const sim = this.#sim
    const mesh = this.#mesh
    for (const deadline = mesh.now + 120_000; ; await mesh.advance(200)) {
      const { commits, letters } = await mesh.run(this.#stored())
      const effects = (item: Item): number => (item.kind === 'commit' ? (commits.get(item.id) ?? 0) : item.runs)
      for (const item of this.items) {
        if (item.kind === 'commit') sim.must(effects(item) <= 1 || item.mayRepeat, 'a commit happens once', { item })
        else sim.must(!item.settled || item.runs > 0, 'a message reported as delivered was handled', { item })
        if (item.kind === 'exactly-once')
          sim.must(item.runs <= 1 || item.mayRepeat, 'a handler that returned is not run again', { item })
      }
      const item = this.items.find(
        (one) => one.accepted && !one.mayBeLost && effects(one) === 0 && !letters.has(one.id)
      )
      if (item === undefined) return
      sim.must(mesh.now < deadline, `an accepted item arrives or its loss is reported (${item.kind})`, { item })
    }
  }

  async #stored(): Promise<{ commits: Map<number, number>; letters: Set<number> }> {
    const commits = new Map<number, number>()
    const letters = new Set<number>()
    for await (const [key, count] of this.#agents.get(this.nodes.receiver)!.state.entries())
      commits.set(Number(key), count)
    for await (const { message } of this.#mesh.nodes[this.nodes.sender]!.deadLetters.list())
      letters.add(message.data as number)
    return { commits, letters }
  }
}
