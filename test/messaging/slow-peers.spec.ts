import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { writeVarint } from '../../protocols/envelope/bytes/varint.ts'
import { HeaderEncoder } from '../../protocols/envelope/header/header-encoder.ts'
import { COUNTED } from '../../protocols/framing/constants.ts'
import { Kind, PROTOCOL, RequestFlag } from '../../protocols/request-response/constants.ts'
import { Draft } from '../../src/messaging/outgoing/message-builder.ts'
import { assemble } from '../../src/node/assemble.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import { World } from '../../src/testing/world.ts'
import { settlementOf, withMesh } from '../agent/fixtures.ts'
import { framed, hello } from '../links/fixtures.ts'

/** The body of one request, as any client would write it. */
function requests(type: string, flags = 0): (id: number) => [number, Uint8Array] {
  const encoder = new HeaderEncoder()
  const draft = new Draft({
    source: 'phoenix://rogue/x',
    type,
    routing: { target: 'worker' },
    lineage: '0000000000000000'
  })
  return (id) => {
    draft.ms = 1_700_000_000_000
    draft.counter = id
    const out = Buffer.alloc(encoder.measure(draft) + 64)
    let at = writeVarint(out, 0, id)
    at = writeVarint(out, at, 0)
    out[at++] = flags
    return [Kind.request | COUNTED, out.subarray(0, encoder.write(out, at, draft))]
  }
}

/** A node with a responder, and a client that sends requests but never reads the replies. */
async function besieged(type: string, flags = 0) {
  const world = new World({ latency: [1, 1], fragmentation: 0 })
  const { time } = world
  const { address, ...place } = await world.place('victim')
  const node = await time.run(assemble(resolveConfig({ name: 'victim' }), place), 60_000)
  let answered = 0
  const agent = await time.run(
    node.agent('worker', {
      handle: {
        large: () => {
          answered++
          return new Uint8Array(100_000)
        },
        fail: () => {
          answered++
          throw new Error('x'.repeat(5_000))
        },
        echo: ({ data }) => data
      }
    }),
    60_000
  )
  const { host } = (await world.place('client')).network
  await host.start()
  host.learn(place.network.host.peer, [address])
  const channel = await time.run(host.open(place.network.host.peer, `${PROTOCOL}/normal`), 60_000)
  let ended = false
  channel.onBytes = () => {}
  channel.onClose = () => {
    ended = true
  }
  channel.write(framed(hello()))
  const ask = requests(type, flags)
  let taken = 0
  for (let round = 0; round < 20 && !ended; round++) {
    channel.write(framed(...Array.from({ length: 500 }, () => ask(taken++))))
    await time.advance(50)
  }
  const works = async (): Promise<void> => {
    assert.equal((await time.run(agent.request('worker', 7, { type: 'echo' }), 60_000)).data, 7)
  }
  return { works, answered: () => answered, ended: () => ended, node, time }
}

describe('a client that does not read replies', () => {
  it('blocks only its own requests, in bounded memory', async () => {
    const { works, answered } = await besieged('large')
    assert.ok(answered() <= 256 + 100, `${answered()} replies of 100 kB made`)
    await works()
  })

  it('blocks only its own streams', async () => {
    const { works, answered } = await besieged('large', RequestFlag.stream)
    assert.ok(answered() <= 256 + 100, `${answered()} parts of 100 kB made`)
    await works()
  })

  it('loses at most its stream if every request fails', async () => {
    const { works } = await besieged('fail')
    await works()
  })
})

describe('a peer that stops reading', () => {
  it('times out its callers without other effects', async () => {
    await withMesh({ nodes: 2, timeout: 600_000 }, async (mesh) => {
      const never = () => new Promise(() => {})
      await mesh.run(mesh.nodes[0]!.agent('worker', { handle: { wait: never } }))
      const agent = await mesh.run(mesh.nodes[1]!.agent('caller', { handle: { echo: ({ data }) => data } }))
      await mesh.run(agent.request('worker', 0, { type: 'none' })).catch(() => {})
      mesh.partition([0], [1])
      const data = randomBytes(30_000)
      const fates = Array.from({ length: 400 }, () =>
        settlementOf(agent.request('worker', data, { type: 'wait', timeout: 1_000 }))
      )
      await mesh.advance(1_500)
      // The requests that do not fit the link wait for room until their timeout.
      assert.deepEqual(new Set(fates.map(({ code }) => code)), new Set(['ERR_TIMEOUT']))
      assert.equal((await mesh.run(agent.request('caller', 7, { type: 'echo' }))).data, 7)
    })
  })
})
