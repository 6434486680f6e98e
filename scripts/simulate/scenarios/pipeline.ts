/**
 * Checks that pipeline results are ordered. They are complete under 'retry', omit failed items under 'skip', and end at
 * the failure under 'stop'. Other callers get their own outcomes meanwhile, although a further loop has stopped reading.
 */

import type { MeshError } from '../../../protocols/errors.ts'
import type { StageOptions } from '../../../src/pipeline/options.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SeededRandom } from '../seeded-random.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'
import type { Scenario } from './types.ts'

type OnError = 'retry' | 'skip' | 'stop'

interface Trip {
  item: number
  path: string[]
}

/** The stages' agent names. Hosts of the first two may crash. */
const STAGES = ['parse', 'enrich', 'store']
const PATHS = [STAGES, STAGES.slice(1), [...STAGES].reverse()]
/** Every nth item fails, unless the policy is to retry. */
const POISON = 7

export const pipeline: Scenario = {
  name: 'pipeline',
  async play(sim) {
    const { chance } = sim
    const nodes = 4 + chance.below(3)
    const mesh = await sim.mesh({ nodes, ...sim.network() })
    const policy = chance.pick<OnError>(['retry', 'retry', 'skip', 'stop'])
    const host = (i: number) => hostStages(sim, mesh, i, policy)
    const workers = Array.from({ length: nodes - 1 }, (_, i) => i + 1)
    // The coordinator and one worker never crash, so unfinished items can always be processed.
    const storm = new FaultInjector(sim, mesh, { nodes, victims: workers.slice(1), together: [0, 1], revive: host })
    await mesh.run(Promise.all(workers.map(host)))

    const highWatermark = chance.pick([1, 5, 50])
    const line = await mesh.run(
      mesh.nodes[0]!.pipeline('line', { stages: anyStages(chance, STAGES, policy), highWatermark })
    )

    const count = 20 + chance.below(80)
    const results: Trip[] = []
    let pulled = 0
    async function* source(): AsyncGenerator<Trip> {
      for (let item = 0; item < count; item++) {
        if (chance.happens(0.3)) await mesh.sleep(chance.between(0, 300))
        pulled++
        yield { item, path: [] }
      }
    }
    const run = async (): Promise<void> => {
      for await (const result of line.process(source())) {
        results.push(result)
        const held = pulled - results.length
        if (policy === 'retry')
          sim.must(held <= highWatermark + 1, 'a pipeline stays within its capacity', { held, highWatermark })
        if (chance.happens(0.1)) await mesh.sleep(chance.between(0, 200))
      }
    }
    const running = sim.watch(mesh, `${policy}, ${count} items`, run())
    const paused = line.process(Array.from({ length: 2 * highWatermark }, () => ({ item: 0, path: [] })))
    const single = async (item: number): Promise<void> => {
      const outcome = await line.send({ item, path: [] }).then(
        (trip: Trip) => trip.item,
        ({ code }: MeshError) => code
      )
      const expected = policy !== 'retry' && item % POISON === POISON - 1 ? 'ERR_PIPELINE' : item
      sim.must(outcome === expected, 'a single item has its own outcome', { item, outcome })
    }
    const others = async (): Promise<void> => {
      await paused.next()
      for (let item = 0; item <= POISON; item++) await single(item)
    }
    const singles = sim.watch(mesh, 'single items', others())
    sim.messages += count
    const changes: TrackedPromise<void>[] = []
    const reconfigure = (): void => {
      if (policy !== 'retry' || !chance.happens(0.1)) return
      const names = chance.pick(PATHS)
      changes.push(
        sim.watch(mesh, `reconfigure ${names}`, line.reconfigure({ stages: anyStages(chance, names, policy) }))
      )
    }
    if (policy === 'retry') await storm.rage(chance.between(3_000, 20_000), reconfigure)
    await sim.ended(mesh, [running, singles, ...changes], 'all callers and every reconfiguration finish')
    if (singles.error !== undefined) throw singles.error
    await paused.return()
    checkInvariants(sim, policy, count, results, running.error as MeshError | undefined)
    for (const { item, path } of results) {
      const known = PATHS.some((names) => names.join() === path.join())
      sim.must(known, 'an item stays on the stages that it entered', { item, path })
    }
  }
}

function anyStages(chance: SeededRandom, names: readonly string[], onError: OnError): StageOptions[] {
  const patient = onError === 'retry' && { retries: 60, maxRetryDelay: 1_000 }
  return names.map((name) => ({ name, agent: name, concurrency: 1 + chance.below(8), onError, ...patient }))
}

function checkInvariants(
  sim: SimulationRun,
  policy: OnError,
  count: number,
  results: Trip[],
  error: MeshError | undefined
): void {
  const items = results.map(({ item }) => item)
  const unfinished = (error?.details?.['unfinished'] ?? []) as number[]
  const story = { policy, items, code: error?.code, unfinished, cause: error?.cause }
  sim.must(
    items.every((item, i) => i === 0 || item > items[i - 1]!),
    'results leave in order',
    story
  )
  const all = Array.from({ length: count }, (_, i) => i)
  const good = all.filter((i) => policy === 'retry' || i % POISON !== POISON - 1)
  // Before the item that triggered 'stop', only items reported as cancelled may be missing.
  // Sequence numbers also count the other callers' items, so only the failed item's position among them is known.
  const before = unfinished.indexOf(error?.details?.['sequence'] as number)
  const ended = policy === 'stop' ? [...items, ...all.slice(items.length, items.length + Math.max(0, before))] : items
  const expected = policy === 'stop' ? good.filter((i) => i < POISON) : good
  sim.must(ended.join() === expected.join(), 'results are complete', story)
  const code = policy === 'stop' ? 'ERR_PIPELINE' : undefined
  sim.must(error?.code === code, 'a run ends according to its error policy', story)
}

async function hostStages(sim: SimulationRun, mesh: Mesh, i: number, policy: OnError): Promise<void> {
  const { chance } = sim
  const node = mesh.nodes[i]!
  const stage =
    (name: string) =>
    async ({ data: { item, path } }: { data: Trip }): Promise<Trip> => {
      if (chance.happens(0.3)) await mesh.sleep(chance.between(0, 100))
      if (policy !== 'retry' && item % POISON === POISON - 1) throw new Error('poison')
      if (policy === 'retry' && chance.happens(0.05)) throw new Error('not now')
      return { item, path: [...path, name] }
    }
  await Promise.all(STAGES.map((name) => node.agent(name, { handle: { [name]: stage(name) } })))
}
