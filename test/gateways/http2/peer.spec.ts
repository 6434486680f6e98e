import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createSecureServer, type Http2SecureServer } from 'node:http2'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { Http2Peer } from '../../../src/gateways/http2/client/peer.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { systemRng } from '../../../src/system/random.ts'
import { TlsCertificates } from '../../../src/system/tls/certificates.ts'
import { authority, LOOPBACK } from '../../kit/certificates.ts'
import { needs } from '../../kit/programs.ts'

/** A peer behind a proxy that can silence existing connections while accepting new ones. */
needs('openssl').describe('Http2Peer', () => {
  let server: Http2SecureServer
  let wire: Server
  let peer: Http2Peer
  const sockets = new Set<Socket>()
  const asked: string[] = []

  before(async () => {
    const trust = await authority()
    const own = await trust.issue(LOOPBACK)
    server = createSecureServer({ ...own, settings: { maxConcurrentStreams: 1 } }, (request, response) => {
      asked.push(request.url)
      if (request.url === '/stream') response.write('begins')
      else response.end('yes')
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    wire = createServer((near) => {
      const far = connect((server.address() as AddressInfo).port, '127.0.0.1')
      for (const socket of [near, far]) sockets.add(socket.on('error', () => {}))
      near.pipe(far).pipe(near)
    })
    await once(wire.listen(0, '127.0.0.1'), 'listening')
    const origin = `https://127.0.0.1:${(wire.address() as AddressInfo).port}`
    const certificates = new TlsCertificates({ ca: trust.ca }, 'test', systemClock, () => {})
    await certificates.start()
    const options = { origin, certificates, headers: {}, handshakeTimeout: 2_000 }
    peer = new Http2Peer(options, systemClock, systemRng)
  })
  after(() => {
    peer.close()
    for (const socket of sockets) socket.destroy()
    wire.close()
    server.close()
  })

  const ask = async (path: string, more: object = {}) =>
    peer.ask({ headers: { ':path': path }, body: '', timeout: Number.POSITIVE_INFINITY, ...more })
  const answer = async () => Buffer.from(await (await ask('/')).body(100)).toString()

  it('does not send a request that was cancelled while connecting', async () => {
    let cancel = (): void => {}
    const cancelled = ask('/cancelled', { cancellable: (fn: () => void) => (cancel = fn) })
    cancel()
    await assert.rejects(cancelled, { code: 'ERR_ABORTED' })
    assert.equal(await answer(), 'yes')
    assert.deepEqual(asked, ['/'])
  })

  it('does not treat a truncated response as complete', async () => {
    const stream = (await ask('/stream', { transfer: true })).chunks()[Symbol.asyncIterator]()
    assert.equal((await stream.next()).done, false)
    const rest = assert.rejects(stream.next(), { code: 'ERR_LINK_CLOSED' })
    for (const socket of sockets) socket.end()
    await rest
  })

  it('replaces silent connections', async () => {
    const stream = (await ask('/stream', { transfer: true })).chunks()[Symbol.asyncIterator]()
    await stream.next()
    const rest = assert.rejects(stream.next(), { code: 'ERR_LINK_CLOSED' })
    assert.equal(await answer(), 'yes')
    for (const socket of sockets) socket.unpipe().pause()
    assert.equal(await peer.ping(), undefined)
    await rest
    assert.equal(await answer(), 'yes')
    assert.ok((await peer.ping())! > 0)
  })

  it('replaces silent connections that are at their stream limit', async () => {
    const streams = await Promise.all(Array.from({ length: 15 }, () => ask('/stream', { transfer: true })))
    const ends = streams.map((stream) => assert.rejects(stream.body(100), { code: 'ERR_LINK_CLOSED' }))
    for (const socket of sockets) socket.unpipe().pause()
    const round = peer.ping()
    await Promise.all(ends)
    assert.ok((await round)! > 0, 'over a new one')
  })

  it('leaks no listeners across pings', async () => {
    const warnings: Error[] = []
    const note = (warning: Error) => void warnings.push(warning)
    process.on('warning', note)
    // Node.js would warn at eleven listeners.
    for (let i = 0; i < 12; i++) await peer.ping()
    await answer()
    process.off('warning', note)
    assert.deepEqual(warnings, [])
  })
})
