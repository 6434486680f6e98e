import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import type { Gatekeeper } from '../../../src/base/ports.ts'
import { PageServer } from '../../../src/gateways/prometheus/page-server.ts'
import { until } from '../../kit/until.ts'

const ASK = 'GET /page HTTP/1.1\r\nhost: x\r\n\r\n'

describe('PageServer', () => {
  let server: PageServer
  const open: Socket[] = []
  /** The server's ends of those sockets. */
  let accepted: Socket[] = []

  async function serve(body: string, patience: number): Promise<() => Socket> {
    accepted = []
    const gate = {
      guardServer: () => {},
      trackSocket: (socket: Socket) => accepted.push(socket)
    } as unknown as Gatekeeper
    const place = { gate, host: '127.0.0.1', port: 0, path: '/page', token: undefined }
    server = new PageServer(
      { ...place, patience },
      { page: async () => ({ type: 'text/plain', body }), refused: () => {} }
    )
    await server.start()
    const { port } = new URL(server.url!)
    return () => {
      const socket = connect(Number(port), '127.0.0.1')
      socket.on('error', () => {})
      open.push(socket)
      return socket
    }
  }

  afterEach(async () => {
    for (const socket of open.splice(0)) socket.destroy()
    await server.stop()
  })

  it('disconnects clients that are silent, send a partial request or do not read [slow]', async () => {
    // The page exceeds the socket buffers of both ends.
    const dial = await serve('x'.repeat(32 * 2 ** 20), 300)
    const requests = ['', ASK.slice(0, 20), ASK]
    // The client never reads.
    for (const text of requests) dial().write(text)
    await until('all were let in', () => accepted.length === requests.length)
    await until('all were given up', () => accepted.every(({ closed }) => closed))
  })

  it('serves one request per connection [slow]', async () => {
    const dial = await serve('page', 10_000)
    const socket = dial()
    socket.write(ASK.repeat(100))
    let response = ''
    socket.on('data', (chunk) => (response += chunk))
    await once(socket, 'close')
    assert.equal(response.match(/200 OK/g)?.length, 1)
  })

  it('ends every connection when it stops, and may be stopped again', async () => {
    const dial = await serve('page', 10_000)
    const socket = dial()
    await once(socket, 'connect')
    socket.resume()
    await Promise.all([once(socket, 'close'), server.stop()])
    await server.stop()
    assert.equal(server.url, undefined)
  })
})
