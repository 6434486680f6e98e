import { MAX_RESERVED, TERM } from '../../../protocols/rate-limits/constants.ts'
import type { Acquired } from '../../../src/index.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'
import type { Scenario } from './types.ts'

const ID = 'shared'
const KEYS = ['', 'a']
const DAILY = { capacity: 40, refillRate: 40 / 86_400, distributed: true }

interface Definition {
  capacity: number
  refillRate: number
  burst: number
}

/** Node indexes by role. */
interface Fleet {
  living: number[]
  spare: number[]
  /** Running, but cut off from all others. */
  isolated: number[]
  /** The number of nodes whose share may be withheld. */
  failed: number
  lossy: boolean
}

interface Call {
  node: number
  key: string
  tokens: number
  watched: TrackedPromise<Acquired>
}

/** Time for the nodes to detect a failure and to agree on an owner, in ms. */
const RECOVERY_MS = 5_000
/** How long the survivors' rate is measured, in ms. */
const MEASURE_MS = 20_000
/** The fraction of their rate that survivors must reach. Packet loss stalls links and expires some grants. */
const EFFICIENCY = 0.6

/**
 * Checks shared rate limits. A graceful deployment leaves each key of a daily quota exactly what it had. Under loss,
 * partitions, crashes and replacements with new identities, the nodes together never exceed the lowest quota, every
 * call settles, and the survivors keep their part of the rate.
 */
export const rateLimits: Scenario = {
  name: 'rate-limits',
  async play(sim) {
    const { chance } = sim
    const sharers = 2 + chance.below(4)
    const nodes = sharers + chance.below(4)
    const network = sim.network()
    const mesh = await sim.mesh({ nodes, ...network })
    if (chance.happens(0.5)) await deploy(sim, mesh, nodes)
    const definition = anyDefinition(sim)
    const indexes = Array.from({ length: nodes }, (_, i) => i)
    // Node 0 declares the lowest quota and never stops. The spare nodes join the limit as replacements.
    const fleet: Fleet = {
      living: indexes.slice(0, sharers),
      spare: indexes.slice(sharers),
      isolated: [],
      failed: 0,
      lossy: network.loss !== 0
    }
    const raised = chance.happens(0.3)
    const create = (i: number): Promise<void> => {
      const factor = raised && i > 0 ? 1 + chance.below(3) : 1
      const { capacity, refillRate, burst } = definition
      const options = { capacity: capacity * factor, refillRate: refillRate * factor, burst, distributed: true }
      return mesh.nodes[i]!.rateLimits.create(ID, options).ready
    }
    await mesh.run(Promise.all(fleet.living.map(create)))

    // No node restarts, because one restarted behind a partition would count as a separate side.
    const storm = new FaultInjector(sim, mesh, { nodes, victims: [], together: [], revive: async () => undefined })
    const idle = chance.happens(0.3) ? 0 : -1
    const calls: Call[] = []
    const work = (): void => {
      for (const i of [...fleet.living, ...fleet.isolated]) {
        if (i !== idle && chance.happens(0.7)) calls.push(...anyCalls(sim, mesh, i, definition.capacity))
      }
    }
    await storm.rage(chance.between(5_000, 15_000), work)
    if (chance.happens(0.3)) {
      storm.crash(fleet.living.pop()!)
      fleet.failed++
    }
    await storm.rage(chance.between(5_000, 15_000), work)
    const lasting = fleet.living.map((i) => call(sim, mesh, i, { key: '', tokens: 1, wait: true, timeout: 600_000 }))
    calls.push(...lasting)
    await sim.ended(mesh, watchedOn(calls, fleet.living), 'every token request settles')
    const without = lasting.find(({ watched }) => watched.value?.granted !== true)
    sim.must(without === undefined, 'a waiting caller gets its tokens', { what: without?.watched.what })

    await churn(sim, mesh, fleet, create, work)
    await sim.ended(mesh, watchedOn(calls, fleet.living), 'every token request settles')
    const replaced = fleet.spare.length < nodes - sharers
    const share = fleet.failed === 0 ? 1 : Math.min(fleet.living.length / sharers, replaced ? 1 - MAX_RESERVED : 1)
    calls.push(...(await survive(sim, mesh, fleet, definition, share)))
    bounded(sim, calls, definition, nodes - fleet.spare.length)
  }
}

/**
 * Stops and starts the nodes in a random order while users call, with at least one participant at all times. Node 0
 * takes part last and never stops, because it would then have bootstrap peers.
 */
async function deploy(sim: SimulationRun, mesh: Mesh, nodes: number): Promise<void> {
  const { chance } = sim
  const join = (i: number): Promise<void> => mesh.run(mesh.nodes[i]!.rateLimits.create('daily', DAILY).ready)
  const granted = new Map<string, number>()
  const use = async (i: number, key: string, calls: number): Promise<void> => {
    for (let left = calls; left > 0; left--) {
      if (!(await mesh.nodes[i]!.rateLimits.acquire('daily', 1, { key })).granted) return
      granted.set(key, (granted.get(key) ?? 0) + 1)
    }
  }
  const running = [1]
  await join(1)
  for (let round = 1 + chance.below(6); round > 0; round--) {
    const next = chance.pick([...mesh.nodes.keys()].filter((i) => i > 0 && !running.includes(i))) ?? 0
    const starts = running.length === 1 || (next > 0 && chance.happens(0.5))
    if (starts && running.includes(next)) break
    const stopping = starts
      ? undefined
      : running.splice(chance.below(running.length - Number(running.includes(0))), 1)[0]!
    const calls = running.map((i) => use(i, chance.pick(['ada', 'bob']), chance.below(12)))
    sim.note(mesh, stopping === undefined ? `node-${next} joins the daily limit` : `node-${stopping} restarts`)
    if (stopping === undefined) await join(next)
    else {
      await mesh.run(mesh.nodes[stopping]!.stop())
      await mesh.run((await mesh.restart(stopping)).ready({ peers: nodes - 1, timeout: 50_000 }))
    }
    await mesh.run(Promise.all(calls))
    if (stopping === undefined) running.splice(next === 0 ? running.length : 0, 0, next)
  }
  for (const key of ['ada', 'bob', 'newcomer']) {
    await mesh.run(use(chance.pick(running), key, 2 * DAILY.capacity), { limit: 600_000 })
    const total = granted.get(key)
    sim.must(total === DAILY.capacity, 'a deployment neither loses nor invents tokens', { key, total })
  }
  for (const i of running) mesh.nodes[i]!.rateLimits.remove('daily')
}

/** Half of the limits have fewer tokens than there may be nodes. */
function anyDefinition({ chance }: SimulationRun): Definition {
  if (chance.happens(0.5)) return { capacity: 1 + chance.below(3), refillRate: chance.between(1, 5), burst: 0 }
  const capacity = 10 + chance.below(90)
  return { capacity, refillRate: capacity / chance.between(1, 10), burst: chance.below(10) }
}

function watchedOn(calls: readonly Call[], nodes: readonly number[]): TrackedPromise<Acquired>[] {
  return calls.filter(({ node }) => nodes.includes(node)).map(({ watched }) => watched)
}

/** Removes nodes in turn by a crash, a graceful stop or a lasting partition, and replaces them while spares last. */
async function churn(
  sim: SimulationRun,
  mesh: Mesh,
  fleet: Fleet,
  create: (i: number) => Promise<void>,
  work: () => void
): Promise<void> {
  const { chance } = sim
  const { living, spare, isolated } = fleet
  const lists = (i: number, other: number): boolean =>
    mesh.nodes[i]!.peers().some(({ peerId }) => String(peerId) === String(mesh.nodes[other]!.peerId))
  const healed = (): boolean => living.every((i) => living.every((other) => i === other || lists(i, other)))
  await sim.until(mesh, 'the partitions heal', healed)
  await mesh.advance(RECOVERY_MS)
  for (let round = 0, rounds = chance.below(6); round < rounds && living.length > 1; round++) {
    const victim = living.splice(1 + chance.below(living.length - 1), 1)[0]!
    const how = chance.pick(round === 0 && fleet.failed === 0 ? ['crash', 'stop', 'isolate'] : ['crash', 'stop'])
    sim.note(mesh, `${how} node-${victim}`)
    sim.faults++
    if (how === 'crash') mesh.crash(victim, { silent: chance.happens(0.4) })
    else if (how === 'stop') await mesh.run(mesh.nodes[victim]!.stop({ drain: false }))
    else {
      mesh.partition([victim], [...living, ...spare])
      isolated.push(victim)
    }
    // A leave notice that is lost makes a graceful stop look like a crash.
    if (how !== 'stop' || fleet.lossy) fleet.failed++
    await sim.until(mesh, 'the loss of a node is detected', () => {
      if (chance.happens(0.1)) work()
      const isCutOff = isolated.every((i) => mesh.nodes[i]!.peers().length === 0)
      return isCutOff && ![...living, ...spare].some((i) => lists(i, victim))
    })
    if (spare.length === 0 || chance.happens(0.2)) continue
    living.push(spare.shift()!)
    await mesh.run(create(living.at(-1)!))
  }
  await mesh.advance(RECOVERY_MS)
}

/** Saturates the limit behind a request for the whole bucket, and checks that the survivors get `share` of the rate. */
async function survive(
  sim: SimulationRun,
  mesh: Mesh,
  { living, isolated }: Fleet,
  { capacity, refillRate, burst }: Definition,
  share: number
): Promise<Call[]> {
  const end = mesh.now + MEASURE_MS
  const asker = sim.chance.pick(living)
  const large = call(sim, mesh, asker, { key: '', tokens: capacity + burst, wait: true })
  let reported = false
  const listen = async (): Promise<void> => {
    for await (const { kind } of mesh.nodes[asker]!.events()) reported ||= kind === 'rate-limit-stalled'
  }
  listen().catch(() => {})
  const calls = [large]
  const pending = new Map<number, Call[]>()
  while (mesh.now < end) {
    for (const i of [...living, ...isolated]) {
      const open = (pending.get(i) ?? []).filter(({ watched }) => watched.ended === undefined)
      while (open.length <= refillRate / 2) {
        open.push(call(sim, mesh, i, { key: '', tokens: 1, wait: true }))
        calls.push(open.at(-1)!)
      }
      pending.set(i, open)
    }
    await mesh.advance(50)
  }
  const grantedOn = (nodes: readonly number[]): number =>
    calls.reduce((sum, one) => sum + (nodes.includes(one.node) && one.watched.value?.granted ? one.tokens : 0), 0)
  const expected = (share * refillRate * MEASURE_MS) / 1_000
  const granted = grantedOn(living)
  sim.must(granted >= Math.floor(EFFICIENCY * expected), 'survivors keep their rate', { granted, expected, share })
  for (const i of living) sim.must(grantedOn([i]) > 0, 'every survivor gets a token', { node: i })
  sim.must(grantedOn(isolated) === 0, 'a node that has lost the mesh grants nothing', { isolated })
  sim.must(large.watched.resolved || reported, 'a request above the reachable share is reported')
  return calls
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
  return { node: i, key, tokens, watched: sim.watch(mesh, `node-${i} wants ${tokens} of '${key}'`, acquired) }
}

/** Checks that no key exceeded its limit in any time window. */
function bounded(
  sim: SimulationRun,
  calls: readonly Call[],
  { capacity, refillRate, burst }: Definition,
  sharers: number
): void {
  const bound = capacity + burst + (refillRate * TERM) / 1_000 + (sharers - 1) + 1e-3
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
