import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mock } from 'node:test'
import { type NoiseComponents, noise } from '@chainsafe/libp2p-noise'
import { defaultCrypto } from '@chainsafe/libp2p-noise/crypto'
import { AbstractMessageStream, byteStream, type SendResult } from '@libp2p/utils'
import fc from 'fast-check'
import { Uint8ArrayList } from 'uint8arraylist'
import { cipher } from '../../src/network/crypto/cipher.ts'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import { loadSodium } from '../../src/network/crypto/sodium.ts'
import { CipherState, MESSAGES_BEFORE_SODIUM } from '../../src/network/noise/cipher-state.ts'
import { NoiseEncrypter } from '../../src/network/noise/encrypter.ts'
import { MAX_MESSAGE_BYTES, NoiseMessageReader } from '../../src/network/noise/message-reader.ts'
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
  const framed = (message: Uint8Array): Buffer => {
    const prefix = Buffer.alloc(2)
    prefix.writeUIntBE(message.length, 0, prefix.length)
    return Buffer.concat([prefix, message])
  }

  it('parses messages from any chunking and keeps no chunk', () => {
    const message = fc.oneof(
      fc.uint8Array({ maxLength: 300 }),
      fc.integer({ min: 8_000, max: MAX_MESSAGE_BYTES }).map((size): Uint8Array => randomBytes(size))
    )
    const lengths = fc.array(fc.oneof(fc.nat(3), fc.nat(70_000)))
    fc.assert(
      fc.property(fc.array(message, { maxLength: 8 }), lengths, (messages, lengths) => {
        const read: Buffer[] = []
        const reader = new NoiseMessageReader((m) => read.push(Buffer.from(m)))
        for (const chunk of cut(Buffer.concat(messages.map(framed)), lengths)) {
          reader.push(chunk)
          chunk.fill(0)
        }
        assert.deepEqual(
          read,
          messages.map((m) => Buffer.from(m))
        )
      }),
      { numRuns: 100 }
    )
  })

  it('keeps the incomplete messages of two connections apart', () => {
    const messages = [randomBytes(20_000), randomBytes(20_000)]
    const read: Buffer[] = []
    const readers = messages.map(() => new NoiseMessageReader((m) => read.push(Buffer.from(m))))
    for (const part of [0, 1, 0, 1])
      for (const [i, reader] of readers.entries()) reader.push(cut(framed(messages[i]!), [9_000])[part]!)
    assert.deepEqual(read, [...messages, ...messages])
  })
})

describe('CipherState', () => {
  const encrypt = (state: CipherState, plain: Uint8Array): Uint8Array => {
    const message = new Uint8Array(plain.length + 16)
    message.set(plain)
    state.encrypt(message)
    return message
  }

  const nonceOf = (n: number): Buffer => {
    const counter = Buffer.alloc(12)
    counter.writeUInt32LE(n, 4)
    return counter
  }

  it("numbers messages as the Noise specification does, beyond the counter's first byte", () => {
    const [sending, receiving] = [new CipherState(key), new CipherState(key)]
    for (let n = 0; n < 600; n++) {
      const plain = randomBytes(2 * n)
      const message = encrypt(sending, plain)
      const expected = defaultCrypto.chaCha20Poly1305Encrypt(plain, nonceOf(n), new Uint8Array(0), key).subarray()
      assert.deepEqual(Buffer.from(message), Buffer.from(expected))
      assert.deepEqual(Buffer.from(receiving.decrypt(message)), plain)
    }
  })

  it('does not let a small plaintext keep a large read buffer alive', () => {
    const chunk = new Uint8Array(65_536)
    chunk.set(encrypt(new CipherState(key), randomBytes(100)))
    assert.equal(new CipherState(key).decrypt(chunk.subarray(0, 116)).buffer.byteLength, 100)
  })

  it('moves to libsodium, with the same messages and the same checks', () => {
    const [sending, receiving] = [new CipherState(key), new CipherState(key)]
    const native = mock.method(loadSodium(), 'crypto_aead_chacha20poly1305_ietf_encrypt').mock
    try {
      for (let n = 0; n < MESSAGES_BEFORE_SODIUM; n++) receiving.decrypt(encrypt(sending, randomBytes(1)))
      assert.equal(native.callCount(), 0)
      for (const [i, size] of [0, 1, 100, 8_192, 8_193].entries()) {
        const plain = randomBytes(size)
        const message = encrypt(sending, plain)
        const expected = defaultCrypto.chaCha20Poly1305Encrypt(
          plain,
          nonceOf(MESSAGES_BEFORE_SODIUM + i),
          new Uint8Array(0),
          key
        )
        assert.deepEqual(Buffer.from(message), Buffer.from(expected.subarray()))
        for (const bad of [message.with(0, message[0]! ^ 1), message.slice(0, -1), new Uint8Array(0)])
          assert.throws(() => receiving.decrypt(bad), { code: 'ERR_MALFORMED' })
        assert.deepEqual(Buffer.from(receiving.decrypt(message).buffer), plain)
        assert.throws(() => receiving.decrypt(message), { code: 'ERR_MALFORMED' })
      }
      assert.equal(native.callCount(), 4)
    } finally {
      native.restore()
    }
  })

  it('rejects an altered, truncated or replayed message', () => {
    for (const size of [0, 100, 512, 5_000]) {
      const message = encrypt(new CipherState(key), randomBytes(size))
      const altered = message.with(0, message[0]! ^ 1)
      for (const bad of [altered, message.slice(0, -1), new Uint8Array(0)])
        assert.throws(() => new CipherState(key).decrypt(bad), { code: 'ERR_MALFORMED' })
      const receiving = new CipherState(key)
      assert.equal(receiving.decrypt(message.slice()).length, size)
      assert.throws(() => receiving.decrypt(message), { code: 'ERR_MALFORMED' })
    }
  })
})

describe('NoiseEncrypter', () => {
  async function components(): Promise<NoiseComponents> {
    const { peerId, privateKey } = await loadIdentity()
    const muxer = { protocol: '/yamux/1.0.0' }
    const upgrader = { getStreamMuxers: () => new Map([[muxer.protocol, muxer]]) }
    return { peerId, privateKey, upgrader, ...withNullLogger() } as unknown as NoiseComponents
  }

  /** Delivers all that was sent in one event-loop iteration as one chunk. */
  class Wire extends AbstractMessageStream {
    peer!: Wire
    lastWrite = 0
    readonly #pending: Uint8Array[] = []

    sendData(data: Uint8ArrayList): SendResult {
      this.lastWrite = data.byteLength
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
  const overhead = 2 * (2 + 16)

  for (const [behaviour, dialler, listener] of [
    ['dials the Noise package', ours, noise()],
    ['answers the Noise package', noise(), ours],
    ['uses standard messages with itself', ours, ours]
  ] as const) {
    it(`${behaviour}, with data right behind the handshake`, async () => {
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
      assert.deepEqual([a.lastWrite, b.lastWrite], [data.length + overhead, data.length + overhead])
    })
  }

  it('does not reuse the memory of a write that its connection still holds', async () => {
    const [a, b] = wires()
    const accepting = ours(await components()).secureInbound(b)
    const { connection } = await ours(await components()).secureOutbound(a)
    const reader = byteStream((await accepting).connection)
    const held: Uint8Array[] = []
    Object.defineProperty(a, 'buffered', { get: () => held.length })
    a.send = (data) => held.push(data.subarray()) > 0
    for (let round = 0; round < 2; round++) {
      const writes = [randomBytes(30_000), randomBytes(30_000), randomBytes(30_000)]
      for (const bytes of writes) connection.send(bytes)
      b.onData(Buffer.concat(held.splice(0)))
      assert.ok(Buffer.concat(writes).equals((await reader.read({ bytes: 90_000 })).subarray()))
    }
  })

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
