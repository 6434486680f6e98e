import assert from 'node:assert/strict'
import { readFixture, writeFiles } from '../../scripts/upgrade/fixtures.ts'
import { decodeStream, framesOf, serve, type WireFixture } from '../../scripts/upgrade/wire.ts'
import { createNode } from '../../src/index.ts'
import { loadIdentity } from '../../src/network/crypto/identity.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { ROOT } from '../kit/project.ts'
import { until } from '../kit/until.ts'
import { Loopback, record } from '../network/loopback.ts'
import { rewindClock } from './clock.ts'

/** On these protocols the client's frames do not depend on the server's answers, so they can be replayed. */
const REPLAYED = /point-to-point|request-response|publish-subscribe/

/** The distinct kinds of frame in a stream, without those of the framing layer. */
function kindsOf(bytes: Uint8Array): number[] {
  return [...new Set(framesOf(bytes).map(({ kind }) => kind))].filter((kind) => kind >= 0x10).sort()
}

describe('conversations recorded between two nodes of the release [fast]', () => {
  const fixture = readFixture<WireFixture>('wire')
  const loopback = new Loopback()
  afterEach(() => loopback.stop())

  for (const [protocol, streams] of Map.groupBy(fixture.streams, ({ protocol }) => protocol)) {
    it(`decode to the same values on ${protocol}`, async () => {
      for (const stream of streams) assert.partialDeepStrictEqual(await decodeStream(ROOT, stream), stream.decoded)
    })
  }

  it('reach the handlers of a current node, which answers with the same kinds of frame', async () => {
    using _clock = rewindClock(fixture.recordedAt)
    await using folder = await temporaryFolder()
    writeFiles(folder.path, fixture.clientFiles)
    await using server = await createNode()
    const received = await serve(server)
    const { host } = await loopback.start([], {}, { identity: await loadIdentity(folder.path) })
    const peer = await host.dial(String(server.multiaddrs[0]))

    const streams = fixture.streams.filter(({ protocol }) => REPLAYED.test(protocol))
    const replays = streams
      .filter(({ direction }) => direction === 'outbound')
      .map(async ({ protocol, base64 }) => {
        const answer = streams.find((other) => other.protocol === protocol && other.direction === 'inbound')!
        const expected = kindsOf(Buffer.from(answer.base64, 'base64'))
        const { channel, pieces } = record(await host.open(peer, protocol))
        channel.write(Buffer.from(base64, 'base64'))
        await until(`answers on ${protocol}`, () => kindsOf(Buffer.concat(pieces)).length >= expected.length)
        assert.deepEqual(kindsOf(Buffer.concat(pieces)), expected, protocol)
      })
    await Promise.all(replays)
    await until('all messages', () => received.length >= fixture.received.length)
    assert.deepEqual(received.toSorted(), fixture.received.toSorted())
  })
})
