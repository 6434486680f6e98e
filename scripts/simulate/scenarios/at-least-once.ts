/**
 * Checks that every acknowledged message was handled, every send settles, and other instances take over after a crash.
 */

import type { Receipt, SendOptions } from '../../../src/messaging/types.ts'
import { CIRCUIT } from '../../../src/routing/core/circuit-breaker.ts'
import type { MeshOptions } from '../../../src/testing/index.ts'
import { FaultInjector } from '../fault-injector.ts'
import type { SeededRandom } from '../seeded-random.ts'
import type { SimulationRun } from '../simulation-run.ts'
import type { TrackedPromise } from '../tracked-promise.ts'
import type { Scenario } from './types.ts'

/** With this many retries and one instance always up, a failed delivery is a bug. */
const MANY_RETRIES = 30

/** The error codes that a send may fail with in this scenario. */
const REASONS = new Set([
  'ERR_MAX_RETRIES',
  'ERR_TTL',
  'ERR_TIMEOUT',
  'ERR_NO_RESPONDERS',
  'ERR_NOT_JOINED',
  'ERR_QUEUE_FULL'
])

interface Send {
  number: number
  options: SendOptions
  watched: TrackedPromise<Receipt>
  /** Whether it was sent after all faults ended. */
  late: boolean
}

/** Maps message numbers to the peers on which their handler completed. */
type Handled = Map<number, Set<string>>

export const atLeastOnce: Scenario = {
  name: 'at-least-once',
  play: (sim) => deliver(sim, {}, {})
}

/** The same scenario, using datagrams where possible. */
export const atLeastOnceInTime: Scenario = {
  name: 'at-least-once-in-real-time',
  play: (sim) => deliver(sim, { datagrams: true }, { latency: 'realtime' })
}

/** `common` holds the send options for all messages. */
async function deliver(sim: SimulationRun, more: Partial<MeshOptions>, common: SendOptions): Promise<void> {
  const { chance } = sim
  const nodes = 4 + chance.below(3)
  const mesh = await sim.mesh({ nodes, ...sim.network(), ...more })
  const handled: Handled = new Map()
  let failing = chance.pick([0, 0.1, 0.3])
  const host = (i: number): Promise<unknown> => {
    const node = mesh.nodes[i]!
    const lives = storm.lifeOf(i)
    const receive = async ({ data }: { data: number }): Promise<void> => {
      await mesh.sleep(chance.between(0, 60))
      if (chance.happens(failing)) throw new Error('not now')
      if (!lives()) return
      const where = handled.get(data) ?? new Set()
      handled.set(data, where.add(node.peerId.toString()))
    }
    return node.agent('worker', { receive })
  }
  const members = Array.from({ length: nodes - 1 }, (_, i) => i + 1)
  const storm = new FaultInjector(sim, mesh, { nodes, victims: members.slice(1), together: [0, 1], revive: host })
  await mesh.run(Promise.all(members.map(host)))

  const sender = await mesh.run(mesh.nodes[0]!.agent('sender'))
  const sends: Send[] = []
  const send = (options: SendOptions, late = false): void => {
    const number = sends.length
    const sending = sender.send('worker', number, { delivery: 'at-least-once', ...common, ...options })
    const watched = sim.watch(mesh, `send ${number} ${JSON.stringify(options)}`, sending)
    sends.push({ number, options, watched, late })
  }
  await storm.rage(chance.between(5_000, 25_000), () => send(anyOptions(chance)))
  failing = 0
  await mesh.advance(CIRCUIT.maxCoolDown)
  for (let i = 0; i < 10; i++) send({}, true)
  const all = sends.map(({ watched }) => watched)
  await sim.ended(mesh, all, 'every send settles after the faults end')
  for (const one of sends) {
    if (one.watched.resolved) checkReceipt(sim, one, handled)
    else checkRefusal(sim, one)
  }
}

function anyOptions(chance: SeededRandom): SendOptions {
  return {
    maxRetries: chance.pick([0, 3, MANY_RETRIES, MANY_RETRIES]),
    ...(chance.happens(0.2) && { ttl: Math.ceil(chance.between(1, 10_000)) }),
    ...(chance.happens(0.1) && { timeout: Math.ceil(chance.between(1, 10_000)) }),
    ...(chance.happens(0.3) && { priority: chance.pick(['low', 'high'] as const) }),
    ...(chance.happens(0.2) && { key: chance.pick(['a', 'b', 'c']) })
  }
}

function checkReceipt(sim: SimulationRun, { number, watched }: Send, handled: Handled): void {
  const { what, value } = watched
  const { status, peer } = value!
  sim.must(status === 'delivered', 'a receipt has the status delivered', { what, status })
  sim.must(handled.has(number), 'a send that resolved was handled', { what })
  sim.must(handled.get(number)!.has(peer), 'a receipt names the node that handled the message', { what, peer })
}

function checkRefusal(sim: SimulationRun, { options, watched, late }: Send): void {
  const { what, error, took } = watched
  const { code = '', message, cause } = error!
  const why = { what, code, message, cause }
  sim.must(REASONS.has(code), 'a rejected send has an expected error', why)
  sim.must(code !== 'ERR_MAX_RETRIES' || cause instanceof Error, 'a rejected send has an expected error', why)
  const { ttl = Number.POSITIVE_INFINITY, timeout = Number.POSITIVE_INFINITY, maxRetries } = options
  const limit = Math.min(ttl, timeout)
  const patient = maxRetries === MANY_RETRIES && limit === Number.POSITIVE_INFINITY
  sim.must(!patient, 'the remaining instances take over', why)
  sim.must(!late, 'every message is delivered after the faults end', why)
  sim.must(took <= limit + 1, 'no send exceeds its time limit', { ...why, took })
}
