import assert from 'node:assert/strict'
import { gzipSync } from 'node:zlib'
import fc from 'fast-check'
import { encodeOffer } from '../../protocols/datagram/codec.ts'
import * as datagram from '../../protocols/datagram/constants.ts'
import { writeVarint } from '../../protocols/envelope/bytes/varint.ts'
import { CompressionCode, DataCode } from '../../protocols/envelope/header/outgoing.ts'
import { encodeStandalone } from '../../protocols/envelope/header/standalone.ts'
import { pack } from '../../protocols/envelope/messagepack/messagepack.ts'
import { COUNTED } from '../../protocols/framing/constants.ts'
import { encodeMessage } from '../../protocols/overlay/codec.ts'
import { OVERLAY_PROTOCOL } from '../../protocols/overlay/constants.ts'
import * as pointToPoint from '../../protocols/point-to-point/constants.ts'
import { encodeSkip, encodeSync } from '../../protocols/publish-subscribe/codec.ts'
import { FRAME, PUBLISH_SUBSCRIBE } from '../../protocols/publish-subscribe/constants.ts'
import * as requestResponse from '../../protocols/request-response/constants.ts'
import { assemble } from '../../src/node/assemble.ts'
import { resolveConfig } from '../../src/node/config/config.ts'
import type { Node } from '../../src/node/node.ts'
import { World } from '../../src/testing/world.ts'
import { framed, hello } from '../links/fixtures.ts'

/** A node with an agent, and a raw peer. */
async function victim(seed = 1) {
  const world = new World({ seed, latency: [1, 1] })
  const { time } = world
  const { address, ...place } = await world.place('victim')
  const transports = { datagram: { listen: '0.0.0.0:4002' } }
  const node: Node = await time.run(assemble(resolveConfig({ name: 'victim', transports }), place), 60_000)
  const refusals: string[] = []
  const events = node.events()
  void (async () => {
    for await (const event of events) {
      if (event.kind !== 'refused' || !('protocol' in event)) continue
      refusals.push(event.code)
    }
  })()
  const attacker = await world.place('attacker')
  const { host } = attacker.network
  await host.start()
  host.learn(place.network.host.peer, [address])
  const attack = async (protocol: string, ...frames: [number, Uint8Array][]): Promise<string | undefined> => {
    const lane = protocol === OVERLAY_PROTOCOL || protocol === datagram.PROTOCOL ? 'control' : 'normal'
    const channel = await time.run(host.open(place.network.host.peer, `${protocol}/${lane}`), 60_000)
    let ended: string | undefined
    channel.onBytes = () => {}
    channel.onClose = (error) => {
      ended = error === undefined ? 'good order' : 'reset'
    }
    channel.write(framed(hello(), ...frames))
    await time.advance(100)
    const result = ended
    channel.abort(new Error('enough'))
    await time.advance(100)
    return result
  }
  const agent = await time.run(node.agent('echo', { receive: () => {}, handle: { echo: ({ data }) => data } }), 60_000)
  const works = async (): Promise<void> => {
    assert.equal((await time.run(agent.request('echo', 1, { type: 'echo' }), 60_000)).data, 1)
    assert.equal((await time.run(agent.send('echo', 1, { delivery: 'at-least-once' }), 60_000)).status, 'delivered')
  }
  return { time, node, attack, refusals, works }
}

/** A message with the compressed payload `body` and a claimed original size. */
function compressed(length: number, body: Uint8Array): Uint8Array {
  const data = new Uint8Array(4 + body.length)
  data.set(body, writeVarint(data, 0, length))
  const none = { time: undefined, trace: undefined, extra: undefined }
  const code = CompressionCode.gzip | DataCode.bytes
  return encodeStandalone({ attributes: { source: '/a', type: 't' }, id: '1', ms: 0, counter: 0, ...none, code, data })
}

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values)

describe('malformed input on delivery streams', () => {
  const P = pointToPoint.Kind
  const R = requestResponse.Kind
  const offences: Record<string, [protocol: string, kind: number, body: Uint8Array]> = {
    'a message without a header': [pointToPoint.PROTOCOL, P.message | COUNTED, bytes()],
    'a message that refers to an undefined slot': [pointToPoint.PROTOCOL, P.message | COUNTED, bytes(0, 9, 0, 0)],
    'a message past its credit': [pointToPoint.PROTOCOL, P.message, bytes(0, 9, 0, 0)],
    'a numbered message without a place': [pointToPoint.PROTOCOL, P.numbered | COUNTED, bytes(1, 1, 0, 0)],
    'a numbered message below its floor': [pointToPoint.PROTOCOL, P.numbered | COUNTED, bytes(1, 1, 3, 3, 0, 9, 0)],
    'a numbered message without a header': [pointToPoint.PROTOCOL, P.numbered | COUNTED, bytes(1, 1, 3, 1)],
    'a numbered message past its credit': [pointToPoint.PROTOCOL, P.numbered, bytes(1, 1, 3, 1, 0, 9, 0, 0)],
    'a duplicate notice for an unsent message': [pointToPoint.PROTOCOL, P.again, bytes(0, 200)],
    'an acknowledgement of an unsent message': [pointToPoint.PROTOCOL, P.ack, bytes(0, 200)],
    'a refusal that is not an array': [pointToPoint.PROTOCOL, P.nak, pack({ sequence: 1 })],
    'a refusal without texts': [pointToPoint.PROTOCOL, P.nak, pack([1, 2, 3, 4, 5, 6, 7])],
    'a hold without a number': [pointToPoint.PROTOCOL, P.hold, bytes(0x80)],
    'a withdrawal without a number': [pointToPoint.PROTOCOL, P.withdraw, bytes(0x80)],
    'a pause without an agent': [pointToPoint.PROTOCOL, P.pause, bytes()],
    'a pause of no type': [pointToPoint.PROTOCOL, P.pause, Buffer.from('echo\0')],
    'a resumption of a mere name': [pointToPoint.PROTOCOL, P.resume, Buffer.from('echo')],
    'an unknown kind': [pointToPoint.PROTOCOL, 0x1f, bytes(1)],
    'a request without a header': [requestResponse.PROTOCOL, R.request | COUNTED, bytes(1, 0, 0)],
    'a request that costs nothing': [requestResponse.PROTOCOL, R.request, bytes(1, 0, 0)],
    'a failure of no call': [requestResponse.PROTOCOL, R.fail, pack(['x', 'a', 'b', 'c', false, false])],
    'a cancellation without a number': [requestResponse.PROTOCOL, R.cancel, bytes(0xff, 0xff)],
    'half a grant': [requestResponse.PROTOCOL, R.more, bytes(1)],
    'an unknown kind of call': [requestResponse.PROTOCOL, 0x1f, bytes(1)]
  }
  it('resets only that stream and is counted', async () => {
    const { attack, refusals, works } = await victim()
    for (const [name, [protocol, kind, body]] of Object.entries(offences)) {
      assert.equal(await attack(protocol, [kind, body]), 'reset', name)
      assert.equal(refusals.length, 1, name)
      assert.match(refusals.splice(0)[0]!, /^ERR_(PROTOCOL|MALFORMED)$/)
    }
    await works()
  })

  it('resets the stream if the decompressed size is excessive or misstated', async () => {
    const { attack, refusals, works } = await victim()
    const zeros = gzipSync(new Uint8Array(5_000_000), { level: 9 })
    const bombs: [length: number, body: Uint8Array, code: string][] = [
      [5_000_000, zeros, 'ERR_MESSAGE_TOO_LARGE'],
      [1_000_000, zeros.subarray(0, 500), 'ERR_MALFORMED'],
      [1_000, zeros, 'ERR_MALFORMED']
    ]
    for (const [length, body, code] of bombs) {
      assert.equal(await attack(pointToPoint.PROTOCOL, [P.message | COUNTED, compressed(length, body)]), 'reset')
      assert.deepEqual(refusals.splice(0), [code])
    }
    await works()
  })

  it('resets the stream if a frame evades credit, in every protocol', async () => {
    const { attack, refusals, works } = await victim()
    const { kind, body } = encodeMessage({
      kind: 'digest',
      reply: false,
      complete: true,
      more: false,
      room: 0,
      items: []
    })
    const free: [protocol: string, kind: number, body: Uint8Array][] = [
      [OVERLAY_PROTOCOL, kind, body],
      [PUBLISH_SUBSCRIBE, FRAME.messages, bytes()],
      [PUBLISH_SUBSCRIBE, FRAME.sync, encodeSync({ token: 1, channel: 0, number: 0 })],
      [PUBLISH_SUBSCRIBE, FRAME.skip, encodeSkip({ epoch: 1, channel: 0, from: 1, to: 1, lost: 0 })]
    ]
    for (const [protocol, kind, body] of free) {
      assert.equal(await attack(protocol, [kind | COUNTED, body]), undefined, `${protocol} ${kind}`)
      assert.equal(await attack(protocol, [kind, body]), 'reset', `${protocol} ${kind}, for nothing`)
      assert.deepEqual(refusals.splice(0), ['ERR_PROTOCOL'])
    }
    await works()
  })

  it('resets the datagram negotiation link', async () => {
    const { attack, refusals, works } = await victim()
    const { Kind, Content, PROTOCOL, MAX_BYTES } = datagram
    const offer = (key: number): [number, Uint8Array] => [
      Kind.offer,
      encodeOffer({ session: 1, key: new Uint8Array(32).fill(key) })
    ]
    const content = (...values: number[]): [number, Uint8Array] => [Kind.content | COUNTED, bytes(...values)]
    const cases: Record<string, [number, Uint8Array][]> = {
      'a key that agrees with none': [offer(0)],
      'keys offered again and again': [offer(9), offer(8)],
      'a reply without a request': [offer(9), [Kind.answer, bytes(0)]],
      'content before anything was agreed': [content(Content.probe)],
      'a message that may be lost': [offer(9), content(Content.message, 0)],
      'a request too large for a datagram': [offer(9), [Kind.content | COUNTED, new Uint8Array(MAX_BYTES + 1).fill(2)]],
      'a request without a header': [offer(9), content(Content.request, 1, 0)],
      'an unknown content': [offer(9), content(0x1f)],
      'a refusal that is not an array': [offer(9), content(Content.refuse, 1)]
    }
    for (const [name, frames] of Object.entries(cases)) {
      assert.equal(await attack(PROTOCOL, ...frames), 'reset', name)
      assert.equal(refusals.length, 1, name)
      assert.match(refusals.splice(0)[0]!, /^ERR_(PROTOCOL|MALFORMED)$/)
    }
    assert.equal(await attack(PROTOCOL, offer(9), content(Content.probe)), undefined)
    await works()
  })

  it('has no other effect, for arbitrary bytes', async () => {
    const kinds = fc.oneof(fc.integer({ min: 0x10, max: 0x18 }), fc.integer({ min: 0x90, max: 0x98 }))
    const frames = fc.array(fc.tuple(kinds, fc.uint8Array({ maxLength: 60 })), { minLength: 1, maxLength: 6 })
    const protocols = fc.constantFrom(pointToPoint.PROTOCOL, requestResponse.PROTOCOL, datagram.PROTOCOL)
    const { attack, works } = await victim()
    await fc.assert(
      fc.asyncProperty(protocols, frames, async (protocol, list) => {
        await attack(protocol, ...list)
      }),
      { numRuns: 300 }
    )
    await works()
  })
})
