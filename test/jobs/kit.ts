import assert from 'node:assert/strict'
import { JOBS_GROUP } from '../../protocols/replicated-jobs/constants.ts'
import type { JobUpdate, NodeEvent } from '../../src/index.ts'
import { createMesh } from '../../src/testing/index.ts'
import { numbers } from '../kit/numbers.ts'

export const REPLICATED = { durable: 'replicated', type: 'work' } as const

/**
 * The voters, a submitter and the workers, in that order. By default the submitter has index 3.
 *
 * A mesh with one voter takes about a third of the CPU time. Keep three for failover, for races with a commit, and for
 * some tests of each feature.
 */
export async function jobsMesh({ voters = 3, workers = 1, limits = {}, seed = 1, conditions = {} } = {}) {
  const nodes = Array.from({ length: voters + 1 + workers }, () => ({ limits }))
  const mesh = await createMesh({ nodes, seed, ...conditions, disks: true, controlPlane: { voters: numbers(voters) } })
  const events: NodeEvent[] = []
  for (const node of mesh.nodes) {
    void (async () => {
      for await (const event of node.events()) events.push(event)
    })()
  }
  const submitter = mesh.nodes[voters]!
  const front = await submitter.agent('front')
  const { jobs } = submitter
  const leader = async (): Promise<number> => {
    await jobs.counts()
    const elections = events.filter((event) => event.kind === 'consensus-leader')
    const { leader } = elections.filter(({ group }) => group === JOBS_GROUP).toSorted((a, b) => b.term - a.term)[0]!
    return mesh.nodes.findIndex(({ peerId }) => peerId.toString() === leader)
  }
  const until = async (condition: () => unknown, limit = 120_000, interval = 20): Promise<void> => {
    for (const end = mesh.now + limit; !(await condition()); await mesh.advance(interval))
      assert.ok(mesh.now < end, `never true: ${condition}`)
  }
  /** Waits until that many jobs of the agent have succeeded. It polls rarely, because each poll calls the leader. */
  const succeeded = (count: number, agent = 'worker', limit = 120_000): Promise<void> =>
    until(async () => (await jobs.counts()).find((one) => one.agent === agent)?.succeeded === count, limit, 200)
  return {
    mesh,
    submitter,
    workers: mesh.nodes.slice(voters + 1),
    front,
    jobs,
    events,
    leader,
    until,
    succeeded,
    [Symbol.asyncDispose]: () => mesh.stop()
  }
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const item of items) all.push(item)
  return all
}

export function progressOf(updates: readonly JobUpdate[]): unknown[] {
  return updates.flatMap((update) => (update.kind === 'progress' ? [update.progress] : []))
}
