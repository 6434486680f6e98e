/** Programs that the package tests run in a project. Each imports `phoenix-mesh`. */

import { fences, readRepositoryFile } from '../kit/markdown.ts'

const firstProgram = (page: string): string =>
  fences(readRepositoryFile(page)).find(({ language }) => language === 'ts')!.text

export const readme = firstProgram('README.md')
/** A job that outlives its submitter and its first worker. It has a data folder. */
export const redeployedJob = firstProgram('docs/comparison.md')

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
  const server = await createNode({ listen: ['ws://127.0.0.1:0'] })
  const client = await createNode({ listen: [], bootstrap: server.multiaddrs })
  await client.ready()
  await client.stop()
  await server.stop()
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

/** Prints the native libraries that a node has loaded. */
export const nativeCode = `
import { createNode } from 'phoenix-mesh'
const node = await createNode({ privateNetwork: '/key/swarm/psk/1.0.0/\\n/base16/\\n' + '0'.repeat(64) })
await node.stop()
const loaded = process.report.getReport().sharedObjects.filter((path) => path.endsWith('.node'))
console.log(loaded.map((path) => /sodium-native/.exec(path)).sort().join())
`

/** Prints the path of the first export that a gRPC collector receives. */
export const grpcExport = `
import { once } from 'node:events'
import { createServer } from 'node:http2'
import { createNode } from 'phoenix-mesh'
const collector = createServer((request, response) => response.end()).listen(0, '127.0.0.1')
await once(collector, 'listening')
const exported = once(collector, 'request')
process.env.OTEL_EXPORTER_OTLP_ENDPOINT = 'http://127.0.0.1:' + collector.address().port
process.env.OTEL_EXPORTER_OTLP_PROTOCOL = 'grpc'
const node = await createNode({ observability: { tracing: { sample: 1 } } })
await (await node.agent('echo', { handle: { echo: () => 1 } })).request('echo', 1, { type: 'echo' })
await node.stop()
console.log((await exported)[0].url)
process.exit()
`

/** Valid in a CommonJS project. Compiled and run, it prints "true function". */
export const commonJs = `
import { createNode, MeshError } from 'phoenix-mesh'
import { atom } from 'phoenix-mesh/protocols/distributed-erlang'
import { createMesh } from 'phoenix-mesh/testing'
// @ts-expect-error a configuration key that does not exist
createNode({ nonsense: 1 }).catch((error) => console.log(error instanceof MeshError, typeof atom))
// @ts-expect-error not a number of nodes
export const mesh = () => createMesh({ nodes: 'two' })
`

export const withAi = `
import { durable } from 'phoenix-mesh/ai'
// @ts-expect-error not a context
export const misuse = () => durable(1)
console.log(typeof durable)
`

/** The body of a Jest test file. It needs `createMesh`. */
export const jestTest = `
test('a job', async () => {
  const mesh = await createMesh({ nodes: [{ controlPlane: { expect: 1 } }, {}], disks: true })
  await mesh.nodes[1].agent('worker', { receive: ({ data }, ctx) => ctx.step('add', () => ({ n: data.n + 1 })) })
  const { id } = await (await mesh.nodes[0].agent('web')).send('worker', { n: 1 }, { durable: 'replicated' })
  expect(await mesh.nodes[0].jobs.result('worker', id)).toEqual({ n: 2 })
  await mesh[Symbol.asyncDispose]()
}, 60_000)
`
