import { TERM } from '../../../protocols/rate-limits/constants.ts'
import type { Acquired } from '../../../src/index.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'
import type { Scenario } from './types.ts'

const ID = 'shared'
const KEYS = ['', 'a']

interface Definition {
  capacity: number
  refillRate: number
  burst: number
}

interface Call {
  key: string
  tokens: number
  watched: TrackedPromise<Acquired>
}

/**
 * Checks a shared rate limit under loss, partitions and a crash. The nodes together never exceed it, every call
 * settles, and waiters get their tokens after the faults end.
 */
export const rateLimits: Scenario = {
  name: 'rate-limits',
  async play(sim) {
    const { chance } = sim
    const nodes = 2 + chance.below(4)
    const mesh = await sim.mesh({ nodes, ...sim.network() })
    const capacity = 10 + chance.below(90)
    const definition = { capacity, refillRate: capacity / chance.between(1, 10), burst: chance.below(10) }
    const create = (i: number) => mesh.nodes[i]!.rateLimits.create(ID, { ...definition, distributed: true }).ready
    const all = Array.from({ length: nodes }, (_, i) => i)
    await mesh.run(Promise.all(all.map(create)))

    // No node crashes, because one restarted behind a partition would count as a separate side.
    const storm = new FaultInjector(sim, mesh, { nodes, victims: [], together: [], revive: async () => undefined })
    const victim = chance.happens(0.5) ? chance.below(nodes) : -1
    const living = all.filter((i) => i !== victim)
    const calls: Call[] = []
    const work = (): void => {
      for (const i of living) if (chance.happens(0.7)) calls.push(...anyCalls(sim, mesh, i, capacity))
    }
    await storm.rage(chance.between(5_000, 15_000), work)
    if (victim >= 0) storm.crash(victim)
    await storm.rage(chance.between(5_000, 15_000), work)
    for (const i of living) calls.push(call(sim, mesh, i, { key: '', tokens: 1, wait: true }))
    const lasting = calls.slice(-living.length)
    await sim.ended(
      mesh,
      calls.map(({ watched }) => watched),
      'every token request settles'
    )
    const without = lasting.find(({ watched }) => watched.value?.granted !== true)
    sim.must(without === undefined, 'a waiting caller gets its tokens', { what: without?.watched.what })
    bounded(sim, calls, definition)
  }
}

/** Makes a few concurrent, mostly small requests for one key. */
function anyCalls(sim: SimulationRun, mesh: Mesh, i: number, most: number): Call[] {
  const { chance } = sim
  const key = chance.pick(KEYS)
  const wait = chance.happens(0.5)
  return Array.from({ length: chance.below(12) }, () => {
    const tokens = 1 + chance.below(chance.happens(0.1) ? most : 5)
    return call(sim, mesh, i, { key, tokens, wait, timeout: chance.between(10, 4_000) })
  })
}

interface TokenRequest {
  key: string
  tokens: number
  wait: boolean
  timeout?: number
}

function call(sim: SimulationRun, mesh: Mesh, i: number, { key, tokens, ...options }: TokenRequest): Call {
  const acquired = mesh.nodes[i]!.rateLimits.acquire(ID, tokens, { key, ...options })
  return { key, tokens, watched: sim.watch(mesh, `node-${i} wants ${tokens} of '${key}'`, acquired) }
}

/** Checks that no key exceeded its limit in any time window. */
function bounded(sim: SimulationRun, calls: readonly Call[], { capacity, refillRate, burst }: Definition): void {
  const bound = capacity + burst + (refillRate * TERM) / 1_000 + 1e-3
  for (const key of KEYS) {
    const granted = calls
      .filter((one) => one.key === key && one.watched.value?.granted === true)
      .sort((a, b) => a.watched.ended! - b.watched.ended!)
    // A leaky bucket finds the largest excess over all windows in one pass.
    let level = 0
    let last = 0
    for (const { tokens, watched } of granted) {
      level = Math.max(0, level - ((watched.ended! - last) * refillRate) / 1_000) + tokens
      last = watched.ended!
      sim.must(level <= bound, "the nodes' combined tokens stay within the limit", { key, level, bound, at: last })
    }
  }
}
