/**
 * Checks protected messages under key rotation, crashes and clock skew. No accepted message is lost, and each arrives
 * with its protection and true sender.
 */

import type { Message } from '../../../protocols/envelope/message/message.ts'
import { declaredProtection, protectionOf } from '../../../src/base/core/protection.ts'
import { isAccepted } from './durable.ts'
import { DurableWorkload, type Note, type SentMessage } from './durable-workload.ts'
import { anyProtection } from './protected-topics.ts'
import type { Scenario } from './types.ts'

/** Times in ms, short enough that keys rotate several times per run. */
const SECURITY = { rotateAfter: 6_000, overlap: 6_000 }
/** Interval between checks of a link's keys, in ms. */
const SWEEP = 2_000
/** Enough retries that no message is abandoned. */
const MANY_RETRIES = 1_000

export const protectedMessages: Scenario = {
  name: 'protected-messages',
  async play(sim) {
    const { chance } = sim
    const handled = new Set<number>()
    /** The arrival time of the first message under each key. */
    const keys = new Map<string, number>()
    const clockSkew = chance.pick([0, 500])
    const maxKeyAge = SECURITY.rotateAfter + SECURITY.overlap + 2 * clockSkew + SWEEP
    const exchange = await DurableWorkload.open(sim, {
      settings: { security: SECURITY },
      conditions: { clockSkew },
      host: (_, node, lives) => {
        const receive = ({ data, security }: Message<Note>): void => {
          if (!lives()) return
          const protection = protectionOf(exchange.sentMessages[data.number]!.options)
          const isAsAsked = declaredProtection(security ?? {}) === protection
          sim.must(isAsAsked, 'a message keeps its protection', { ...data, security })
          const isProven = protection === 0 || security?.agent === 'sender'
          sim.must(isProven, 'a protected message is attributed to its sender', { ...data, security })
          handled.add(data.number)
          if (security?.key === undefined) return
          const { now } = exchange.mesh
          const age = now - (keys.get(security.key) ?? now)
          keys.set(security.key, now - age)
          sim.must(age < maxKeyAge, 'a key that is no longer valid is never accepted', { ...data, age })
        }
        return node.agent('worker', { receive })
      },
      options: () => ({
        delivery: 'at-least-once',
        durable: chance.happens(0.7),
        maxRetries: MANY_RETRIES,
        ...anyProtection(chance)
      }),
      heard: ({ note }) =>
        sim.must(handled.has(note.number), 'a message reported as delivered was handled', { ...note })
    })
    await exchange.trouble(chance.between(5_000, 30_000))
    // Rotate keys while connections stay open.
    for (let i = 0; i < 12; i++) {
      exchange.post()
      await exchange.mesh.advance(SECURITY.rotateAfter / 4)
    }
    const lost = (): SentMessage[] =>
      exchange.sentMessages.filter((one) => isAccepted(one) && !handled.has(one.note.number))
    await sim.until(
      exchange.mesh,
      'an accepted message arrives despite key changes',
      () => lost().length === 0,
      () => ({ lost: lost().map(({ note, from, options }) => ({ ...note, from, ...options })) })
    )
  }
}
