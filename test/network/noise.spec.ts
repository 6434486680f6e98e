import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { type NoiseComponents, noise } from '@chainsafe/libp2p-noise'
import { defaultCrypto } from '@chainsafe/libp2p-noise/crypto'
import { AbstractMessageStream, byteStream, type SendResult } from '@libp2p/utils'
import fc from 'fast-check'
import { Uint8ArrayList } from 'uint8arraylist'
import { cipher } from '../../src/network/cipher.ts'
import { loadIdentity } from '../../src/network/identity.ts'
import { CipherState } from '../../src/network/noise/cipher-state.ts'
import { NoiseEncrypter } from '../../src/network/noise/encrypter.ts'
import { NoiseMessageReader } from '../../src/network/noise/message-reader.ts'
import { withNullLogger } from '../../src/network/null-logger.ts'

const key = randomBytes(32)
const nonce = randomBytes(12)
const associated = [new Uint8Array(0), randomBytes(32)]

function cut(bytes: Uint8Array, lengths: number[]): Uint8Array[] {
  const pieces: Uint8Array[] = []
  let at = 0
  for (const length of lengths) {
    pieces.push(bytes.subarray(at, at + length))
    at += length
  }
  return [...pieces, bytes.subarray(at)]
}

describe('cipher', () => {
  for (const size of [0, 1, 150, 495, 511, 512, 1_200, 16_384, 16_385, 65_519]) {
    it(`interoperates with the default cipher for ${size} bytes`, () => {
      const plain = randomBytes(size)
      for (const ad of associated) {
        const list = new Uint8ArrayList(...cut(plain, [12, 1])) as unknown as Uint8Array
        const theirs = defaultCrypto.chaCha20Poly1305Encrypt(plain, nonce, ad, key).subarray()
        for (const given of [plain, list]) {
          const ours = cipher.chaCha20Poly1305Encrypt(given, nonce, ad, key).subarray()
          assert.deepEqual(Buffer.from(ours), Buffer.from(theirs))
        }
        const opened = cipher.chaCha20Poly1305Decrypt(theirs, nonce, ad, key).subarray()
        assert.deepEqual(Buffer.from(opened), plain)
        const forged = Uint8Array.from(theirs)
        forged[forged.length - 1]! ^= 1
        assert.throws(() => cipher.chaCha20Poly1305Decrypt(forged, nonce, ad, key))
      }
    })
  }
})

describe('NoiseMessageReader', () => {
  it('parses messages from any chunking and keeps no chunk', () => {
    const message = fc.oneof(
      fc.uint8Array({ maxLength: 300 }),
      fc.integer({ min: 8_000, max: 65_535 }).map((size): Uint8Array => randomBytes(size))
    )
    const lengths = fc.array(fc.oneof(fc.nat(3), fc.nat(70_000)))
    fc.assert(
      fc.property(fc.array(message, { maxLength: 12 }), lengths, (messages, lengths) => {
        const wire = Buffer.concat(messages.flatMap((m) => [Buffer.from([m.length >> 8, m.length & 0xff]), m]))
        const read: Buffer[] = []
        const reader = new NoiseMessageReader((m) => read.push(Buffer.from(m)))
        for (const chunk of cut(wire, lengths)) {
          reader.push(chunk)
          chunk.fill(0)
        }
        assert.deepEqual(
          read,
          messages.map((m) => Buffer.from(m))
        )
      }),
      { numRuns: 200 }
    )
  })
})

describe('CipherState', () => {
  const encrypt = (state: CipherState, plain: Uint8Array): Uint8Array => {
    const message = new Uint8Array(plain.length + 16)
    state.encrypt(plain, message, 0)
    return message
  }

  it("numbers messages as the Noise specification does, beyond the counter's first byte", () => {
    const [sending, receiving] = [new CipherState(key), new CipherState(key)]
    for (let n = 0; n < 600; n++) {
      const plain = randomBytes(2 * n)
      const counter = Buffer.alloc(12)
      counter.writeUInt32LE(n, 4)
      const message = encrypt(sending, plain)
      const expected = defaultCrypto.chaCha20Poly1305Encrypt(plain, counter, new Uint8Array(0), key).subarray()
      assert.deepEqual(Buffer.from(message), Buffer.from(expected))
      assert.deepEqual(Buffer.from(receiving.decrypt(message)), plain)
    }
  })

  for (const size of [0, 100, 5_000]) {
    it(`rejects an altered, truncated or replayed message of ${size} bytes`, () => {
      const message = encrypt(new CipherState(key), randomBytes(size))
      const altered = message.with(0, message[0]! ^ 1)
      for (const bad of [altered, message.slice(0, -1), new Uint8Array(0)])
        assert.throws(() => new CipherState(key).decrypt(bad), { code: 'ERR_MALFORMED' })
      const receiving = new CipherState(key)
      assert.equal(receiving.decrypt(message.slice()).length, size)
      assert.throws(() => receiving.decrypt(message), { code: 'ERR_MALFORMED' })
    })
  }
})

describe('NoiseEncrypter', () => {
  async function components(): Promise<NoiseComponents> {
    const { peerId, privateKey } = await loadIdentity()
    const upgrader = { getStreamMuxers: () => new Map() }
    return { peerId, privateKey, upgrader, ...withNullLogger() } as unknown as NoiseComponents
  }

  /** Delivers all that was sent in one event-loop iteration as one chunk. */
  class Wire extends AbstractMessageStream {
    peer!: Wire
    readonly #pending: Uint8Array[] = []

    sendData(data: Uint8ArrayList): SendResult {
      this.#pending.push(data.slice())
      setImmediate(() => this.peer.onData(Buffer.concat(this.#pending.splice(0))))
      return { sentBytes: data.byteLength, canSendMore: true }
    }

    sendReset(): void {}
    sendPause(): void {}
    sendResume(): void {}
    async close(): Promise<void> {}
  }

  function wires(): [Wire, Wire] {
    const log = withNullLogger().logger!.forComponent('test')
    const [a, b] = [new Wire({ log, direction: 'outbound' }), new Wire({ log, direction: 'inbound' })]
    a.peer = b
    b.peer = a
    return [a, b]
  }

  const ours = (given: NoiseComponents) => new NoiseEncrypter(given)

  for (const [role, dialler, listener] of [
    ['dials', ours, noise()],
    ['answers', noise(), ours]
  ] as const) {
    it(`${role} the Noise package, with data right behind the handshake`, async () => {
      const [a, b] = wires()
      const [near, far] = [await components(), await components()]
      const accepting = listener(far).secureInbound(b)
      const dialled = await dialler(near).secureOutbound(a)
      const data = randomBytes(70_000)
      dialled.connection.send(data)
      const accepted = await accepting
      assert.ok(dialled.remotePeer.equals(far.peerId) && accepted.remotePeer.equals(near.peerId))
      accepted.connection.send(await byteStream(accepted.connection).read({ bytes: data.length }))
      const echoed = await byteStream(dialled.connection).read({ bytes: data.length })
      assert.ok(data.equals(echoed.subarray()))
    })
  }

  it('resets the connection when a message fails authentication', async () => {
    const [a, b] = wires()
    const accepting = ours(await components()).secureInbound(b)
    await ours(await components()).secureOutbound(a)
    const { connection } = await accepting
    b.onData(Buffer.concat([Buffer.from([0, 40]), randomBytes(40)]))
    assert.deepEqual([connection.status, b.status, connection.readBufferLength], ['aborted', 'aborted', 0])
  })

  it('rejects a peer with another identity than the expected one', async () => {
    const [a, b] = wires()
    const accepting = ours(await components()).secureInbound(b)
    const remotePeer = (await components()).peerId
    await assert.rejects(ours(await components()).secureOutbound(a, { remotePeer }), { name: 'UnexpectedPeerError' })
    b.abort(new Error('The dialler left.'))
    await assert.rejects(accepting, /dialler left/)
  })
})
