/** Runs Next.js applications that have the package installed: the one of docs/nextjs.md, and a single route. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { rename } from 'node:fs/promises'
import { join } from 'node:path'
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
  return { port, url: `http://127.0.0.1:${port}`, [Symbol.asyncDispose]: stop }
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

/** Submits the form as a browser without JavaScript does, and follows the job. */
async function checkJob(url: string): Promise<void> {
  const body = new FormData()
  body.set(/name="(\$ACTION_ID_\w+)"/.exec(await (await fetch(url)).text())![1]!, '')
  body.set('topic', 'owls')
  const submitted = await fetch(url, { method: 'POST', body, headers: { origin: url }, redirect: 'manual' })
  const id = submitted.headers.get('location')!.split('=')[1]
  const follow = async (id: unknown, headers = {}) => {
    const events = await (await fetch(`${url}/jobs/${id}`, { headers })).text()
    const updates = Array.from(events.matchAll(/^data: (.*)/gm), ([, data]) => JSON.parse(data!))
    return [updates.map(({ text }) => text).join(''), updates.at(-1).state]
  }
  assert.deepEqual(await follow(id), ['A report on owls', 'succeeded'])
  assert.deepEqual(await follow(id, { 'last-event-id': '2' }), ['on owls', 'succeeded'])
  // The route recognises this error, although another copy of the package has created the node.
  assert.deepEqual(await follow('none'), ['', 'unknown'])
}

/** Writes the page's application, and starts its worker. */
async function startRecipe(app: string) {
  const layout = 'export default ({ children }) => <html><body>{children}</body></html>'
  await writeFiles(app, { ...RECIPE, 'app/layout.js': layout, 'app/probe/route.js': probe(1) })
  const start =
    'node_modules/phoenix-mesh/dist/src/cli/main.js start --expect-voters 1 --data .data --agents ./agents.mjs'
  const worker = await serve(app, (port) => [...start.split(' '), '--listen', `127.0.0.1:${port}`], /talk to it/)
  return { ...worker, variables: { PHOENIX_BOOTSTRAP: `127.0.0.1:${worker.port}` } }
}

export async function checkRecipeInDev(app: string): Promise<void> {
  await using worker = await startRecipe(app)
  await using server = await serveDev(app, worker.variables)
  const before = await post(`${server.url}/probe`)
  assert.equal(before.quic, 'ok')
  await writeFiles(app, {
    'app/mesh.ts': `${RECIPE['app/mesh.ts']}\nexport const edited = true`,
    'app/probe/route.js': probe(2)
  })
  await until('the reload', async () => (await post(`${server.url}/probe`)).edition === 2)
  assert.deepEqual(await post(`${server.url}/probe`), { ...before, edition: 2 })
  await checkJob(server.url)
}

export async function checkRecipeStandalone(app: string): Promise<void> {
  await using worker = await startRecipe(app)
  await using server = await serveStandalone(app, [], worker.variables)
  await checkJob(server.url)
  assert.equal((await post(`${server.url}/probe`)).quic, 'ERR_CONFIG')
}

export async function checkCoreRoute(app: string, mode: 'dev' | 'webpack'): Promise<void> {
  await writeFiles(app, { 'app/job/route.js': ROUTE })
  await using server = await (mode === 'dev' ? serveDev(app) : serveStandalone(app, ['--webpack']))
  assert.deepEqual(await post(`${server.url}/job`), ['on owls', 'ERR_UNSUPPORTED'])
}
