import type { SendOptions } from '../../../src/messaging/types.ts'
import type { SeededRandom } from '../seeded-random.ts'
import type { SimulationRun } from '../simulation-run.ts'
import { DeadLetterChecker } from './dead-letter-checker.ts'
import { isAccepted } from './durable.ts'
import { DurableWorkload, type Note } from './durable-workload.ts'
import type { Scenario } from './types.ts'

const KEYS = ['a', 'b', 'c']

/**
 * Checks that one node's messages with the same key first take effect in send order, despite crashes and retries. Dead
 * letters are exempt.
 */
export const keyOrder: Scenario = {
  name: 'key-order',
  async play(sim) {
    const { chance } = sim
    const first = new Map<number, number>()
    let failing = chance.pick([0.1, 0.3])
    const concurrency = chance.pick([1, 4, 4])
    const exchange = await DurableWorkload.open(sim, {
      host: async (_, node, lives) => {
        const agent = await node.agent('worker')
        const running = new Map<string, number>()
        agent.receive(
          async ({ data }: { data: Note }) => {
            const key = String(exchange.sentMessages[data.number]!.options.key)
            sim.must(!running.has(key), 'messages with one key are handled one at a time', {
              key,
              number: data.number,
              beside: running.get(key)
            })
            running.set(key, data.number)
            await mesh.sleep(chance.between(0, 40))
            running.delete(key)
            if (!lives()) return
            if (chance.happens(failing)) throw new Error('not now')
            if (!first.has(data.number)) first.set(data.number, first.size)
          },
          { concurrency }
        )
        return agent
      },
      options: () => anyOptions(chance)
    })
    const { mesh } = exchange
    const letters = new DeadLetterChecker(sim, exchange)
    await exchange.trouble(chance.between(2_000, 10_000))
    failing = 0
    for (let i = 0; i < 5; i++) exchange.post()
    const left = (): number[] =>
      exchange.sentMessages
        .filter((one) => isAccepted(one) && !first.has(one.note.number) && !letters.has(one.note.number))
        .map(({ note }) => note.number)
    await letters.until(
      'an acknowledged message is handled',
      () => left().length === 0,
      () => ({ left: left() })
    )
    checkInvariants(sim, exchange, first, letters.numbers)
  }
}

function anyOptions(chance: SeededRandom): SendOptions {
  return {
    delivery: chance.pick(['at-least-once', 'at-least-once', 'exactly-once'] as const),
    durable: chance.happens(0.8),
    key: chance.pick(KEYS),
    maxRetries: chance.pick([2, 1_000, 1_000])
  }
}

function keyOf(exchange: DurableWorkload, number: number): string {
  const { from, options } = exchange.sentMessages[number]!
  return `${options.key} of node-${from}`
}

/**
 * Durable messages stay ordered across sender restarts. Other messages still in flight at a restart lose that
 * guarantee.
 */
function checkInvariants(
  sim: SimulationRun,
  exchange: DurableWorkload,
  first: Map<number, number>,
  letters: ReadonlySet<number>
): void {
  const last = new Map<string, { number: number; at: number }>()
  for (const one of exchange.sentMessages) {
    const { note, options, life, sent } = one
    const at = first.get(note.number)
    if (at === undefined || letters.has(note.number) || sent.error !== undefined) continue
    if (options.durable !== true && life !== exchange.mesh.nodes[one.from]) continue
    const key = keyOf(exchange, note.number)
    const before = last.get(key)
    sim.must(before === undefined || before.at < at, 'messages with one key stay in order', {
      key,
      number: note.number,
      before: before?.number
    })
    last.set(key, { number: note.number, at })
  }
}
