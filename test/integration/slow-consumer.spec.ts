import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { createNode, type Node, type Subscription } from '../../src/index.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { type HostProcess, hostProcess } from '../kit/host-process.ts'
import { until } from '../kit/until.ts'

type Script = typeof import('./slow-consumer-script.ts')

const script = new URL('./slow-consumer-script.ts', import.meta.url)

/** Seconds at least; `npm run soak:slow-consumer` sets a minute. */
const SECONDS = Number(process.env.SOAK_SECONDS ?? 4)
const MIB = 2 ** 20
/**
 * The memory that the limits allow: two queues of 16 MiB, or 8 MiB each for the in-memory log, unwritten entries,
 * blocked publications and links, plus 4 MiB of credit.
 */
const CONFIGURED = 64 * MIB
/** Allowance for garbage that is not yet collected or returned. It measured 100 MiB after both 5 s and a minute. */
const COLLECTOR = 160 * MIB
/** Enough messages to exceed both allowances, so that retaining them fails the test. */
const MIN = 15_000

/** Counts a subscription's messages and checks their order. */
function follow(subscription: Subscription): { count: number; ended: Promise<void> } {
  const progress = { count: 0, ended: Promise.resolve() }
  progress.ended = (async () => {
    for await (const { data } of subscription) {
      assert.equal((data as { number: number }).number, progress.count)
      progress.count++
    }
  })()
  return progress
}

describe('subscriptions that never read, beside a publisher at full speed [slow]', function () {
  this.timeout((SECONDS + 240) * 1_000)

  it('use bounded memory at both ends, do not affect other subscriptions, and catch up if durable', async () => {
    await using folders = new AsyncDisposableStack()
    const folder = async () => folders.use(await temporaryFolder()).path
    const reader: Node = await createNode({ name: 'reader', dataDir: await folder() })
    folders.defer(() => reader.stop({ drain: false }))
    const start = async (name: string): Promise<HostProcess<Script>> => {
      // The durable subscription holds the whole flood in the log, on disk.
      const retention = { bytes: (1_024 + 256 * SECONDS) * MIB }
      const options = { name, dataDir: await folder(), bootstrap: reader.multiaddrs.map(String), limits: { retention } }
      return folders.use(await hostProcess<Script>(script, options))
    }
    const [publisher, sloth] = await Promise.all([start('publisher'), start('sloth')])
    await reader.ready({ peers: 2, timeout: 30_000 })
    await sloth.call('ignore')
    const agent = await reader.agent('reader')
    const durable = agent.subscribe('ticks', { durable: true, name: 'reader' })
    const reliable = agent.subscribe('ticks', { delivery: 'at-least-once' })
    await Promise.all([durable.ready, reliable.ready])
    const read = [follow(durable), follow(reliable)]

    let published: number | undefined
    const flood = publisher.call('flood', SECONDS * 1_000, MIN).then((count) => {
      published = count
    })
    const first = await Promise.all([publisher.call('memory'), sloth.call('memory')])
    const most = [...first]
    await until(
      'the flood to end',
      async () => {
        for (const [i, host] of [publisher, sloth].entries()) {
          most[i] = Math.max(most[i]!, await host.call('memory'))
        }
        await sleep(200)
        return published !== undefined
      },
      (SECONDS + 120) * 1_000
    )
    await flood
    for (const progress of read) await until('every message', () => progress.count === published, 60_000)
    assert.equal(await sloth.call('wake', published! - 1), published)
    for (const [i, host] of ['publisher', 'subscriber'].entries()) {
      const growth = most[i]! - first[i]!
      assert.ok(growth < CONFIGURED + COLLECTOR, `the ${host} grew by ${Math.round(growth / MIB)} MiB`)
    }
  })
})
