/** Programs that the package tests run in a project. Each imports `phoenix-mesh`. */

import { fences, readRepositoryFile } from '../kit/markdown.ts'

export const readme = fences(readRepositoryFile('README.md')).find(({ language }) => language === 'ts')!.text

/** The application's own copies of libp2p packages, beside the bundled ones. It is valid TypeScript, in strict mode. */
export const ownModules = `
import { type Libp2p, type PeerId, type Stream, UnsupportedProtocolError } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import { ping, type Ping } from '@libp2p/ping'
import { byteStream } from '@libp2p/utils'
import { webSockets } from '@libp2p/websockets'
import { multiaddr, registry } from '@multiformats/multiaddr'
import { createNode } from 'phoenix-mesh'
import { Uint8ArrayList } from 'uint8arraylist'

registry.addProtocol({ code: 3_145_800, name: 'own' })
const libp2p = { transports: [webSockets()], services: { probe: ping({ protocolPrefix: 'own' }) } }
const listen = ['/ip4/127.0.0.1/tcp/0/ws']
await using first = await createNode({ listen, libp2p })
await using second = await createNode({ listen, libp2p, bootstrap: first.multiaddrs.map((it) => multiaddr(String(it))) })
await second.ready()
await first.agent('echo', { handle: { echo: ({ data }) => data } })
console.log((await (await second.agent('caller')).request('echo', 'ws', { type: 'echo' })).data)

const host: Libp2p = second.libp2p
const peer: PeerId = peerIdFromString(String(first.peerId))
console.log(peer.equals(first.peerId), first.peerId.equals(peer), (await (host.services.probe as Ping).ping(peer)) >= 0)
await first.libp2p.handle('/own/echo', (stream: Stream) => stream.addEventListener('message', ({ data }) => stream.send(data)))
const bytes = byteStream(await host.dialProtocol(peer, '/own/echo'))
await bytes.write(new Uint8ArrayList(Uint8Array.of(1), Uint8Array.of(2)))
console.log((await bytes.read({ bytes: 2 })).subarray().join())
console.log((await host.dialProtocol(peer, '/own/none').catch((error) => error)) instanceof UnsupportedProtocolError)
console.log((await host.dial(multiaddr('/ip4/127.0.0.1/own')).catch((error) => error)).name)
console.log(first.multiaddrs[0] instanceof multiaddr('/').constructor)
`

/** Prints whether a handler runs in the trace that the application started with its own OpenTelemetry API. */
export const ownTracing = `
import { AsyncLocalStorage } from 'node:async_hooks'
import { context, ROOT_CONTEXT, trace } from '@opentelemetry/api'
import { createNode } from 'phoenix-mesh'
const storage = new AsyncLocalStorage()
context.setGlobalContextManager({
  active: () => storage.getStore() ?? ROOT_CONTEXT,
  with: (active, work, self, ...args) => storage.run(active, () => work.apply(self, args))
})
const tracing = { sample: 1, exporter: { export: (spans, done) => done({ code: 0 }) } }
await using node = await createNode({ observability: { tracing } })
await node.agent('traced', { handle: { id: () => trace.getActiveSpan()?.spanContext().traceId } })
const caller = await node.agent('caller')
const parent = { traceId: 'a'.repeat(32), spanId: 'b'.repeat(16), traceFlags: 1 }
const reply = await context.with(trace.setSpanContext(ROOT_CONTEXT, parent), () => caller.request('traced', 0, { type: 'id' }))
console.log(reply.data === parent.traceId)
`

/** Uses the lazily loaded libraries of the core. It has no top-level await, which a CommonJS bundle cannot have. */
export const application = `
import { writeFileSync } from 'node:fs'
import { createNode, MeshError } from 'phoenix-mesh'
async function main() {
  writeFileSync('rules.yaml', 'rules: []')
  await (await createNode({ authority: 'rules.yaml' })).stop()
  const privateNetwork = '/key/swarm/psk/1.0.0/\\n/base16/\\n' + '0'.repeat(64)
  const first = await createNode({ dataDir: './data', privateNetwork, controlPlane: { expect: 1 } })
  await first.agent('echo', { handle: { echo: ({ data }) => data } })
  const transports = { http2: { listen: '127.0.0.1:0' }, implementation: 'stock' }
  const observability = { listen: '127.0.0.1:0' }
  const second = await createNode({ bootstrap: first.multiaddrs, privateNetwork, transports, observability })
  await second.ready()
  const caller = await second.agent('caller')
  console.log((await caller.request('echo', 'secret', { type: 'echo', encrypt: true })).data)
  const pipeline = await second.pipeline('p', { stages: [{ name: 'echo', agent: 'echo' }] })
  for await (const item of pipeline.process(['item'])) console.log(item)
  await first.jobs.schedule('yearly', { cron: '0 0 1 1 *', agent: 'echo', data: 1 })
  const metrics = await (await fetch(second.endpoints.find((url) => url.endsWith('/metrics')))).text()
  console.log(metrics.includes('process_cpu_seconds_total'), (await first.backup('backup.tar.gz')).files > 0)
  const error = await caller.request('echo', 0, { type: 'none' }).catch((error) => error)
  console.log(error instanceof MeshError, error.name)
  await second.stop()
  await first.stop()
}
main()
`

/** Prints "ok" or the error for each optional feature. */
export const optionalFeatures = `
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createNode } from 'phoenix-mesh'
const collector = createServer((request, response) => response.end()).listen(0, '127.0.0.1').unref()
await once(collector, 'listening')
const http2 = { listen: '127.0.0.1:0' }
for (const options of [
  { transports: { http2 }, mcp: { expose: ['*'] } },
  { transports: { http2 }, a2a: { expose: ['*'] } },
  { transports: { quic: true } },
  { observability: { tracing: { exporter: 'http://127.0.0.1:' + collector.address().port } } }
]) {
  console.log(await createNode(options).then((node) => node.stop().then(() => 'ok'), (error) => error.code + ' ' + error.message))
}
`

/** Calls in both directions between a node of each package, over TCP and QUIC. The argument is the core's project. */
export const mixedMesh = `
import * as full from 'phoenix-mesh'
const core = await import(process.argv[2] + '/node_modules/phoenix-mesh-core/dist/src/index.js')
for (const options of [{}, { transports: { quic: true, tcp: false }, listen: ['/ip4/127.0.0.1/udp/0/quic-v1'] }]) {
  await using first = await full.createNode(options)
  await using second = await core.createNode({ ...options, bootstrap: first.multiaddrs })
  await second.ready()
  const handlers = { handle: { echo: ({ data }) => data } }
  const agents = [await first.agent('full', handlers), await second.agent('core', handlers)]
  const call = async (from, to) => (await agents[from].request(to, to, { type: 'echo', encrypt: true })).data
  console.log(await call(0, 'core'), await call(1, 'full'))
}
`
