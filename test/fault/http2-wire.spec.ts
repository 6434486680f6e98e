import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import type { Node } from '../../src/index.ts'
import type { Authority } from '../kit/certificates.ts'
import { Client, EVENT, http2Node, over } from '../kit/http2-node.ts'
import { needs } from '../kit/programs.ts'
import { until } from '../kit/until.ts'

/** Client faults below the HTTP/2 layer. */
needs('openssl').describe('an HTTP/2 server with a stalled client', () => {
  let node: Node
  let url: string
  let trust: Authority

  before(async () => {
    ;({ node, url, trust } = await http2Node({ timeout: 1_000, connections: 1 }))
    await node.agent('worker', {
      handle: {
        async *flood() {
          for (;;) yield new Uint8Array(2 ** 15)
        }
      }
    })
  })
  after(() => node.stop())

  it('frees the slot of a client that stops reading [slow]', async () => {
    const sockets: Socket[] = []
    const wire: Server = createServer((near) => {
      const far = connect(Number(new URL(url).port), '127.0.0.1')
      sockets.push(
        near.on('error', () => {}),
        far.on('error', () => {})
      )
      near.pipe(far).pipe(near)
    })
    await once(wire.listen(0, '127.0.0.1'), 'listening')
    const most = 2 ** 30
    const settings = { initialWindowSize: most }
    using client = new Client(`https://127.0.0.1:${(wire.address() as AddressInfo).port}`, trust.ca, { settings })
    await once(client.session, 'remoteSettings')
    client.session.setLocalWindowSize(most)
    const headers = { ...EVENT, 'ce-type': 'flood', 'content-type': 'application/json' }
    const stream = client.session.request({ ':method': 'POST', ':path': '/agents/worker/streams', ...headers })
    stream.on('error', () => {}).end('1')
    await once(stream, 'response')
    for (const socket of sockets) socket.unpipe().pause()
    await until('another to get in', async () => {
      using other = new Client(url, trust.ca)
      return await Promise.race([
        once(other.session, 'remoteSettings').then(() => true),
        over(other.session).then(() => false)
      ])
    })
    for (const socket of sockets) socket.destroy()
    wire.close()
  })

  it('stops without waiting for a silent client', async () => {
    const own = await http2Node({}, { limits: { handshakeTimeout: 120_000 } })
    const silent = connect(Number(new URL(own.url).port), '127.0.0.1').on('error', () => {})
    await once(silent, 'connect')
    await own.node.stop()
    await over(silent.resume())
  })
})
