/**
 * Checks protected publications in logs while keys rotate, expire and are revoked, and nodes crash. Readers receive
 * every publication whose key is not revoked, and `ERR_GAP` in place of the others.
 */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import type { MeshError } from '../../../protocols/errors.ts'
import type { Agent } from '../../../src/agent/agent.ts'
import { declaredProtection, type ProtectionOptions, protectionOf } from '../../../src/base/core/protection.ts'
import type { Node } from '../../../src/node/node.ts'
import type { Subscription } from '../../../src/pubsub/common/types.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'
import { Violation } from '../violation.ts'
import type { Scenario } from './types.ts'

const NODES = [0, 1, 2]
const SECURITY = { rotateAfter: 3_000, overlap: 2_000, clockSkew: 1_000, policy: [{ type: 'signed', sign: true }] }
/** Long enough for every key in use to expire and be deleted, in ms. */
const KEY_LIFETIME = 8_000
const PROTECTIONS = [{ sign: true }, { authenticate: true }, { encrypt: true }, { sign: true, encrypt: true }]

interface Publication {
  readonly node: number
  readonly peer: string
  /** The id of the agent's key at the time. */
  readonly key: string
  readonly protection: ProtectionOptions
  readonly watched: TrackedPromise<unknown>
}

/** What a subscription has seen, over all restarts of its node. */
interface History {
  readonly name: string
  readonly received: Set<number>
  /** The publishers for which a gap was reported. */
  readonly gaps: Set<unknown>
}

export const protectedBacklogs: Scenario = {
  name: 'protected-backlogs',
  async play(sim) {
    const nodes = NODES.map(() => ({ security: SECURITY }))
    const mesh = await sim.mesh({ nodes, disks: {}, ...sim.network(HEALTHY_LOSS) })
    await new BacklogWorkload(sim, mesh).run()
  }
}

class BacklogWorkload {
  readonly #sim: SimulationRun
  readonly #mesh: Mesh
  readonly #faults: FaultInjector
  readonly #agents = new Map<Node, Agent>()
  readonly #publications: Publication[] = []
  /** By key id. */
  readonly #revocations = new Map<string, TrackedPromise<unknown>>()
  readonly #durable = NODES.map((i) => historyOf(`durable on node-${i}`))

  constructor(sim: SimulationRun, mesh: Mesh) {
    this.#sim = sim
    this.#mesh = mesh
    const revive = (i: number): Promise<void> => this.#start(i)
    this.#faults = new FaultInjector(sim, mesh, { nodes: NODES.length, victims: NODES, together: [], revive })
  }

  async run(): Promise<void> {
    const [sim, mesh] = [this.#sim, this.#mesh]
    const { chance } = sim
    await mesh.run(Promise.all(NODES.map((i) => this.#start(i))))
    await this.#faults.rage(chance.between(8_000, 20_000), () =>
      chance.happens(0.08) ? this.#revoke() : this.#publish()
    )
    await mesh.advance(KEY_LIFETIME)
    this.#revoke()
    await mesh.advance(1_000)
    const revoked = [...this.#revocations].flatMap(([key, { resolved }]) => (resolved ? [key] : []))
    // A restart empties the node's caches.
    const restarted = chance.pick(NODES)
    this.#faults.crash(restarted)
    await this.#faults.restart(restarted)
    const isSettled = (node: Node): boolean =>
      this.#agents.has(node) && node.peers().length === NODES.length - 1 && revoked.every((key) => knows(node, key))
    await sim.until(mesh, 'every node knows every revocation', () => mesh.nodes.every(isSettled))
    const late = NODES.map((i) => {
      const history = historyOf(`late on node-${i}`)
      void this.#read(i, this.#agents.get(mesh.nodes[i]!)!.subscribe('orders', { from: 'start' }), history, 0)
      return history
    })
    for (const history of [...this.#durable, ...late]) await this.#checkComplete(history)
  }

  async #start(i: number): Promise<void> {
    const node = this.#mesh.nodes[i]!
    const agent = await node.agent(`agent-${i}`)
    this.#agents.set(node, agent)
    const subscription = agent.subscribe('orders', { durable: true, name: 'audit', from: 'start' })
    subscription.ready.catch(() => {})
    void this.#read(i, subscription, this.#durable[i]!, 0.05)
  }

  #publish(): void {
    const { chance } = this.#sim
    const i = chance.pick(NODES)
    const node = this.#mesh.nodes[i]!
    const agent = this.#agents.get(node)
    if (!this.#faults.isUp(i) || agent === undefined) return
    const protection: ProtectionOptions = chance.pick(PROTECTIONS)
    const options = { ...protection, type: protection.sign ? 'signed' : 'sealed', durable: true }
    for (let left = chance.pick([1, 1, 4]); left > 0; left--) {
      const number = this.#publications.length
      const watched = this.#sim.watch(this.#mesh, `publish ${number}`, agent.publish('orders', number, options))
      const key = node.keys.list().find(({ inUse }) => inUse)!.id
      this.#publications.push({ node: i, peer: String(node.peerId), key, protection, watched })
    }
  }

  /** Revokes the key of an earlier publication, which may have expired. */
  #revoke(): void {
    const stored = this.#publications.filter(({ watched, key }) => watched.resolved && !this.#revocations.has(key))
    if (stored.length === 0) return
    const { node, key, protection } = this.#sim.chance.pick(stored)
    if (!this.#faults.isUp(node)) return
    const revoking = this.#mesh.nodes[node]!.keys.revoke(key)
    this.#revocations.set(key, this.#sim.watch(this.#mesh, `revoke ${key}`, revoking))
    // A crash may lose a key that has not signed anything.
    if (protection.sign) revoking.catch((error) => this.#report('an expired key can be revoked', { key, error }))
  }

  /** `pauses` is the probability that the loop rests for longer than a key lasts. */
  async #read(i: number, subscription: Subscription, history: History, pauses: number): Promise<void> {
    const [node, lives] = [this.#mesh.nodes[i]!, this.#faults.lifeOf(i)]
    while (lives()) {
      try {
        for await (const message of subscription) {
          this.#checkDelivery(node, message, history)
          if (this.#sim.chance.happens(pauses)) await this.#mesh.sleep(KEY_LIFETIME)
        }
        return
      } catch (error) {
        const { code, details } = error as MeshError
        if (code !== 'ERR_GAP') return this.#report('a subscription fails only with a gap error', { error })
        history.gaps.add(details?.['publisher'])
      }
    }
  }

  #checkDelivery(node: Node, { data, security }: Message, { name, received }: History): void {
    const number = data as number
    const { key, protection } = this.#publications[number]!
    const details = { subscription: name, number, key, protection }
    this.#sim.must(!knows(node, key), 'no publication under a revoked key is delivered', details)
    const isKept = declaredProtection(security ?? {}) === protectionOf(protection)
    this.#sim.must(isKept, 'a publication keeps its protection', details)
    received.add(number)
  }

  async #checkComplete({ name, received, gaps }: History): Promise<void> {
    const lacking = () =>
      [...this.#publications.entries()]
        .filter(([number, { watched }]) => watched.resolved && !received.has(number))
        .filter(([, { key, peer }]) => !this.#revocations.has(key) || !gaps.has(peer))
        .map(([number, { key, protection }]) => ({ number, key, protection }))
    await this.#sim.until(
      this.#mesh,
      'a subscription receives every publication, or a gap error if its key is revoked',
      () => lacking().length === 0 || this.#sim.violation !== undefined,
      () => ({ subscription: name, lacking: lacking() })
    )
    if (this.#sim.violation !== undefined) throw this.#sim.violation
  }

  /** Records a violation from a background task. `#checkComplete` throws it. */
  #report(invariant: string, details: Record<string, unknown>): void {
    this.#sim.violation ??= new Violation(invariant, details)
  }
}

function historyOf(name: string): History {
  return { name, received: new Set(), gaps: new Set() }
}

function knows(node: Node, revokedKey: string): boolean {
  return node.keys.revoked().some(({ key }) => key === revokedKey)
}
