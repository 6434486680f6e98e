/**
 * One node sends a series of messages to a busy pool before, during and after its own outage of up to 60 s. The workers
 * become reachable again one by one.
 *
 * Every send succeeds, and each message runs once, or once at each instance. Each worker gets an ordered series in
 * order, and a key stays with its worker.
 */

import type { SendOptions } from '../../../../src/index.ts'
import type { Mesh } from '../../../../src/testing/index.ts'
import type { SimulationRun } from '../../simulation-run.ts'
import type { TrackedPromise } from '../../tracked-promise.ts'
import type { Scenario } from '../types.ts'

interface Series {
  readonly options: SendOptions
  readonly isOrdered: boolean
}

const SERIES: readonly Series[] = [
  { options: {}, isOrdered: false },
  { options: { delivery: 'exactly-once' }, isOrdered: false },
  { options: { delivery: 'at-most-once' }, isOrdered: true },
  { options: { ordering: 'causal' }, isOrdered: true },
  { options: { ordering: 'causal', durable: true }, isOrdered: true },
  { options: { ordering: 'causal', delivery: 'exactly-once' }, isOrdered: true },
  { options: { key: 'one' }, isOrdered: true },
  { options: { key: 'one', delivery: 'at-most-once' }, isOrdered: true },
  { options: { to: 'all' }, isOrdered: true },
  { options: { to: 'all', delivery: 'at-most-once' }, isOrdered: true }
]

/** The time before and after the outage in which messages are sent, and the longest gap between two workers' returns. */
const MARGIN_MS = 1_000
const MAX_WORK_MS = 500

export const senderOutage: Scenario = {
  name: 'sender-outage',
  async play(sim) {
    const { chance } = sim
    const series = chance.pick(SERIES)
    const workers = [1, 2, 3].slice(0, chance.pick([1, 2, 2, 3]))
    const timeout = chance.pick([5_000, 60_000])
    const mesh = await sim.mesh({ nodes: workers.length + 1, disks: true, timeout, ...sim.network(0) })
    const client = await mesh.nodes[0]!.agent('client')
    const started: number[][] = []
    for (const node of workers) started.push(await serve(mesh, node, chance.pick([0, chance.between(0, MAX_WORK_MS)])))
    await mesh.advance(MARGIN_MS)

    const sends: TrackedPromise<unknown>[] = []
    const sendFor = async (ms: number): Promise<void> => {
      const bursts = 1 + chance.below(12)
      for (let burst = 0; burst < bursts; burst++) {
        for (let left = chance.pick([0, 1, 1, 5]); left > 0; left--) {
          const sent = client.send('worker', sends.length, { type: 'work', ...series.options })
          sends.push(sim.watch(mesh, `send ${sends.length}`, sent))
        }
        await mesh.advance(ms / bursts)
      }
    }
    await sendFor(MARGIN_MS)
    const outage = chance.between(0, chance.pick([8_000, 15_000, 58_000]))
    for (const away = chance.shuffled(workers); away.length > 0; away.pop()) {
      sim.note(mesh, `cut off from ${away}`)
      sim.faults += away.length
      mesh.partition([0], away)
      await sendFor(away.length === workers.length ? outage : chance.pick([0, chance.between(0, MARGIN_MS)]))
      mesh.heal()
    }
    await sendFor(2 * MARGIN_MS)
    await sim.ended(mesh, sends, 'every send settles')
    for (const { what, resolved, error } of sends) sim.must(resolved, 'every send succeeds', { what, error, ...series })
    const runs = sends.length * (series.options.to === 'all' ? workers.length : 1)
    const details = (): Record<string, unknown> => ({ ...series.options, outage, started: started.map(String) })
    await sim.until(mesh, 'every message runs', () => started.flat().length >= runs, details)
    await mesh.advance(2 * MARGIN_MS)
    check(sim, series, started, details())
  }
}

/** Returns the messages in the order of their starts. */
async function serve(mesh: Mesh, node: number, workMs: number): Promise<number[]> {
  const started: number[] = []
  const work = ({ data }: { data: number }): Promise<void> => {
    started.push(data)
    return mesh.sleep(workMs)
  }
  await mesh.nodes[node]!.agent('worker', { receive: { work } })
  return started
}

function check(
  sim: SimulationRun,
  { options, isOrdered }: Series,
  started: number[][],
  details: Record<string, unknown>
): void {
  for (const runs of options.to === 'all' ? started : [started.flat()])
    sim.must(new Set(runs).size === runs.length, 'no message runs twice', details)
  const isSorted = started.every((runs) => runs.every((n, i) => i === 0 || runs[i - 1]! < n))
  sim.must(isSorted || !isOrdered, 'each worker gets its messages in order', details)
  const busy = started.filter((runs) => runs.length > 0).length
  sim.must(options.key === undefined || busy <= 1, 'a key stays with its worker', details)
}
