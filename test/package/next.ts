/** Runs Next.js applications that have the package installed: the one of docs/nextjs.md, and a single route. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cp, rename } from 'node:fs/promises'
import { join } from 'node:path'
import { mockProvider, type Reply } from '../ai/provider.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { freePort } from '../kit/free-port.ts'
import { fences, readRepositoryFile } from '../kit/markdown.ts'
import { until } from '../kit/until.ts'
import { env, runIn, writeFiles } from './run.ts'

export const NEXT_PACKAGES = [
  'next@16',
  'react@19',
  'react-dom@19',
  'typescript@5.9',
  '@types/node@24',
  '@types/react@19'
]
/** The provider and the SDK have the versions that the other tests use. */
export const CHAT_PACKAGES = [
  ...['ai', '@ai-sdk/openai', 'zod'].map(
    (name) => `${name}@${JSON.parse(readRepositoryFile(`node_modules/${name}/package.json`)).version}`
  ),
  '@ai-sdk/react@4'
]
const PHOENIX = 'node_modules/phoenix-mesh/dist/src/cli/main.js'
const NEXT = 'node_modules/next/dist/bin/next'
const STANDALONE = { 'next.config.mjs': "export default { output: 'standalone' }" }

/** The blocks of the page whose first line names a file. */
const RECIPE = Object.fromEntries(
  fences(readRepositoryFile('docs/nextjs.md')).flatMap(({ text }) => {
    const name = /^\/\/ (\S+)\n/.exec(text)?.[1]
    return name === undefined ? [] : [[name, text]]
  })
)

/** Reports the application's node, and the outcome of starting one with QUIC. */
const probe = (edition: number) => `
import { createNode } from 'phoenix-mesh'
import { mesh } from '../mesh'
export async function POST() {
  const quic = await createNode({ transports: { quic: true } }).then((node) => node.stop().then(() => 'ok'), (error) => error.code)
  return Response.json({ edition: ${edition}, peer: String((await mesh()).node.peerId), quic })
}
`

/** Runs a job between two nodes, and reports the error of a feature that the core package omits. */
const ROUTE = `
import { createNode } from 'phoenix-mesh'
export async function POST() {
  const voter = await createNode({ dataDir: './data', controlPlane: { expect: 1 } })
  await voter.agent('writer', { receive: ({ data }, ctx) => ctx.step('write', () => 'on ' + data) })
  const node = await createNode({ bootstrap: voter.multiaddrs })
  const { id } = await (await node.agent('web')).send('writer', 'owls', { durable: 'replicated' })
  const result = await node.jobs.result('writer', id)
  await node.stop()
  await voter.stop()
  const error = await createNode({ transports: { http2: { listen: '127.0.0.1:0' } }, mcp: { expose: ['*'] } }).catch((error) => error)
  return Response.json([result, error.code])
}
`

/** Starts a server on a free port, and waits until its output matches `ready`. */
async function serve(cwd: string, args: (port: number) => string[], ready: RegExp, variables = {}) {
  const port = await freePort()
  const child = spawn(process.execPath, args(port), {
    cwd,
    env: { ...env, ...variables, PORT: String(port), HOSTNAME: '127.0.0.1' }
  })
  const ended = once(child, 'exit')
  let output = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text))
  const stop = async () => {
    child.kill()
    await ended
  }
  await until('a server', () => ready.test(output) || child.exitCode !== null).catch(stop)
  assert.ok(child.exitCode === null && !child.killed, output)
  return { port, url: `http://127.0.0.1:${port}`, output: () => output, [Symbol.asyncDispose]: stop }
}

const serveDev = (app: string, variables = {}) =>
  serve(app, () => [NEXT, 'dev', '--hostname', '127.0.0.1'], /Ready in/, variables)

/** Builds the application without warnings, and serves its standalone output from another folder. */
async function serveStandalone(app: string, flags: string[], variables = {}) {
  await using stack = new AsyncDisposableStack()
  await writeFiles(app, STANDALONE)
  assert.match(await runIn(app, process.execPath, NEXT, 'build', ...flags), /Compiled successfully/)
  const moved = join(stack.use(await temporaryFolder()).path, 'standalone')
  await rename(join(app, '.next/standalone'), moved)
  await rename(join(app, '.next/static'), join(moved, '.next/static'))
  // A bundle can hold the absolute paths of installed files, which a deployment does not have.
  await rename(join(app, 'node_modules'), join(app, 'hidden'))
  stack.defer(() => rename(join(app, 'hidden'), join(app, 'node_modules')))
  const { url } = stack.use(await serve(moved, () => ['server.js'], /Ready in/, variables))
  const server = Object.assign(stack.move(), { url })
  return server
}

async function post(url: string) {
  const response = await fetch(url, { method: 'POST' })
  return response.ok ? JSON.parse(await response.text()) : assert.fail(await response.text())
}

/** Answers one turn without a browser. */
async function checkTurn({ replies }: Backend, url: string): Promise<void> {
  replies.push({ tokens: ['Try ', 'sencha.'] })
  const api = `${url}/api/chat/plain`
  const body = JSON.stringify({ messages: [{ id: 'q', role: 'user', parts: [{ type: 'text', text: 'Which tea?' }] }] })
  const response = await fetch(api, { method: 'POST', headers: { 'content-type': 'application/json' }, body })
  assert.equal(response.headers.get('content-encoding'), null)
  assert.match(await response.text(), /sencha/)
  assert.match(await (await fetch(`${url}/chat/plain`)).text(), /<p>Try sencha\.<\/p>/)
  assert.equal((await fetch(api)).status, 204)
}

export type Backend = Awaited<ReturnType<typeof startBackend>>

/** Writes the page's application, and starts a voter and a provider that gives the queued `replies`. */
async function startBackend(app: string, workers = app) {
  await using stack = new AsyncDisposableStack()
  const layout = 'export default ({ children }) => <html><body>{children}</body></html>'
  await writeFiles(app, { ...RECIPE, 'app/layout.js': layout, 'app/probe/route.js': probe(1) })
  const replies: Reply[] = []
  const provider = stack.use(await mockProvider(() => replies.shift() ?? { status: 400 }))
  const { path } = stack.use(await temporaryFolder())
  const start = (flags: string[], variables = {}) =>
    serve(workers, (port) => [PHOENIX, 'start', ...flags, '--listen', `127.0.0.1:${port}`], /talk to it/, variables)
  const voter = stack.use(await start(['--expect-voters', '1', '--data', join(path, 'voter')]))
  const variables = { PHOENIX_BOOTSTRAP: `127.0.0.1:${voter.port}`, DATABASE: join(path, 'chat.db') }
  const backend = Object.assign(stack.move(), {
    replies,
    requests: provider.requests,
    variables,
    /** Starts a worker with these instructions for the model. */
    async deploy(instructions = 'You sell tea.') {
      await writeFiles(workers, {
        'agents.mjs': RECIPE['agents.mjs']!.replace('You sell tea.', instructions),
        'db.mjs': RECIPE['db.mjs']!
      })
      const flags = ['--bootstrap', variables.PHOENIX_BOOTSTRAP, '--agents', './agents.mjs']
      const openai = { OPENAI_BASE_URL: provider.url, OPENAI_API_KEY: 'test' }
      return start(flags, { DATABASE: variables.DATABASE, ...openai })
    }
  })
  return backend
}

export async function checkRecipeInDev(app: string): Promise<void> {
  await using backend = await startBackend(app)
  await using _worker = await backend.deploy()
  await using server = await serveDev(app, backend.variables)
  const before = await post(`${server.url}/probe`)
  assert.equal(before.quic, 'ok')
  await writeFiles(app, {
    'app/mesh.ts': `${RECIPE['app/mesh.ts']}\nexport const edited = true`,
    'app/probe/route.js': probe(2)
  })
  await until('the reload', async () => (await post(`${server.url}/probe`)).edition === 2)
  assert.deepEqual(await post(`${server.url}/probe`), { ...before, edition: 2 })
  await checkTurn(backend, server.url)
}

/** Serves the page's application from standalone output, without a worker. */
export async function startStandalone(app: string) {
  await using stack = new AsyncDisposableStack()
  // The application's own packages are hidden while its server runs.
  const workers = stack.use(await temporaryFolder()).path
  await cp(join(app, 'node_modules'), join(workers, 'node_modules'), { recursive: true, verbatimSymlinks: true })
  const backend = stack.use(await startBackend(app, workers))
  const { url } = stack.use(await serveStandalone(app, [], backend.variables))
  const site = Object.assign(stack.move(), { backend, url })
  return site
}

export async function checkRecipeStandalone(backend: Backend, url: string): Promise<void> {
  await using _worker = await backend.deploy()
  await checkTurn(backend, url)
  assert.equal((await post(`${url}/probe`)).quic, 'ERR_CONFIG')
}

export async function checkCoreRoute(app: string, mode: 'dev' | 'webpack'): Promise<void> {
  await writeFiles(app, { 'app/job/route.js': ROUTE })
  await using server = await (mode === 'dev' ? serveDev(app) : serveStandalone(app, ['--webpack']))
  assert.deepEqual(await post(`${server.url}/job`), ['on owls', 'ERR_UNSUPPORTED'])
}
