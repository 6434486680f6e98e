import assert from 'node:assert/strict'
import type { Context, Message } from '../../src/index.ts'
import { meshOf } from '../kit/mesh.ts'

const values = {
  text: 'ünïcødé 🐦‍🔥',
  number: -1.5e-300,
  integer: 2 ** 53 - 1,
  big: 2n ** 80n,
  date: new Date(0),
  bytes: new Uint8Array([0, 1, 255]),
  map: new Map<unknown, unknown>([
    [1, 'one'],
    ['two', new Set([2])]
  ]),
  nothing: undefined,
  none: null,
  list: [true, false, [{}]]
}

/** A message with a dataschema may use another format. */
const SCHEMA = 'https://example.com/schema'

describe('messages between nodes', () => {
  it('arrive unchanged with every combination of format and compression [slow]', async () => {
    const protobuf = { formats: ['protobuf', 'messagepack', 'json'], compression: false } as const
    const large = { ...values, records: Array.from({ length: 500 }, (_, id) => ({ id, text: 'a record like others' })) }
    await using mesh = await meshOf({}, { formats: ['json'] }, { formats: ['messagepack'] }, protobuf)
    for (const node of mesh.nodes) await node.agent(node.name, { handle: { echo: ({ data }) => data } })
    for (const from of mesh.nodes) {
      const caller = await from.agent('caller')
      for (const to of mesh.nodes) {
        // A JSON-only node and a MessagePack-only node have no format in common.
        if (from !== mesh.nodes[0] && to !== mesh.nodes[0] && from !== to) continue
        for (const sent of [values, large, new Uint8Array(50_000)]) {
          const reply = await caller.request(to.name, sent, { type: 'echo', priority: 'high', dataschema: SCHEMA })
          assert.deepEqual(reply.data, sent, `${from.name} to ${to.name}`)
        }
      }
    }
  })

  it('carry their attributes, sender and trace across every hop', async () => {
    await using mesh = await meshOf({}, {}, {})
    const [a, b, c] = mesh.nodes
    const seen: { message: Message; ctx: Pick<Context, 'sender' | 'attempt'> }[] = []
    const note = (message: Message, { sender, attempt }: Context): void => {
      seen.push({ message, ctx: { sender, attempt } })
    }
    const middle = await b.agent('middle', {
      handle: {
        pass: async (message, ctx) => {
          note(message, ctx)
          return (await middle.request('last', message.data, { type: 'end' })).data
        }
      }
    })
    await c.agent('last', {
      handle: {
        end: (message, ctx) => {
          note(message, ctx)
          return 'done'
        }
      }
    })
    const first = await a.agent('first')
    const options = { type: 'pass', id: 'my-own-id', subject: 'a subject', priority: 'high' } as const
    const reply = await first.request('middle', { n: 1 }, options)
    assert.equal(reply.data, 'done')
    const [one, two] = seen
    assert.deepEqual(
      [one!.message.id, one!.message.type, one!.message.subject, one!.message.specversion],
      ['my-own-id', 'pass', 'a subject', '1.0']
    )
    assert.ok(Math.abs(Date.parse(one!.message.time) - Date.now()) < 60_000)
    assert.deepEqual(one!.ctx, { sender: { peer: String(a.peerId), agent: 'first' }, attempt: 1 })
    assert.deepEqual(two!.ctx.sender, { peer: String(b.peerId), agent: 'middle' })
    const trace = (message: Message): string[] => message.trace!.traceparent.split('-')
    assert.equal(trace(one!.message)[1], trace(two!.message)[1])
    assert.notEqual(trace(one!.message)[2], trace(two!.message)[2])
    assert.equal(trace(reply)[1], trace(one!.message)[1])
  })

  it('are copied for the receiver, even on the same node', async () => {
    await using mesh = await meshOf({}, {})
    const [a, b] = mesh.nodes
    const kept: { list: number[] }[] = []
    for (const node of [a, b]) {
      await node.agent(`keeper-${node.name}`, {
        receive: ({ data }) => {
          kept.push(data)
          data.list.push(99)
        }
      })
    }
    const sender = await a.agent('sender')
    const data = { list: [1] }
    for (const node of [a, b]) await sender.send(`keeper-${node.name}`, data, { delivery: 'at-least-once' })
    assert.deepEqual(data, { list: [1] })
    assert.deepEqual(kept, [{ list: [1, 99] }, { list: [1, 99] }])
    assert.notEqual(kept[0], kept[1])
  })
})
