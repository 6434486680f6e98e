import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { releaseRoot, SECOND_RELEASE } from '../../scripts/release.ts'
import * as current from '../../src/index.ts'
import { delayProxy } from '../kit/delay-proxy.ts'
import { freePort } from '../kit/free-port.ts'
import { needs } from '../kit/programs.ts'
import { collect } from '../kit/record.ts'
import { until } from '../kit/until.ts'

const PARTS = [...Array(1_000).keys()]

describe('streams on a long link [slow]', () => {
  for (const commit of [undefined, SECOND_RELEASE]) {
    needs('git', 'tar').it(`cross in both directions with the ${commit ? 'second' : 'first'} release`, async () => {
      const release: typeof current = await import(pathToFileURL(join(releaseRoot(commit), 'src/index.ts')).href)
      const port = await freePort()
      using link = await delayProxy(port, 10)
      await using old = await release.createNode({ listen: [`/ip4/127.0.0.1/tcp/${port}`] })
      const bootstrap = [`127.0.0.1:${link.port}/p2p/${old.peerId}`]
      await using node = await current.createNode({ listen: [], bootstrap })
      const handle = { echo: ({ data }: current.Message) => data }
      const agents = [await old.agent('old', { handle }), await node.agent('new', { handle })]
      for (const [i, target] of ['new', 'old'].entries()) {
        await [old, node][i]!.ready({ peers: 1, timeout: 60_000 })
        await until(target, () => agents[i]!.request(target, 0, { type: 'echo' }).then(Boolean, () => false))
        const parts = await collect(agents[i]!.stream(target, ReadableStream.from(PARTS), { type: 'echo' }))
        assert.deepEqual(
          parts.map(({ data }) => data),
          PARTS
        )
      }
    })
  }
})

describe('a large reply to a request that went by QUIC [slow]', () => {
  for (const commit of [undefined, SECOND_RELEASE]) {
    needs('git', 'tar').it(`crosses in both directions with the ${commit ? 'second' : 'first'} release`, async () => {
      const release: typeof current = await import(pathToFileURL(join(releaseRoot(commit), 'src/index.ts')).href)
      const large = randomBytes(200_000)
      const port = await freePort()
      // Only TCP is slow, so small messages take QUIC, while bulk data keeps its preference for TCP.
      using link = await delayProxy(port, 50)
      const quic = '/ip4/127.0.0.1/udp/0/quic-v1'
      const transports = { quic: true }
      await using old = await release.createNode({ listen: [`/ip4/127.0.0.1/tcp/${port}`, quic], transports })
      const bootstrap = [`127.0.0.1:${link.port}/p2p/${old.peerId}`]
      await using node = await current.createNode({ listen: [quic], bootstrap, transports })
      const handlers = { handle: { large: () => large }, receive: () => {} }
      const [there, here] = [await old.agent('old', handlers), await node.agent('new', handlers)]
      for (const one of [old, node]) await one.ready({ peers: 1, timeout: 60_000 })
      await until('QUIC', async () => (await here.send('old', 0)).transport === 'quic')
      const options = { type: 'large', timeout: 60_000 }
      assert.ok(large.equals((await here.request('old', 0, options)).data))
      assert.ok(large.equals((await there.request('new', 0, options)).data))
    })
  }
})
