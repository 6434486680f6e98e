import assert from 'node:assert/strict'
import { multiaddr } from '@multiformats/multiaddr'
import { expandHostPort } from '../../../src/network/dialing/host-port.ts'
import { endpointOf, targetOf } from '../../../src/network/websocket/address.ts'
import { proxyFor } from '../../../src/network/websocket/proxy-settings.ts'
import { resolveConfig } from '../../../src/node/config/config.ts'

const PEER = '/p2p/12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA'

describe('WebSocket addresses', () => {
  it('convert between URLs and multiaddrs', () => {
    for (const [url, address] of Object.entries({
      'ws://a.test': '/dns/a.test/tcp/80/ws',
      'WSS://A.test/': '/dns/a.test/tcp/443/tls/ws',
      'ws://0.0.0.0:0': '/ip4/0.0.0.0/tcp/0/ws',
      'wss://[::1]:80/Mesh': '/ip6/::1/tcp/80/tls/ws/http-path/Mesh',
      'wss://a.test/p2p': '/dns/a.test/tcp/443/tls/ws/http-path/p2p',
      'wss://bücher.test/a/b%2Fc/': '/dns/xn--bcher-kva.test/tcp/443/tls/ws/http-path/a%2Fb%252Fc%2F'
    })) {
      assert.deepEqual([url, url + PEER].map(expandHostPort), [address, address + PEER])
      assert.equal(targetOf(multiaddr(multiaddr(address + PEER).bytes))?.url.href, new URL(url).href)
    }
  })

  it('are refused with advice, and without their credentials', () => {
    const urls = ['ws://', 'ws://a:70000', 'ws://10.0.1', 'wss://a/?b', 'wss://a#b', 'https://a', 'wss://me:secret@a']
    for (const bootstrap of urls) {
      assert.throws(() => resolveConfig({ bootstrap }), { message: /^bootstrap must be a URL such as(?!.*secret)/ })
    }
    assert.throws(() => resolveConfig({ listen: ['wss://0.0.0.0'] }), /listen on ws:\/\/ behind a reverse proxy/)
    assert.throws(() => resolveConfig({ announce: ['ws://0.0.0.0'] }), /specific host/)
  })

  it('are not dialled with an invalid host name', () => {
    for (const name of ['a\r\nb', 'a@b', 'a b']) assert.equal(targetOf(multiaddr(`/dns/${name}/tcp/1/ws`)), undefined)
  })
})

describe('proxy variables', () => {
  const choose = (url: string, env: NodeJS.ProcessEnv) => proxyFor(endpointOf(new URL(url)), env)

  it('select a proxy by scheme', () => {
    const hosts = (env: NodeJS.ProcessEnv) => ['ws://a', 'wss://a'].map((url) => choose(url, env)?.host)
    assert.deepEqual(hosts({ HTTPS_PROXY: 's:1\r', https_proxy: '' }), ['s', 's'])
    assert.deepEqual(hosts({ HTTP_PROXY: 'http://p:1/' }), ['p', undefined])
    assert.deepEqual(hosts({ HTTPS_PROXY: 's:1', https_proxy: 'https://[::2]', http_proxy: 'p' }), ['p', '::2'])
  })

  it('take a password with or without percent-encoding, and never repeat it', () => {
    for (const password of ['1/#@%x', '1%2F%23%40%25x']) {
      const { host, authorization } = choose('wss://a', { HTTPS_PROXY: `me:${password}@p:1` })!
      assert.deepEqual([host, authorization], ['p', `Basic ${btoa('me:1/#@%x')}`])
    }
    for (const HTTPS_PROXY of ['socks5://me:secret@p:1', 'http://me:secret']) {
      assert.throws(() => choose('wss://a', { HTTPS_PROXY }), /HTTPS_PROXY must name(?!.*secret)/)
    }
  })

  it('exempt the hosts in NO_PROXY', () => {
    for (const [host, exempting, others] of [
      [
        'm.ab.test',
        ['*', 'AB.test', '.ab.test', '*.ab.test', 'x, m.ab.test:443,', 'x ab.test'],
        ['b.test', 'ab.test:80', ',', '.']
      ],
      ['10.1.2.3', ['10.1.2.3', '10.1.2.3:443', '10.0.0.0/8'], ['2.3', '10.0.0.0/16', '10.0.0.0/99', '::/0']],
      ['[fd00::1]', ['fd00:0::1', '[fd00::1]:443', 'fd00::/8'], ['fd00::2', '[fd00::1]:80']]
    ] as const) {
      const isDirect = (NO_PROXY: string) => choose(`wss://${host}`, { HTTPS_PROXY: 'p:1', NO_PROXY }) === undefined
      assert.deepEqual([...exempting, ...others].filter(isDirect), exempting)
    }
  })

  it('exempt loopback unless the proxy is on this machine', () => {
    for (const url of ['ws://localhost', 'ws://127.0.0.2', 'wss://[::1]']) {
      assert.equal(choose(url, { HTTPS_PROXY: 'p:1' }), undefined)
      assert.equal(choose(url, { HTTPS_PROXY: '127.0.0.1:1' })?.port, 1)
    }
  })
})
