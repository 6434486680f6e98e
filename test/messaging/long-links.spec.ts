import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import type { Message, NodeOptions } from '../../src/index.ts'
import { createMesh, type MeshOptions } from '../../src/testing/index.ts'
import { collect } from '../kit/record.ts'

const ROUND_TRIP = 100
const LARGE = randomBytes(200_000)

/** A caller and a worker, a round trip of 100 ms apart. Times are simulated. */
async function distant(options: NodeOptions = {}, network: Partial<MeshOptions> = {}) {
  const mesh = await createMesh({
    nodes: [options, options],
    latency: [50, 50],
    fragmentation: 0,
    ...network
  } as MeshOptions)
  const [near, far] = [mesh.nodes[0]!, mesh.nodes[1]!]
  const work = { produced: 0, ended: 0, received: 0, onLarge: () => {} }
  const handle = {
    ping: () => 1,
    large: () => {
      work.onLarge()
      return LARGE
    },
    async *numbers({
      data: { count, bytes = 0, fails = false }
    }: Message<{ count: number; bytes?: number; fails?: boolean }>) {
      try {
        for (let i = 0; i < count; i++, work.produced++) yield [i, LARGE.subarray(0, bytes)]
        if (fails) throw new Error('out of tokens')
      } finally {
        work.ended++
      }
    },
    count: async ({ data }: Message<AsyncIterable<unknown>>) => (await collect(data)).length
  }
  await mesh.run(far.agent('worker', { handle, receive: () => void work.received++ }))
  const caller = await mesh.run(near.agent('caller'))
  await mesh.sleep(3_000)
  const ask = (type: string, data: unknown = 0, more = {}) => caller.request('worker', data, { type, ...more })
  await mesh.run(ask('ping'))
  const numbers = (data: object) => caller.stream('worker', data, { type: 'numbers' })
  const roundTrips = async (work: Promise<unknown>): Promise<number> => {
    const from = mesh.now
    await mesh.run(work)
    return (mesh.now - from) / ROUND_TRIP
  }
  return {
    mesh,
    near,
    far,
    caller,
    work,
    ask,
    numbers,
    roundTrips,
    [Symbol.asyncDispose]: () => mesh[Symbol.asyncDispose]()
  }
}

describe('windows on a long link [slow]', () => {
  it('grow for a reply stream and for an upload', async () => {
    await using link = await distant()
    assert.ok((await link.roundTrips(collect(link.numbers({ count: 3_000 })))) < 10)
    assert.ok((await link.roundTrips(link.ask('count', ReadableStream.from(Array(3_000).fill(1))))) < 12)
  })

  it('stay fixed without a budget', async () => {
    await using link = await distant({ limits: { windowBudgetBytes: 0 } })
    assert.ok((await link.roundTrips(collect(link.numbers({ count: 1_280 })))) >= 20)
  })

  it('stop the producer within 64 parts of a slow reader', async () => {
    await using link = await distant()
    const parts = link.numbers({ count: 1e6 })[Symbol.asyncIterator]()
    for (let read = 1; read <= 200; read++) {
      await link.mesh.run(parts.next())
      await link.mesh.sleep(20)
      assert.ok(link.work.produced <= read + 64, `${link.work.produced} produced and ${read} read`)
    }
    await link.mesh.run(parts.return!())
  })

  it('return their budget when a stream is left', async () => {
    await using link = await distant({ limits: { windowBudgetBytes: '512KiB' } })
    const readSome = async (): Promise<void> => {
      for await (const { data } of link.numbers({ count: 1e6 })) if (data[0] === 2_000) return
    }
    for (let i = 0; i < 3; i++) assert.ok((await link.roundTrips(readSome())) < 10)
  })

  it('grow for a link and its concurrency limit, unless the credit is set', async () => {
    const send = async (options: NodeOptions): Promise<number> => {
      await using link = await distant(options)
      let left = 20_000
      const sender = async (): Promise<void> => {
        while (left-- > 0) await link.caller.send('worker', 0)
      }
      return await link.roundTrips(Promise.all(Array.from({ length: 10_000 }, sender)))
    }
    const trips = [await send({}), await send({ limits: { creditMessages: 1_024 } })]
    assert.ok(trips[0]! < 12 && trips[1]! > 12, `${trips} round trips`)
  })

  it('grow for keyed messages', async () => {
    await using link = await distant()
    const sends = Array.from({ length: 8_000 }, (_, i) => link.caller.send('worker', i, { key: `${i}` }))
    const trips = await link.roundTrips(Promise.all(sends))
    assert.ok(trips < 12, `${trips} round trips`)
  })
})

describe('a large answer to a request that went by QUIC', () => {
  /** QUIC becomes slow once it has been chosen, so only an answer that leaves it arrives in time. */
  async function onQuic(slowdown = 1) {
    const link = await distant({ transports: { quic: true } }, { transports: ['tcp', 'quic'] })
    const transport = async () => (await link.mesh.run(link.caller.send('worker', 0))).transport
    for (let i = 0; i < 100 && (await transport()) !== 'quic'; i++) await link.mesh.sleep(500)
    assert.equal(await transport(), 'quic')
    await link.mesh.run(link.ask('ping'))
    link.mesh.detour('quic', slowdown)
    return link
  }

  it('moves, for concurrent, urgent and encrypted requests too', async () => {
    await using link = await onQuic()
    const asked = [{}, {}, { priority: 'high' }, { encrypt: true }].map((options) => link.ask('large', 0, options))
    for (const { data } of await link.mesh.run(Promise.all(asked))) assert.ok(LARGE.equals(data))
  })

  it('continues a stream on TCP with every part in order, followed by its error', async () => {
    await using link = await onQuic(5)
    const seen: number[] = []
    const read = async (): Promise<void> => {
      for await (const { data } of link.numbers({ count: 3_000, bytes: 1_000, fails: true })) seen.push(data[0])
    }
    const trips = await link.roundTrips(assert.rejects(read(), /out of tokens/))
    assert.deepEqual(seen, [...Array(3_000).keys()])
    assert.ok(trips < 45, `${trips} round trips`)
  })

  it('stops its handler when the caller leaves before, during or after the move', async () => {
    await using link = await onQuic()
    for (const last of [0, 5, 6, 50]) {
      const read = async (): Promise<void> => {
        for await (const { data } of link.numbers({ count: 1e6, bytes: 10_000 })) if (data[0] === last) return
      }
      await link.mesh.run(read())
    }
    await link.mesh.sleep(1_000)
    assert.equal(link.work.ended, 4)
    assert.ok((await link.roundTrips(link.far.stop())) < 30, 'no held answer delays the stop')
  })

  it('stays on QUIC if waiting for the TCP link could exceed its timeout [slow]', async () => {
    await using link = await onQuic()
    link.mesh.detour('tcp', 100)
    assert.ok(LARGE.equals((await link.mesh.run(link.ask('large', 0, { timeout: 1_500 }))).data))
  })

  it('stays on QUIC if the TCP link does not open', async () => {
    await using link = await onQuic()
    link.mesh.detour('tcp', 100)
    assert.ok(LARGE.equals((await link.mesh.run(link.ask('large'))).data))
  })

  it('fails, and is not repeated, if its node dies during the move', async () => {
    await using link = await onQuic()
    let runs = 0
    link.work.onLarge = () => void runs++
    const failed = assert.rejects(link.ask('large', 0, { timeout: 60_000 }), { code: 'ERR_LINK_CLOSED' })
    await link.mesh.sleep(ROUND_TRIP + 20)
    link.mesh.crash(1)
    await link.mesh.run(failed)
    assert.equal(runs, 1)
  })

  it('arrives although its node stops meanwhile', async () => {
    await using link = await onQuic()
    link.work.onLarge = () => queueMicrotask(() => void link.far.stop())
    assert.ok(LARGE.equals((await link.mesh.run(link.ask('large'))).data))
  })
})

describe('the batch options', () => {
  const lone = async (options: NodeOptions, count: number, data: unknown = 0, more = {}): Promise<number> => {
    await using link = await distant(options)
    await link.mesh.run(link.caller.send('worker', 0, more))
    const sends = Array.from({ length: count }, () => link.caller.send('worker', data, more))
    return await link.roundTrips(Promise.all(sends)).then(Math.round)
  }

  it('delay a batch that is not full by batchWait, except for high priority', async () => {
    assert.equal(await lone({}, 1), 1)
    assert.equal(await lone({ limits: { batchWait: '300ms' } }, 1), 4)
    assert.equal(await lone({ limits: { batchWait: '300ms' } }, 1, 0, { priority: 'high' }), 1)
  })

  it('do not delay a stream whose window is used up, or its end', async () => {
    await using link = await distant({ limits: { batchWait: 1_000, windowBudgetBytes: 0 } })
    const trips = await link.roundTrips(collect(link.numbers({ count: 200 })))
    assert.ok(trips < 16, `${trips} round trips, of which the request waits 10`)
  })

  it('do not delay a cancellation', async () => {
    await using link = await distant({ limits: { batchWait: 1_000 } })
    for await (const _ of link.numbers({ count: 1e6 })) break
    await link.mesh.sleep(ROUND_TRIP)
    assert.equal(link.work.ended, 1)
  })

  for (const drain of [true, false]) {
    it(`lose no waiting message at stop({ drain: ${drain} })`, async () => {
      await using link = await distant({ limits: { batchWait: 1_000 } })
      await link.mesh.run(link.caller.send('worker', 0))
      await link.mesh.run(link.caller.send('worker', 0, { delivery: 'at-most-once' }))
      await link.mesh.run(link.near.stop({ drain }))
      await link.mesh.sleep(ROUND_TRIP)
      assert.equal(link.work.received, 2)
    })
  }

  it('split a burst of requests, so that the receiver starts on the first 128', async () => {
    await using link = await distant()
    const batches: number[] = []
    let calls = 0
    const count = (): void => {
      if (calls++ === 0) queueMicrotask(() => batches.push(calls) && (calls = 0))
    }
    await link.mesh.run(link.far.agent('counter', { handle: { '*': count } }))
    await link.mesh.sleep(1_000)
    await link.mesh.run(Promise.all(Array.from({ length: 200 }, () => link.caller.request('counter', 0))))
    assert.deepEqual(batches, [128, 72])
  })

  it('send a batch at batchMessages or batchBytes', async () => {
    assert.equal(await lone({ limits: { batchWait: 300, batchMessages: 5 } }, 5), 1)
    assert.equal(await lone({ limits: { batchWait: 300, batchBytes: '1KiB' } }, 1, randomBytes(1_100)), 1)
  })
})

describe('gossip.interval', () => {
  it('sets how soon a rumour that was missed is repaired', async () => {
    const repaired = async (interval: number): Promise<boolean> => {
      await using mesh = await createMesh({ nodes: [{ gossip: { interval } }, { gossip: { interval } }] })
      mesh.partition([0], [1])
      await mesh.sleep(15_000)
      await mesh.run(mesh.nodes[0]!.gossip.spread('news', 1, { ttl: 120_000 }))
      await mesh.sleep(1_000)
      let heard = false
      void mesh.nodes[1]!.gossip.listen('news')
        .next()
        .then(
          ({ done }) => (heard = !done),
          () => {}
        )
      mesh.heal()
      await mesh.sleep(30_000)
      return heard
    }
    assert.deepEqual([await repaired(200), await repaired(60_000)], [true, false])
  })
})
