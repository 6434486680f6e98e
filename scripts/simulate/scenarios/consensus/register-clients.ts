/** Sequential register clients that record a history for the linearizability check. */

import type { KeyValueGroup, MeshError } from '../../../../src/index.ts'
import { check } from '../../linearizability/check.ts'
import type { Operation } from '../../linearizability/history.ts'
import { verdictText } from '../../linearizability/report.ts'
import { type ClusterHost, type ConsensusCluster, GONE } from './consensus-cluster.ts'

const KEYS = ['a', 'b', 'c']

/** Search limit: a hundred times the configurations that a linearizable history of this length needs. */
const LIMIT = 200_000

type Asked = Pick<Operation, 'op' | 'key' | 'value'>

export class RegisterClients {
  readonly #cluster: ConsensusCluster
  readonly #history: Operation[] = []
  /** Logical clock that gives every start and end a distinct time. */
  #time = 0
  #values = 0

  constructor(cluster: ConsensusCluster) {
    this.#cluster = cluster
  }

  async run(host: number, client: string): Promise<void> {
    const cluster = this.#cluster
    const { mesh } = cluster
    const { chance } = cluster.sim
    let known: unknown
    for (
      let clusterHost = await cluster.clusterHost(host);
      clusterHost !== undefined;
      clusterHost = await cluster.clusterHost(host)
    ) {
      const asked = this.#any(known)
      const result = await this.#ask(client, asked, clusterHost, chance.pick([1_000, 5_000]))
      if (asked.op === 'read' && result !== undefined) known = result
      await mesh.sleep(chance.between(0, 200))
    }
  }

  #any(known: unknown): Asked {
    const { chance } = this.#cluster.sim
    const key = chance.pick(KEYS)
    if (chance.happens(0.4)) return { op: 'read', key }
    const value = chance.happens(0.1) ? null : ++this.#values
    if (chance.happens(0.5)) return { op: 'write', key, value }
    return { op: 'cas', key, value: [known ?? null, value] }
  }

  /** Returns the operation's result, or undefined if there was no reply. */
  async #ask(client: string, asked: Asked, { registers, gone }: ClusterHost, timeout: number): Promise<unknown> {
    const { sim, mesh } = this.#cluster
    const operation = { client, ...asked, start: ++this.#time }
    const call = perform(registers, asked, timeout)
    const { op, key, value } = asked
    sim.watch(mesh, `client ${client}: ${op} ${key} ${JSON.stringify(value)}`, call)
    try {
      const result = await Promise.race([call, gone])
      if (result === GONE) this.#unknown(operation)
      else {
        this.#history.push({ ...operation, end: ++this.#time, result })
        return result
      }
    } catch (error) {
      // A call rejected with `ERR_QUEUE_FULL` was never sent.
      if ((error as MeshError).code !== 'ERR_QUEUE_FULL') this.#unknown(operation)
    }
    return undefined
  }

  #unknown(operation: Omit<Operation, 'end'>): void {
    if (operation.op !== 'read') this.#history.push({ ...operation, end: null })
  }

  /** Reads every key from every host, then checks the history. */
  async checkInvariants(): Promise<void> {
    const { sim, mesh, hosts } = this.#cluster
    for (const host of hosts) {
      const clusterHost = this.#cluster.present(host)!
      for (const key of KEYS) {
        const read = await mesh.run(this.#ask(`last of ${host}`, { op: 'read', key }, clusterHost, 60_000))
        sim.must(read !== undefined, 'a strong read is answered once the faults have ended', { host, key })
      }
    }
    for (const verdict of check(this.#history, LIMIT)) {
      const story = { verdict: verdictText(verdict) }
      sim.must(verdict.answer !== 'undecided', "the check of every key's history is conclusive", story)
      sim.must(verdict.answer === 'linearizable', 'linearizability: a sequential order explains the history', story)
    }
  }
}

async function perform(group: KeyValueGroup, { op, key, value }: Asked, timeout: number): Promise<unknown> {
  if (op === 'read') return (await group.read(key, { timeout })) ?? null
  if (op === 'cas') {
    const [expected, next] = (value as unknown[]).map((one) => one ?? undefined)
    return group.compareAndSet(key, expected, next, { timeout })
  }
  await group.propose(key, value ?? undefined, { timeout })
  return true
}
