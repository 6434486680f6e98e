/**
 * Checks that every accepted durable message is handled or becomes a dead letter, which remains until it is replayed.
 */

import type { SendOptions } from '../../../src/messaging/types.ts'
import type { SeededRandom } from '../seeded-random.ts'
import { DeadLetterChecker, replayAny } from './dead-letter-checker.ts'
import { DurableWorkload, type Note, type SentMessage } from './durable-workload.ts'
import type { Scenario } from './types.ts'

/** With this many retries, only the handler can cause a message to be abandoned. */
const MANY_RETRIES = 1_000

export const durable: Scenario = {
  name: 'durable',
  async play(sim) {
    const { chance } = sim
    const handled = new Set<number>()
    let failing = chance.pick([0, 0.1, 0.3])
    let poisonous = true
    const exchange = await DurableWorkload.open(sim, {
      host: (_, node, lives) => {
        const receive = async ({ data }: { data: Note }, ctx: { term(reason: string): void }): Promise<void> => {
          await mesh.sleep(chance.between(0, 60))
          if (!lives()) return
          if (data.poison && poisonous) return ctx.term('poison')
          if (chance.happens(failing)) throw new Error('not now')
          handled.add(data.number)
        }
        return node.agent('worker', { receive })
      },
      options: () => anyOptions(chance),
      heard: ({ note }, { status }) =>
        sim.must(handled.has(note.number), 'a message reported as delivered was handled', { ...note, status }),
      meanwhile: (sender) => void replayAny(sim, sender).catch(() => {})
    })
    const { mesh } = exchange
    const letters = new DeadLetterChecker(sim, exchange)
    await exchange.trouble(chance.between(2_000, 10_000))
    failing = 0
    for (let i = 0; i < 5; i++) exchange.post()
    const lost = (): SentMessage[] =>
      exchange.sentMessages.filter(
        (one) => isAccepted(one) && !handled.has(one.note.number) && !letters.has(one.note.number)
      )
    await letters.until(
      'an acknowledged message is never lost',
      () => lost().length === 0,
      () => ({
        lost: lost().map(({ note, from, receipt, options }) => ({ ...note, from, status: receipt?.status, ...options }))
      })
    )
    await letters.checkInvariants((number) => handled.has(number))
    poisonous = false
    await letters.replay((number) => handled.has(number))
  }
}

function anyOptions(chance: SeededRandom): SendOptions {
  return {
    delivery: 'at-least-once',
    durable: chance.happens(0.85),
    maxRetries: chance.pick([2, MANY_RETRIES, MANY_RETRIES]),
    ...(chance.happens(0.1) && { ttl: Math.ceil(chance.between(1, 20_000)) }),
    ...(chance.happens(0.2) && { priority: chance.pick(['low', 'high'] as const) }),
    ...(chance.happens(0.2) && { key: chance.pick(['a', 'b', 'c']) })
  }
}

/** Whether the sender was told that the message is stored. */
export function isAccepted({ receipt, options }: SentMessage): boolean {
  return receipt !== undefined && (options.durable === true || receipt.status !== 'stored')
}
