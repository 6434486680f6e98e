import assert from 'node:assert/strict'
import { createSocket } from 'node:dgram'
import { type Agent, createNode } from '../../src/index.ts'
import { meshOf } from '../kit/mesh.ts'
import { until } from '../kit/until.ts'

const DATAGRAMS = { transports: { datagram: { listen: '127.0.0.1:0' } } }
const REALTIME = { type: 'echo', latency: 'realtime', priority: 'critical' } as const

/** Resolves once messages of this agent to `worker` go by datagram. */
async function overDatagrams(agent: Agent): Promise<void> {
  await until('datagrams to get through', async () => {
    const { transport } = await agent.send('worker', 'are you there?', { latency: 'realtime', priority: 'critical' })
    return transport === 'datagram'
  })
}

describe('integration: datagrams over UDP', () => {
  it('carry requests and messages in both directions [fast]', async () => {
    await using mesh = await meshOf(DATAGRAMS, DATAGRAMS)
    const [a, b] = mesh.nodes
    const heard: unknown[] = []
    const receive = ({ data }: { data: unknown }): void => void heard.push(data)
    const echo = ({ data }: { data: unknown }): unknown => data
    await a.agent('worker', { receive, handle: { echo } })
    const asker = await b.agent('asker', { handle: { back: echo } })
    await overDatagrams(asker)
    const data = { job: 7, bytes: new Uint8Array([1, 2, 3]) }
    const replies = await Promise.all(Array.from({ length: 100 }, () => asker.request('worker', data, REALTIME)))
    for (const reply of replies) assert.deepEqual(reply.data, data)
    const options = { delivery: 'at-most-once', latency: 'realtime', type: 'tick' } as const
    assert.equal((await asker.send('worker', 'now', options)).transport, 'datagram')
    await until('the message', () => heard.includes('now'))
    // The association also works in the opposite direction.
    const answering = await a.agent('answering')
    const back = await answering.request('asker', 1, { ...REALTIME, type: 'back' })
    assert.equal(back.data, 1)
  })

  it('work over IPv6, and both ways between dual-stack and IPv4 hosts', async () => {
    const on = (listen: string) => ({ transports: { datagram: { listen } } })
    for (const [one, other] of [
      ['[::1]:0', '[::1]:0'],
      ['[::]:0', '0.0.0.0:0'],
      ['0.0.0.0:0', '[::]:0']
    ] as const) {
      await using mesh = await meshOf(on(one), on(other))
      const [a, b] = mesh.nodes
      await a.agent('worker', { receive: () => {} })
      await overDatagrams(await b.agent('asker'))
    }
  })

  it('keep working during a garbage flood and count its packets', async () => {
    const port = await freePort()
    await using mesh = await meshOf({ transports: { datagram: { listen: `127.0.0.1:${port}` } } }, DATAGRAMS)
    const [a, b] = mesh.nodes
    await a.agent('worker', { handle: { echo: ({ data }) => data }, receive: () => {} })
    const asker = await b.agent('asker')
    await overDatagrams(asker)
    const flood = createSocket('udp4')
    let sent = 0
    const pour = (): void => {
      for (let i = 0; i < 10; i++) flood.send(Buffer.alloc(1 + (sent++ % 1_400), sent), port, '127.0.0.1')
      flooding = setImmediate(pour)
    }
    let flooding = setImmediate(pour)
    try {
      for (let i = 0; i < 100 || a.counters().datagramsRefused < 500; i++) {
        assert.equal((await asker.request('worker', i, REALTIME)).data, i)
      }
    } finally {
      clearImmediate(flooding)
      await new Promise<void>((resolve) => flood.close(resolve))
    }
    assert.ok(a.counters().datagramsRefused <= sent)
  })

  it('fall back to a stream for peers without datagrams', async () => {
    await using mesh = await meshOf({}, DATAGRAMS)
    const [a, b] = mesh.nodes
    await a.agent('worker', { handle: { echo: ({ data }) => data } })
    const asker = await b.agent('asker')
    for (let i = 0; i < 20; i++) assert.equal((await asker.request('worker', i, REALTIME)).data, i)
    assert.equal(b.counters().datagramsRefused, 0)
  })

  it('report an address that cannot be bound', async () => {
    const port = await freePort()
    const taken = createSocket('udp4')
    await new Promise<void>((resolve) => taken.bind(port, '127.0.0.1', resolve))
    const listen = `127.0.0.1:${port}`
    await assert.rejects(createNode({ transports: { datagram: { listen } } }), { code: 'ERR_LISTEN' })
    await new Promise<void>((resolve) => taken.close(resolve))
  })
})

/** A UDP port of loopback that was free a moment ago. */
async function freePort(): Promise<number> {
  const socket = createSocket('udp4')
  await new Promise<void>((resolve) => socket.bind(0, '127.0.0.1', resolve))
  const { port } = socket.address()
  await new Promise<void>((resolve) => socket.close(resolve))
  return port
}
