import assert from 'node:assert/strict'
import { multiaddr } from '@multiformats/multiaddr'
import fc from 'fast-check'
import { MeshError } from '../../../protocols/errors.ts'
import { type NodeOptions, resolveConfig } from '../../../src/node/config/config.ts'

function refusal(options: unknown): MeshError {
  try {
    resolveConfig(options as NodeOptions)
  } catch (error) {
    assert(error instanceof MeshError, `a raw error came out: ${error}`)
    return error
  }
  assert.fail(`accepted ${JSON.stringify(options)}`)
}

const PEER = '12D3KooWGC6TvWhfapngX6wvJHMYvKpDMXPb3ZnCZ6dMoaMtimQ5'

describe('configuration of a node', () => {
  it('fills in every default', () => {
    const config = resolveConfig()
    assert.deepEqual(config.listen, ['/ip4/127.0.0.1/tcp/0'])
    assert.deepEqual(config.formats, ['messagepack', 'protobuf', 'json', 'erlang-term'])
    assert.equal(config.start, true)
    assert.equal(config.limits.messageBytes, 16 * 2 ** 20)
    assert.deepEqual(config.limits.mailbox, {
      messages: 2_000,
      highWatermark: 1_000,
      lowWatermark: 250,
      bytes: 2 ** 24
    })
  })

  it('keeps given values and treats undefined as absent', () => {
    const config = resolveConfig({
      name: 'edge-7',
      region: undefined,
      listen: [],
      limits: { requestTimeout: 1, members: undefined }
    })
    assert.equal(config.name, 'edge-7')
    assert.deepEqual(config.listen, [])
    assert.equal(config.limits.requestTimeout, 1)
    assert.equal(config.limits.members, 5_000)
  })

  it('derives the watermarks from the size of the mailbox', () => {
    const { mailbox } = resolveConfig({ limits: { mailbox: { messages: 100 } } }).limits
    assert.deepEqual([mailbox.highWatermark, mailbox.lowWatermark], [50, 12])
    assert.equal(resolveConfig({ limits: { mailbox: { messages: 1 } } }).limits.mailbox.highWatermark, 1)
  })

  it('accepts bootstrap as strings, objects, one address or a file', () => {
    const text = `/ip4/192.0.2.5/tcp/4001/p2p/${PEER}`
    assert.deepEqual(resolveConfig({ bootstrap: [text, multiaddr(text)] }).bootstrap, [text, text])
    assert.deepEqual(resolveConfig({ bootstrap: text }).bootstrap, [text])
    const file = resolveConfig({ bootstrap: '/etc/phoenix/peers' })
    assert.deepEqual([file.bootstrap, file.bootstrapFile], [[], '/etc/phoenix/peers'])
  })

  it('defaults to loopback for each transport, and enables QUIC for a QUIC address', () => {
    const transports = (options: NodeOptions) => {
      const { listen, transports } = resolveConfig(options)
      return [transports.tcp, transports.quic, ...listen]
    }
    const [tcp, quic] = ['/ip4/127.0.0.1/tcp/0', '/ip4/127.0.0.1/udp/0/quic-v1']
    assert.deepEqual(transports({}), [true, false, tcp])
    assert.deepEqual(transports({ transports: { quic: true } }), [true, true, tcp, quic])
    assert.deepEqual(transports({ transports: { tcp: false, quic: true } }), [false, true, quic])
    assert.deepEqual(transports({ transports: { tcp: false } }), [false, false])
    assert.deepEqual(transports({ listen: [quic] }), [true, true, quic])
  })

  const wrong: [options: unknown, key: string, message: RegExp][] = [
    [{ name: '' }, 'name', /^name must be a string .*, not ""$/],
    [{ name: 'two\nlines' }, 'name', /on one line/],
    [{ dataDir: 5 }, 'dataDir', /^dataDir must be the path of a folder, not 5$/],
    [{ listen: '/ip4/127.0.0.1/tcp/0' }, 'listen', /^listen must be a list of multiaddrs/],
    [{ listen: ['/ip4/127.0.0.1/tcp/0', 'here'] }, 'listen[1]', /^listen\[1\] must be a multiaddr .*, not "here"$/],
    [{ listen: ['/ip4/0.0.0.0/udp/1'] }, 'listen[0]', /must be a TCP or QUIC address/],
    [{ listen: ['/dns4/a.example/udp/1/quic-v1'] }, 'listen[0]', /must be a TCP or QUIC address/],
    [
      { listen: ['/ip4/127.0.0.1/udp/0/quic-v1'], transports: { quic: false } },
      'listen',
      /no QUIC address without transports\.quic/
    ],
    [
      { listen: ['/ip4/127.0.0.1/tcp/0'], transports: { tcp: false } },
      'listen',
      /no TCP address without transports\.tcp/
    ],
    [{ bootstrap: ['foo'] }, 'bootstrap[0]', /must be a multiaddr/],
    [{ bootstrap: [{}] }, 'bootstrap[0]', /must be a multiaddr/],
    [{ bootstrap: '/ip4/192.0.2.5/tcp/99999' }, 'bootstrap', /must be a multiaddr/],
    [{ bootstrap: 7 }, 'bootstrap', /a list of multiaddrs or the path of a file/],
    [{ start: 'yes' }, 'start', /^start must be true or false, not "yes"$/],
    [{ transports: { tcp: 1 } }, 'transports.tcp', /must be true or false/],
    [{ relay: true }, 'relay', /must be an object/],
    [{ relay: { peers: ['me'] } }, 'relay.peers[0]', /must be a PeerId/],
    [{ relay: { reservations: 0 } }, 'relay.reservations', /whole number of places from 1/],
    [{ relay: { connectionBytes: 5 } }, 'relay.connectionBytes', /whole number of bytes/],
    [{ relay: { connectionTime: 0.5 } }, 'relay.connectionTime', /whole number of milliseconds/],
    [{ nat: 'yes' }, 'nat', /must be true or false/],
    [{ transports: { datagram: {} } }, 'transports.datagram.listen', /^transports\.datagram\.listen /],
    [
      { transports: { datagram: { listen: 'localhost:4002' } } },
      'transports.datagram.listen',
      /must be an IP address and a port .*, not "localhost:4002"$/
    ],
    [{ transports: { datagram: { listen: '[::1]:65536' } } }, 'transports.datagram.listen', /an IP address and a port/],
    [{ transports: { datagram: { listen: '1.2.3.400:1' } } }, 'transports.datagram.listen', /an IP address and a port/],
    [{ formats: ['yaml'] }, 'formats[0]', /must be messagepack, protobuf, json or erlang-term/],
    [{ formats: [] }, 'formats', /at least one/],
    [{ formats: ['json', 'json'] }, 'formats', /twice/],
    [
      { limits: { messageBytes: '16M' } },
      'limits.messageBytes',
      /^limits\.messageBytes must be a whole number of bytes/
    ],
    [{ limits: { messageBytes: 0.5 } }, 'limits.messageBytes', /whole number/],
    [{ limits: { members: 5_001 } }, 'limits.members', /from 1 to 5000/],
    [{ observability: { tracing: { sample: 2 } } }, 'observability.tracing.sample', /a number from 0 to 1, not 2$/],
    [{ observability: { tracing: { exporter: 'localhost:4318' } } }, 'observability.tracing.exporter', /a collector/],
    [
      { observability: { tracing: { exporter: 'http://me:pass@a' } } },
      'observability.tracing.exporter',
      /SpanExporter$/
    ],
    [{ observability: { tracing: { exporter: {} } } }, 'observability.tracing.exporter', /SpanExporter$/],
    [{ limits: { readTimeout: Number.POSITIVE_INFINITY } }, 'limits.readTimeout', /milliseconds/],
    [
      { limits: { mailbox: { highWatermark: 3_000 } } },
      'limits.mailbox.highWatermark',
      /above limits\.mailbox\.messages/
    ],
    [{ limits: { mailbox: { lowWatermark: 1_000 } } }, 'limits.mailbox.lowWatermark', /below the high watermark/],
    [{ limts: {} }, 'limts', /^limts is not a configuration key; did you mean limits\?$/],
    [
      { security: { policy: [{ to: 'bank', sign: true, encrpyt: true }] } },
      'security.policy[0].encrpyt',
      /mean .*encrypt/
    ],
    [
      { authority: [{ effect: 'allow', action: 'send', from: 'a', to: 'b', zoen: 'c' }] },
      'authority[0].zoen',
      /is not a configuration key/
    ],
    [
      { transports: { http2: { peers: { 'https://dc2.example': { regoin: 'eu' } } } } },
      'transports.http2.peers.https://dc2.example.regoin',
      /is not a configuration key; did you mean .*region/
    ],
    [{ limits: { mesageBytes: 1 } }, 'limits.mesageBytes', /did you mean limits\.messageBytes\?$/],
    [{ security: { policy: [{ typ: 'x' }] } }, 'security.policy[0].typ', /did you mean security\.policy\[0\]\.type\?$/],
    [{ limits: { mailbox: { size: 1 } } }, 'limits.mailbox.size', /^limits\.mailbox\.size is not a configuration key$/],
    [null, '', /^the configuration must be an object$/]
  ]
  for (const [options, key, message] of wrong) {
    it(`refuses ${JSON.stringify(options)}`, () => {
      const error = refusal(options)
      assert.equal(error.code, 'ERR_CONFIG')
      assert.equal(error.details?.key, key)
      assert.match(error.message, message)
    })
  }

  it('names every wrong key at once', () => {
    assert.equal(refusal({ name: 1, zone: 2, region: 3 }).message.split('\n').length, 3)
  })

  it('returns a configuration or throws ERR_CONFIG with a key, for any input [slow]', () => {
    const keys = fc.constantFrom(
      'name',
      'dataDir',
      'listen',
      'bootstrap',
      'transports',
      'formats',
      'limits',
      'debug',
      'x'
    )
    fc.assert(
      fc.property(fc.oneof(fc.anything(), fc.dictionary(keys, fc.anything())), (options) => {
        try {
          assert.equal(typeof resolveConfig(options as NodeOptions).limits.mailbox.bytes, 'number')
        } catch (error) {
          assert(error instanceof MeshError, `a raw error came out: ${error}`)
          assert.equal(error.code, 'ERR_CONFIG')
          assert.equal(typeof error.details?.key, 'string')
          assert.doesNotMatch(error.message, /Invalid|Expected/)
        }
      }),
      { numRuns: 2_000 }
    )
  })

  it('refuses a list', () => {
    assert.throws(() => resolveConfig([] as never), { code: 'ERR_CONFIG', message: /not a list/ })
  })
})
