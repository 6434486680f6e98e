import assert from 'node:assert/strict'
import type { Agent } from '../../src/index.ts'
import { seeded } from '../base/core/seeded.ts'
import { InterceptedPair } from './intercepted-pair.ts'

const REALTIME = { type: 'echo', latency: 'realtime', timeout: 5_000 } as const

async function talking(): Promise<{ it: InterceptedPair; asker: Agent; handled: number[] }> {
  const it = await InterceptedPair.create()
  const handled: number[] = []
  const echo = ({ data }: { data: number }): number => {
    handled.push(data)
    return data
  }
  await it.run(it.nodes[1]!.agent('worker', { handle: { echo, '*': ({ data }) => data.length } }))
  const asker = await it.run(it.nodes[0]!.agent('asker'))
  await it.run(asker.request('worker', -1, REALTIME))
  await it.advance(1_000)
  handled.length = 0
  return { it, asker, handled }
}

describe('datagrams with an on-path attacker', () => {
  it('reject and count forged, truncated, altered and replayed packets', async () => {
    const { it, asker, handled } = await talking()
    const random = seeded(3)
    const seen: Uint8Array[] = []
    let bad = 0
    it.meddle = (bytes, pass) => {
      pass(bytes)
      const changed = Uint8Array.from(bytes)
      changed[Math.floor(random() * bytes.length)]! ^= 1 << Math.floor(random() * 8)
      const noise = Uint8Array.from({ length: Math.floor(random() * 100) }, () => random() * 256)
      const former = seen[Math.floor(random() * seen.length)] ?? bytes
      for (const one of [changed, bytes.subarray(0, random() * bytes.length), noise, former]) {
        bad++
        pass(one)
      }
      seen.push(Uint8Array.from(bytes))
    }
    for (let i = 0; i < 200; i++) assert.equal((await it.run(asker.request('worker', i, REALTIME))).data, i)
    await it.advance(1_000)
    assert.deepEqual(handled, [...Array(200).keys()])
    const refused = it.nodes.map((node) => node.counters().datagramsRefused)
    assert.equal(refused[0]! + refused[1]!, bad)
    await it.stop()
  })

  it('move in-flight traffic to the stream during an outage, and recover', async () => {
    const { it, asker, handled } = await talking()
    let passed = 0
    const count = (bytes: Uint8Array, pass: (bytes: Uint8Array) => void): void => {
      passed++
      pass(bytes)
    }
    await it.run(it.nodes[1]!.agent('listener', { receive: () => {} }))
    const tell = () => asker.send('listener', 0, { latency: 'realtime' })
    assert.equal((await it.run(tell())).transport, 'datagram')
    it.meddle = () => {}
    const told = tell()
    const asked = Array.from({ length: 10 }, (_, i) => asker.request('worker', i, REALTIME))
    const sent = it.run(asker.send('worker', 0, { type: 'unheard', latency: 'realtime', maxRetries: 0 }))
    await assert.rejects(sent, { code: 'ERR_NO_HANDLER' })
    assert.equal((await told).transport, 'memory', 'what carried it in the end')
    assert.deepEqual(
      (await it.run(Promise.all(asked))).map(({ data }) => data),
      [...Array(10).keys()]
    )
    const { routing } = (await asked[0])!
    assert.equal(it.nodes[0]!.explain({ id: routing!.correlation! }).transport.chosen, 'memory')
    for (let i = 10; i < 20; i++) await it.run(asker.request('worker', i, REALTIME))
    assert.deepEqual(
      handled.toSorted((a, b) => a - b),
      [...Array(20).keys()],
      'each once'
    )

    it.meddle = count
    const end = it.world.time.now + 60_000
    while (passed < 10 && it.world.time.now < end) {
      await it.run(asker.request('worker', 20, REALTIME))
      await it.advance(500)
    }
    assert.ok(passed >= 10, 'datagrams are used again')
    await it.stop()
  })

  it('detect an outage while sending continuously', async () => {
    const { it, asker } = await talking()
    const heard: number[] = []
    await it.run(it.nodes[1]!.agent('listener', { receive: ({ data }) => void heard.push(data as number) }))
    const speak = async (from: number, to: number): Promise<void> => {
      for (let i = from; i < to; i++) {
        await it.run(asker.send('listener', i, { type: 'word', delivery: 'at-most-once', latency: 'realtime' }))
        await it.advance(5)
      }
    }
    await speak(0, 100)
    await it.advance(100)
    assert.equal(heard.length, 100)
    it.meddle = () => {}
    await speak(100, 600)
    assert.ok(heard.length > 550, `${600 - heard.length} of 500 are lost`)
    assert.equal(it.nodes[0]!.counters().datagramsLost, 600 - heard.length)
    await it.stop()
  })

  it('handle a request once if only replies are lost', async () => {
    const { it, asker, handled } = await talking()
    it.meddle = (bytes, pass, to) => {
      if (to.address === 'b') pass(bytes)
    }
    for (let i = 0; i < 10; i++) assert.equal((await it.run(asker.request('worker', i, REALTIME))).data, i)
    assert.deepEqual(handled, [...Array(10).keys()])
    await it.stop()
  })

  it('do not flood a spoofed source address', async () => {
    const { it, asker } = await talking()
    const victim = { address: 'victim', port: 9 }
    const [flooded, received]: [number[], number[]] = [[], []]
    it.seemsFrom = () => victim
    it.meddle = (bytes, pass, to) => {
      ;(to.address === 'victim' ? flooded : received).push(bytes.length)
      pass(bytes)
    }
    for (let i = 0; i < 200; i++) {
      await it.run(asker.request('worker', i, REALTIME))
      await it.advance(20)
    }
    assert.ok(received.length >= 900, 'they talk by datagram all the time')
    const sum = (sizes: number[]): number => sizes.reduce((all, size) => all + size, 0)
    assert.ok(flooded.length > 0 && sum(flooded) < sum(received) / 2, `${sum(flooded)} of ${sum(received)} bytes`)
    assert.ok(Math.max(...flooded) < 80, 'nothing that was said')

    it.seemsFrom = (from) => from
    flooded.length = 0
    for (let i = 0; i < 20; i++) await it.run(asker.request('worker', i, REALTIME))
    assert.deepEqual(flooded, [])
    await it.stop()
  })

  it('rekey every hour without loss [slow]', async () => {
    const { it, asker, handled } = await talking()
    const sessions = new Set<string>()
    it.meddle = (bytes, pass) => {
      sessions.add(Buffer.from(bytes.subarray(0, 4)).toString('hex'))
      pass(bytes)
    }
    const hours = 3
    for (let i = 0; i < hours * 120; i++) {
      await it.run(asker.request('worker', i, REALTIME))
      await it.advance(30_000)
    }
    assert.equal(handled.length, hours * 120)
    assert.equal(sessions.size, 2 * hours, 'one each way and hour')
    await it.stop()
  }).timeout(60_000)

  it('detect a reduced MTU and send larger messages over the stream', async () => {
    const { it, asker } = await talking()
    const sizes: number[] = []
    it.meddle = (bytes, pass) => {
      sizes.push(bytes.length)
      if (bytes.length <= 1_250) pass(bytes)
    }
    const random = seeded(5)
    let types = 0
    // Each type adds an attribute definition to the incompressible data.
    const ask = async (length: number): Promise<void> => {
      const data = Uint8Array.from({ length }, () => random() * 256)
      const options = { ...REALTIME, type: `any-${types++}` }
      assert.equal((await it.run(asker.request('worker', data, options))).data, length)
      await it.advance(100)
    }
    for (let i = 0; i < 20; i++) await ask(900)
    assert.ok(sizes.some((size) => size > 1_250))
    for (let i = 0; i < 20; i++) await ask(700)
    sizes.length = 0
    for (let i = 0; i < 20; i++) await ask(i % 2 === 0 ? 900 : 700)
    assert.ok(sizes.some((size) => size > 1_000))
    assert.ok(
      sizes.every((size) => size <= 1_250),
      `${sizes}`
    )
    await it.stop()
  })
})
