import assert from 'node:assert/strict'
import { createNode } from '../../src/index.ts'
import { delayProxy } from '../kit/delay-proxy.ts'
import { freePort } from '../kit/free-port.ts'
import { type HostProcess, hostProcess } from '../kit/host-process.ts'
import { until } from '../kit/until.ts'
import type * as Scripts from './distance-scripts.ts'

type Options = NonNullable<Parameters<typeof createNode>[0]>

/** Starts a node that can be reached only with this round trip, in ms. */
async function nodeAt(stack: AsyncDisposableStack, roundTrip: number, options: Options = {}) {
  const port = await freePort()
  const address = `127.0.0.1:${stack.use(await delayProxy(port, roundTrip / 2)).port}`
  const node = await createNode({ listen: [`127.0.0.1:${port}`], announce: [address], logger: false, ...options })
  return { node: stack.use(node), address }
}

describe('distance over sockets', () => {
  it('keeps requests and publications near, and uses the far workers when the near one is taken', async () => {
    await using stack = new AsyncDisposableStack()
    const hosts = await Promise.all([0, 400, 400].map((ms) => nodeAt(stack, ms, { relay: { server: false } })))
    const hub = stack.use(
      await createNode({ listen: [], bootstrap: hosts.map(({ address }) => address), logger: false })
    )
    const ran: number[] = []
    let gate = Promise.resolve()
    for (const [i, { node }] of hosts.entries()) {
      const work = async (): Promise<void> => {
        ran.push(i)
        await gate
      }
      const worker = await node.agent('worker')
      worker.handle('work', work, { concurrency: 1 })
      await worker.subscribe('work', work, { queue: 'workers', concurrency: 1 }).ready
    }
    const front = await hub.agent('front')
    await until('the distances', () => {
      const { distance, runnersUp } = hub.explain({ data: 0 }, 'worker')
      return distance! < 200 && runnersUp.filter((other) => other.distance! >= 400).length === 2
    })
    await until('the members', () => hub.explain({ data: 0 }, { topic: 'work' }).publication?.hosts === 3)
    const request = () => front.request('worker', 0, { type: 'work', timeout: 60_000 })
    for (const submit of [request, () => front.publish('work', 0)]) {
      ran.length = 0
      for (let i = 1; i <= 20; i++) await Promise.all([submit(), until('the run', () => ran.length === i)])
      assert.ok(ran.filter((i) => i === 0).length >= 18, `${ran}`)
      ran.length = 0
      const { promise, resolve } = Promise.withResolvers<void>()
      gate = promise
      const burst = Promise.all([submit(), submit(), submit()])
      await until('all three to run', () => ran.length === 3).finally(resolve)
      await burst
      assert.deepEqual(ran.toSorted(), [0, 1, 2])
    }
  })

  it('spreads a burst for a handler that blocks, whatever its concurrency', async () => {
    await using stack = new AsyncDisposableStack()
    const script = new URL('./distance-scripts.ts', import.meta.url)
    const bootstrap: string[] = []
    const hosts: HostProcess<typeof Scripts>[] = []
    for (const delay of [0, 80, 80]) {
      const port = await freePort()
      const announce = [`127.0.0.1:${stack.use(await delayProxy(port, delay)).port}`]
      const options = { listen: [`127.0.0.1:${port}`], announce, relay: { server: false }, logger: false } as const
      hosts.push(stack.use(await hostProcess<typeof Scripts>(script, options)))
      await hosts.at(-1)!.call('blockingWorker')
      bootstrap.push(...announce)
    }
    const hub = stack.use(await createNode({ listen: [], bootstrap, logger: false }))
    const front = await hub.agent('front')
    await until('the distances', () => {
      const { distance, runnersUp } = hub.explain({ data: 0 }, 'worker')
      return distance! < 80 && runnersUp.filter((other) => other.distance! >= 150).length === 2
    })
    await until('the members', () => hub.explain({ data: 0 }, { topic: 'work' }).publication?.hosts === 3)
    const runs = () => Promise.all(hosts.map((host) => host.call('runs')))
    /** Returns how many of the items ran on each host. */
    const burst = async (size: number, submit: () => Promise<unknown>): Promise<number[]> => {
      const before = await runs()
      const counts = async () => (await runs()).map((count, i) => count - before[i]!)
      await Promise.all(Array.from({ length: size }, submit))
      await until('all runs', async () => (await counts()).reduce((a, b) => a + b) === size)
      return counts()
    }
    const options = { type: 'work', timeout: 60_000 }
    for (const [kind, submit] of Object.entries({
      requests: () => front.request('worker', 0, { ...options, type: 'call' }),
      'at-most-once messages': () => front.send('worker', 0, { ...options, delivery: 'at-most-once' }),
      messages: () => front.send('worker', 0, options),
      publications: () => front.publish('work', 0)
    })) {
      for (let i = 0; i < 10; i++) await burst(1, submit)
      const counts = await burst(90, submit)
      assert.ok(counts[1]! >= 8 && counts[2]! >= 8, `${kind}: ${counts}`)
    }
  })

  it('moves a reservation to a nearer relay, through which a new peer then connects', async () => {
    await using stack = new AsyncDisposableStack()
    const first = await nodeAt(stack, 200)
    const second = await nodeAt(stack, 200, { bootstrap: [first.address] })
    const hidden: Options = { listen: [], relay: { server: false }, logger: false }
    const laptop = stack.use(await createNode({ ...hidden, bootstrap: [first.address, second.address] }))
    const relays = () => new Set(laptop.multiaddrs.map((address) => /(\w+)\/p2p-circuit/.exec(`${address}`)?.[1]))
    await until('two far relays', () => relays().size === 2)
    const near = await nodeAt(stack, 0, { bootstrap: [first.address] })
    await until('the near relay', () => relays().has(`${near.node.peerId}`))
    assert.equal(relays().size, 2)
    const other = stack.use(await createNode({ ...hidden, bootstrap: [near.address] }))
    await until('a short path', () =>
      other.peers().some(({ peerId, rtt }) => `${peerId}` === `${laptop.peerId}` && rtt! < 200)
    )
  })
})
