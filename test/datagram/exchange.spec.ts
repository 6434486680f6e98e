import assert from 'node:assert/strict'
import type { Message } from '../../protocols/envelope/message/message.ts'
import type { Agent, RequestOptions } from '../../src/index.ts'
import { createMesh, type Mesh, type MeshOptions } from '../../src/testing/index.ts'
import { seeded } from '../base/core/seeded.ts'

const REALTIME: RequestOptions = { type: 'echo', latency: 'realtime' }

interface Pair extends AsyncDisposable {
  mesh: Mesh
  asker: Agent
  /** Received messages, in order. */
  heard: number[]
  /** How often each request was handled. */
  handled: Map<number, number>
}

/** Two hosts with an agent each and an open datagram path. */
async function pair(options: Partial<MeshOptions> = {}): Promise<Pair> {
  const mesh = await createMesh({ nodes: 2, datagrams: true, ...options })
  const heard: number[] = []
  const handled = new Map<number, number>()
  const echo = ({ data }: Message<number>): number => {
    handled.set(data, (handled.get(data) ?? 0) + 1)
    return data
  }
  const receive = ({ data }: Message<number>): void => void heard.push(data)
  await mesh.nodes[1]!.agent('worker', {
    receive,
    handle: { echo, big: () => 'x'.repeat(5_000), hang: () => new Promise(() => {}) }
  })
  const asker = await mesh.nodes[0]!.agent('asker')
  await asker.request('worker', -1, REALTIME)
  await mesh.advance(1_000)
  return { mesh, asker, heard, handled, [Symbol.asyncDispose]: () => mesh.stop() }
}

/** Datagrams sent since the given trace line. */
function crossed(mesh: Mesh, from = 0): number {
  return mesh.trace.lines.slice(from).filter((line) => line.includes(' datagram udp ')).length
}

describe('datagrams between two hosts', () => {
  it('fail only the request, reply or message that exceeds limits.decodedBytes', async () => {
    const low = { limits: { decodedBytes: '1MiB' } } as const
    await using it = await pair({ nodes: [low, low] })
    // Under 1,000 bytes on the wire, and 1.2 MB once decoded.
    const sparse = new Array(100).fill({ 999: 0 })
    await it.mesh.nodes[1]!.agent('sparse', { handle: { echo: () => sparse } })
    await it.mesh.advance(1_000)
    const calls: (() => Promise<unknown>)[] = [
      () => it.asker.request('worker', sparse, REALTIME),
      () => it.asker.request('sparse', 1, REALTIME),
      () => it.asker.send('worker', sparse, { latency: 'realtime' })
    ]
    for (const call of calls) {
      const from = it.mesh.trace.lines.length
      await assert.rejects(it.mesh.run(call()), { code: 'ERR_MESSAGE_TOO_LARGE', message: /limits\.decodedBytes/ })
      assert.ok(crossed(it.mesh, from) >= 2)
    }
    assert.equal((await it.asker.send('worker', 1, { latency: 'realtime' })).transport, 'datagram')
    assert.deepEqual([it.heard, [...it.handled.keys()]], [[1], [-1]])
  })

  it('carry requests, replies and messages without a stream', async () => {
    await using it = await pair()
    const from = it.mesh.trace.lines.length
    for (let i = 0; i < 20; i++) {
      assert.equal((await it.asker.request('worker', i, REALTIME)).data, i)
      const sent = await it.asker.send('worker', i, { type: 'plain', delivery: 'at-most-once', latency: 'realtime' })
      const delivered = await it.asker.send('worker', 100 + i, { latency: 'realtime' })
      assert.deepEqual([sent.transport, delivered.transport, delivered.status], ['datagram', 'datagram', 'delivered'])
    }
    // The last at-most-once datagram may have been overtaken.
    await it.mesh.advance(100)
    assert.deepEqual(
      it.heard.toSorted((a, b) => a - b),
      [...Array(20).keys(), ...Array.from({ length: 20 }, (_, i) => 100 + i)]
    )
    const streams = it.mesh.trace.lines.slice(from).filter((line) => /point-to-point|request-response/.test(line))
    assert.deepEqual(streams, [])
  })

  it('handle and answer each request once despite loss, duplication and reordering [slow]', async () => {
    for (let seed = 1; seed <= 12; seed++) {
      await using it = await pair({ seed, latency: [1, 10], loss: 0.1, duplication: 0.1 })
      const asked = Array.from({ length: 150 }, (_, i) => i)
      const replies: number[] = []
      for (let i = 0; i < asked.length; i += 5) {
        const some = asked.slice(i, i + 5).map((data) => it.asker.request('worker', data, REALTIME))
        replies.push(...(await Promise.all(some)).map(({ data }) => data))
      }
      assert.deepEqual(replies, asked)
      it.handled.delete(-1)
      assert.deepEqual(
        [...it.handled.values()],
        asked.map(() => 1),
        `seed ${seed}`
      )
    }
  })

  it('acknowledge each message once despite loss, duplication and reordering', async () => {
    for (let seed = 1; seed <= 8; seed++) {
      await using it = await pair({ seed, latency: [1, 10], loss: 0.1, duplication: 0.1 })
      const sends = Array.from({ length: 100 }, (_, i) => it.asker.send('worker', i, { latency: 'realtime' }))
      await Promise.all(sends)
      assert.deepEqual(
        it.heard.toSorted((a, b) => a - b),
        [...sends.keys()],
        `seed ${seed}`
      )
    }
  })

  it('keep causal order by dropping late messages, and count late and lost ones [slow]', async () => {
    for (let seed = 1; seed <= 8; seed++) {
      await using it = await pair({ seed, latency: [1, 10], loss: 0.05 })
      const options = { delivery: 'at-most-once', latency: 'realtime', ordering: 'causal' } as const
      let datagrams = 0
      for (let i = 0; i < 300; i++) {
        const { transport } = await it.asker.send('worker', i, options)
        if (transport === 'datagram') datagrams++
        await it.mesh.advance(2)
      }
      await it.mesh.advance(5_000)
      assert.deepEqual(
        it.heard,
        it.heard.toSorted((a, b) => a - b),
        `seed ${seed}`
      )
      const { datagramsLate, dropped } = it.mesh.nodes[1]!.counters()
      assert.equal(dropped, datagramsLate)
      assert.ok(datagramsLate > 0, 'some were overtaken')
      assert.ok(datagrams > 250, `${datagrams} went by datagram`)
      assert.ok(it.mesh.nodes[0]!.counters().datagramsLost >= 300 - it.heard.length - datagramsLate)
    }
  })

  it('deliver all unordered messages despite jitter', async () => {
    await using it = await pair({ latency: [1, 30] })
    for (let i = 0; i < 300; i++) {
      await it.asker.send('worker', i, { delivery: 'at-most-once', latency: 'realtime' })
      await it.mesh.advance(2)
    }
    await it.mesh.advance(1_000)
    assert.equal(it.heard.length, 300)
  })

  it('use the stream if a causal dependency is still in flight on it', async () => {
    await using it = await pair()
    const first = it.asker.send('worker', 1, { ordering: 'causal' })
    const second = await it.asker.send('worker', 2, {
      ordering: 'causal',
      delivery: 'at-most-once',
      latency: 'realtime'
    })
    assert.equal(second.transport, 'memory')
    await first
    const third = await it.asker.send('worker', 3, {
      ordering: 'causal',
      delivery: 'at-most-once',
      latency: 'realtime'
    })
    await it.mesh.advance(2_000)
    const fourth = await it.asker.send('worker', 4, {
      ordering: 'causal',
      delivery: 'at-most-once',
      latency: 'realtime'
    })
    assert.deepEqual([third.transport, fourth.transport], ['memory', 'datagram'])
    await it.mesh.advance(100)
    assert.deepEqual(it.heard, [1, 2, 3, 4])
  })

  it('use the stream for oversized requests and replies', async () => {
    await using it = await pair()
    await it.asker.request('worker', 0, REALTIME)
    await it.mesh.advance(100)
    const from = it.mesh.trace.lines.length
    // Incompressible bytes.
    const random = seeded(1)
    const large = Buffer.from(Array.from({ length: 2_000 }, () => random() * 256)).toString('latin1')
    assert.equal((await it.asker.request('worker', large, REALTIME)).data, large)
    assert.equal(crossed(it.mesh, from), 0)
    assert.equal((await it.asker.request('worker', 0, { ...REALTIME, type: 'big' })).data.length, 5_000)
    assert.ok(crossed(it.mesh, from) > 0)
  })

  it('define no more attribute sets than the receiver can hold', async () => {
    await using it = await pair()
    await it.mesh.nodes[1]!.agent('any', { handle: { '*': () => 0 } })
    const ask = (type: string, length: number) =>
      it.asker.request('any', new Uint8Array(length), { type, latency: 'realtime' })
    for (let i = 0; i < 300; i++) await ask(`type-${i}`, 1)
    await it.mesh.advance(100)
    const from = it.mesh.trace.lines.length
    for (let i = 0; i < 20; i++) await ask('large', 1_050)
    assert.equal(crossed(it.mesh, from), 0)
  })

  it('distinguish a long queue from a dead receiver', async () => {
    await using it = await pair()
    let handled = 0
    const receive = async (): Promise<void> => {
      handled++
      await it.mesh.sleep(800)
    }
    await it.mesh.nodes[1]!.agent('slow', { receive })
    const options = { type: 'long', latency: 'realtime', guarantee: { timeout: 1_000 } } as const
    const receipts = await Promise.all(Array.from({ length: 8 }, (_, i) => it.asker.send('slow', i, options)))
    const ends = receipts.map(({ transport, attempts }) => `${transport} ${attempts}`)
    assert.deepEqual([new Set(ends), handled], [new Set(['datagram 1']), 8])
  })

  it('propagate cancellation to the handler', async () => {
    await using it = await pair()
    let aborted = 0
    const wait = (_: Message, { signal }: { signal: AbortSignal }): Promise<void> =>
      new Promise((resolve) => signal.addEventListener('abort', () => resolve(void aborted++)))
    await it.mesh.nodes[1]!.agent('patient', { handle: { wait } })
    await assert.rejects(it.asker.request('patient', 1, { type: 'wait', latency: 'realtime', timeout: 100 }), {
      code: 'ERR_TIMEOUT'
    })
    await it.mesh.advance(100)
    assert.equal(aborted, 1)
  })

  it('return errors as streams do', async () => {
    await using it = await pair()
    await assert.rejects(it.asker.request('worker', 1, { type: 'unknown', latency: 'realtime' }), {
      code: 'ERR_NO_HANDLER'
    })
  })

  it('fail pending calls when the peer dies', async () => {
    await using it = await pair()
    const asking = it.asker.request('worker', 1, { type: 'hang', latency: 'realtime', timeout: 60_000 })
    const refused = assert.rejects(asking, { code: 'ERR_LINK_CLOSED' })
    await it.mesh.advance(100)
    it.mesh.crash(1)
    await refused
  })

  it('are deterministic for a seed, including keys', async () => {
    const play = async (): Promise<string> => {
      await using it = await pair({ seed: 9, loss: 0.05 })
      for (let i = 0; i < 10; i++) await it.asker.request('worker', i, REALTIME)
      return it.mesh.trace.digest()
    }
    assert.equal(await play(), await play())
  })
})
