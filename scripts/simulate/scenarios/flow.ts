/**
 * Checks backpressure with a receiver that stalls at random: queues stay bounded, no message is lost and every send
 * settles.
 */

import { INITIAL_CREDIT } from '../../../protocols/framing/constants.ts'
import type { LimitOptions } from '../../../src/base/limits.ts'
import type { Mesh } from '../../../src/testing/index.ts'
import type { SeededRandom } from '../seeded-random.ts'
import { HEALTHY_LOSS, type SimulationRun } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'
import { StallingReceiver } from './stalling-receiver.ts'
import type { Scenario } from './types.ts'

/** Payload size in bytes, and messages per sender. */
const SIZE = 1_000
const MESSAGES = 1_000
/** Link queue size in bytes, small enough that a few messages fill it. */
const LINK_QUEUE = 4_096
/** Timeout in ms. It is long enough that no stall counts as a failure. */
const SETTLE_LIMIT_MS = 120_000
const LONGEST_STALL = 5_000

export const flow: Scenario = {
  name: 'flow',
  async play(sim) {
    const { chance } = sim
    const limits = anyLimits(chance)
    const senders = 1 + chance.below(3)
    const mesh = await sim.mesh({
      nodes: Array.from({ length: senders + 1 }, () => ({ limits })),
      ...sim.network(HEALTHY_LOSS)
    })
    const receiver = await StallingReceiver.on(sim, mesh, 1 + chance.below(4))
    const sent = { untracked: 0, tracked: 0 }
    const runs: TrackedPromise<void>[] = []
    for (let i = 1; i <= senders; i++) runs.push(await startSender(sim, mesh, i, sent))

    // Every accepted message is handled, in the mailbox, or within its link's credit and queue.
    const perLink = limits.creditMessages + Math.ceil(LINK_QUEUE / SIZE) + 1
    const bound = limits.mailbox.messages + receiver.concurrency + senders * perLink
    const until = mesh.now + chance.between(2_000, 20_000)
    while (mesh.now < until) {
      if (chance.happens(0.1)) receiver.stall(chance.between(0, LONGEST_STALL))
      await mesh.advance(chance.between(0, 200))
      const waiting = sent.untracked - receiver.handled.untracked
      sim.must(waiting <= bound, 'queued data is bounded', { waiting, bound, limits })
    }
    await sim.ended(mesh, runs, 'every send finishes once the receiver resumes')
    const failed = runs.find(({ error }) => error !== undefined)
    sim.must(failed === undefined, 'no message is lost', { what: failed?.what, error: failed?.error })
    const done = () => receiver.handled.untracked === sent.untracked && receiver.handled.tracked >= sent.tracked
    await sim.until(mesh, 'no message is lost', done, () => ({ sent, handled: receiver.handled }))
    const most = limits.mailbox.messages + senders * limits.creditMessages
    sim.must(receiver.longest <= most, 'no queue exceeds its bound', { longest: receiver.longest, most })
  }
}

function anyLimits(chance: SeededRandom) {
  const messages = 4 + chance.below(40)
  const highWatermark = 1 + chance.below(messages)
  return {
    mailbox: { messages, highWatermark, lowWatermark: chance.below(highWatermark), bytes: 2 ** 20 },
    creditMessages: INITIAL_CREDIT.frames + chance.below(200),
    linkQueueBytes: LINK_QUEUE,
    atMostOnceTimeout: SETTLE_LIMIT_MS,
    deliveryTimeout: SETTLE_LIMIT_MS
  } satisfies LimitOptions
}

/** Sends either sequential at-most-once messages or concurrent at-least-once messages. */
async function startSender(
  sim: SimulationRun,
  mesh: Mesh,
  i: number,
  sent: { untracked: number; tracked: number }
): Promise<TrackedPromise<void>> {
  const agent = await mesh.run(mesh.nodes[i]!.agent(`sender-${i}`))
  const padding = new Uint8Array(SIZE)
  const tracked = sim.chance.happens(0.5)
  const delivery = tracked ? 'at-least-once' : 'at-most-once'
  const width = tracked ? 1 + sim.chance.below(100) : 1
  const send = async (): Promise<void> => {
    await agent.send('receiver', { tracked, padding }, { delivery, maxRetries: 20 })
    sent[tracked ? 'tracked' : 'untracked']++
  }
  const run = async (): Promise<void> => {
    for (let n = 0; n < MESSAGES; n += width) await Promise.all(Array.from({ length: width }, send))
  }
  sim.messages += MESSAGES
  return sim.watch(mesh, `sender-${i}, ${delivery}`, run())
}
