import assert from 'node:assert/strict'
import { isIP } from 'node:net'
import { multiaddr } from '@multiformats/multiaddr'
import { ConnectionGate } from '../../../src/network/gate/connection-gate.ts'
import { expandUrl, targetOf } from '../../../src/network/websocket/address.ts'
import { proxyFor } from '../../../src/network/websocket/proxy-settings.ts'
import { parses } from '../../../src/node/config/transports.ts'
import type { Target } from './target.ts'

function textTarget(name: string, seeds: string[], accepts: (text: string) => boolean): Target {
  return {
    name,
    seeds: () => seeds.map((seed) => Buffer.from(seed)),
    play: (bytes) => accepts(Buffer.from(bytes).toString())
  }
}

const gate = new ConnectionGate()

export const websockets: readonly Target[] = [
  textTarget(
    'WebSocket addresses',
    ['wss://a.test/b/c%20', 'ws://[::1]:2', '/ip4/10.0.0.1/tcp/1/tls/sni/a/ws/http-path/b'],
    (text) => {
      const address = expandUrl(text) ?? text
      const target = parses(address) ? targetOf(multiaddr(address)) : undefined
      // Both go into HTTP requests.
      if (target !== undefined) assert.doesNotMatch(target.host + target.url.href, /[\s?#]/)
      return target !== undefined
    }
  ),
  textTarget('WebSocket forwarded addresses', ['192.0.2.1:5, [::1]:6, 127.0.0.1'], (text) => {
    const hops = gate.forwardedIps('127.0.0.1', text)
    assert.ok(hops.every((ip) => isIP(ip) > 0 && gate.permitsAddress(ip)))
    return hops.length > 0
  }),
  textTarget('WebSocket proxy variables', ['http://me:a%40@p:1\n.b.test:1,10.0.0.0/30,[fd00::2]'], (text) => {
    const [HTTPS_PROXY, NO_PROXY] = text.split('\n')
    try {
      for (const host of ['a.test', '10.0.0.9', 'fd00::1'])
        proxyFor({ host, port: 1, secure: true }, { HTTPS_PROXY, NO_PROXY })
      return true
    } catch (error) {
      assert.match(String(error), /HTTPS_PROXY must name/)
      return false
    }
  })
]
