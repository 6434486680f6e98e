/**
 * Checks that each accepted message increments its counter in the agent's state exactly once despite crashes. A total
 * updated by every commit checks atomicity.
 */

import type { Agent } from '../../../src/agent/agent.ts'
import type { SendOptions } from '../../../src/messaging/types.ts'
import type { SeededRandom } from '../seeded-random.ts'
import type { SimulationRun } from '../simulation-run.ts'
import { DeadLetterChecker, replayAny } from './dead-letter-checker.ts'
import { isAccepted } from './durable.ts'
import { DurableWorkload, type Note } from './durable-workload.ts'
import type { Scenario } from './types.ts'

/** How often each message took effect, across all instances. */
type Effects = Map<number, number>

export const exactlyOnce: Scenario = {
  name: 'exactly-once',
  async play(sim) {
    const { chance } = sim
    let failing = chance.pick([0, 0.1, 0.3])
    let poisonous = true
    const concurrency = chance.pick([1, 1, 4])
    const exchange = await DurableWorkload.open(sim, {
      host: async (_, node, lives) => {
        const agent = await node.agent('worker', { coordinated: false })
        agent.receive(
          async ({ data }: { data: Note }, ctx) => {
            if (data.poison && poisonous) return ctx.term('poison')
            const key = `effect/${data.number}`
            const count = ((await ctx.state.get(key)) as number | undefined) ?? 0
            const sum = ((await ctx.state.get('sum')) as number | undefined) ?? 0
            await mesh.sleep(chance.between(0, 40))
            if (!lives()) return
            if (chance.happens(failing)) throw new Error('before the commit')
            await ctx.commit([
              { type: 'put', key, value: count + 1 },
              { type: 'put', key: 'sum', value: sum + 1 }
            ])
            if (chance.happens(failing)) throw new Error('after the commit')
          },
          { delivery: 'exactly-once', concurrency }
        )
        return agent
      },
      options: () => anyOptions(chance),
      meanwhile: (sender) => void replayAny(sim, sender).catch(() => {})
    })
    const { mesh } = exchange
    const letters = new DeadLetterChecker(sim, exchange)
    await exchange.trouble(chance.between(2_000, 10_000))
    failing = 0
    for (let i = 0; i < 5; i++) exchange.post()
    let effects = await checkInvariants(sim, exchange)
    const lost = (): number[] =>
      exchange.sentMessages
        .filter((one) => isAccepted(one) && !effects.has(one.note.number) && !letters.has(one.note.number))
        .map(({ note }) => note.number)
    const look = async (): Promise<void> => {
      effects = await checkInvariants(sim, exchange)
    }
    await letters.until(
      'an acknowledged message took effect',
      () => lost().length === 0,
      () => ({ lost: lost() }),
      look
    )
    await letters.checkInvariants((number) => effects.has(number))
    for (const { note, receipt } of exchange.sentMessages) {
      if (receipt === undefined || receipt.status === 'stored') continue
      sim.must(effects.has(note.number), 'a message reported as delivered took effect', { ...note, receipt })
    }
    poisonous = false
    await letters.replay((number) => effects.has(number), look)
    await checkInvariants(sim, exchange)
  }
}

function anyOptions(chance: SeededRandom): SendOptions {
  return {
    delivery: 'exactly-once',
    durable: chance.happens(0.8),
    maxRetries: chance.pick([2, 1_000, 1_000]),
    ...(chance.happens(0.2) && { key: chance.pick(['a', 'b', 'c']) })
  }
}

interface State {
  sum: number
  counts: [number, number][]
}

/** Checks that no message took effect twice and that the stored sum matches the effects. */
async function checkInvariants(sim: SimulationRun, exchange: DurableWorkload): Promise<Effects> {
  const effects: Effects = new Map()
  for (const i of exchange.members) {
    const { sum, counts } = await exchange.mesh.run(settled(exchange.workers[i]!))
    const here = counts.reduce((total, [, count]) => total + count, 0)
    sim.must(sum === here, 'a commit is atomic', { node: i, sum, effects: here })
    for (const [number, count] of counts) effects.set(number, (effects.get(number) ?? 0) + count)
  }
  for (const [number, count] of effects) {
    const { from, options } = exchange.sentMessages[number]!
    sim.must(count === 1, 'no message takes effect twice', { number, count, from, options })
  }
  return effects
}

/** Reading key by key is not atomic, so repeat until two reads agree. */
async function settled(worker: Agent): Promise<State> {
  for (let before = await read(worker); ; ) {
    const now = await read(worker)
    if (now.sum === before.sum && now.counts.length === before.counts.length) return now
    before = now
  }
}

async function read(worker: Agent): Promise<State> {
  let sum = 0
  const counts: [number, number][] = []
  for await (const [key, value] of worker.state.entries()) {
    if (key === 'sum') sum = value as number
    else counts.push([Number(key.slice('effect/'.length)), value as number])
  }
  return { sum, counts }
}
