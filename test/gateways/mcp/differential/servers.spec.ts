import assert from 'node:assert/strict'
import { realpath, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Node } from '../../../../src/index.ts'
import { temporaryFolder } from '../../../kit/folder.ts'
import { needs } from '../../../kit/programs.ts'
import { findProgram } from '../../../kit/search-path.ts'
import { officialProgram, Scope } from '../kit.ts'
import { ANSWERS, EVERYTHING, filesystem, PYTHON, type Step } from './conversations.ts'
import { comparable, withPrefix } from './differences.ts'
import { CLIENTS, directly, host, type Server, throughMesh } from './routes.ts'
import type { Json } from './wire.ts'
import { type Exchange, WireClient } from './wire-client.ts'

interface Subject {
  readonly server: Server
  readonly steps: readonly Step[]
  readonly capabilities: Json
  readonly logLevel: string
  /** A request that the server sends on a timer, during any step. */
  readonly unprompted?: string
}

/** What the host declares. A server may list some tools only for a client with these capabilities. */
const ALL_CAPABILITIES = { sampling: {}, elicitation: { form: {}, url: {} }, roots: {} }

describe('the reference filesystem server, directly and through the mesh [slow]', () => {
  compare(async (scope) => {
    const folder = await realpath(scope.use(await temporaryFolder()).path)
    await writeFile(join(folder, 'logo.png'), Uint8Array.of(137, 80, 0, 255))
    const server = { command: process.execPath, args: [officialProgram('server-filesystem'), folder] }
    return { server, steps: filesystem(folder), capabilities: {}, logLevel: 'debug' }
  })
})

describe('the reference server with every feature, directly and through the mesh [slow]', () => {
  const server = { command: process.execPath, args: [officialProgram('server-everything'), 'stdio'] }
  compare(async () => ({
    server,
    steps: EVERYTHING,
    capabilities: ALL_CAPABILITIES,
    unprompted: 'roots/list',
    logLevel: 'error'
  }))
})

needs('mcp-python').describe('a Python server, directly and through the mesh [slow]', () => {
  compare(async () => {
    const server = { command: findProgram('mcp-python')!, args: [join(import.meta.dirname, 'python-server.py')] }
    return { server, steps: PYTHON, capabilities: ALL_CAPABILITIES, logLevel: 'debug' }
  })
})

/** These servers speak only the 2025 revision, so a direct 2025 client gives the expected answers for every client. */
function compare(prepare: (scope: Scope) => Promise<Subject>): void {
  const shared = new Scope()
  const expected: Exchange[] = []
  let subject: Subject
  let instructions: string | undefined
  let gateway: Node

  async function exchange(client: WireClient, method: string, params?: Json): Promise<Exchange> {
    const { response, requests, notifications } = await client.exchange(method, params)
    const prompted = requests.filter((request) => request.method !== subject.unprompted)
    // The server's timer may ask during any call. That question is withdrawn if the call ends before its answer.
    const isWithdrawal = ({ method }: Json): boolean =>
      method === 'notifications/cancelled' && prompted.length < requests.length
    return { response, requests: prompted, notifications: notifications.filter((each) => !isWithdrawal(each)) }
  }

  before(async () => {
    subject = await prepare(shared)
    await using scope = new Scope()
    const client = scope.use(new WireClient(directly(scope, subject.server), { ...subject, revision: '2025-11-25' }))
    client.answer = ({ method }) => ({ result: ANSWERS[method] })
    instructions = (await client.connect()).instructions
    for (const [method, params] of subject.steps) expected.push(await exchange(client, method, params))
    gateway = await host(shared, subject.server)
  })
  after(() => shared.disposeAsync())

  for (const { revision, transport } of CLIENTS) {
    it(`gives the same answers to a ${revision} client over ${transport}`, async () => {
      await using scope = new Scope()
      const client = scope.use(new WireClient(throughMesh(scope, gateway, transport), { ...subject, revision }))
      client.answer = ({ method }) => ({ result: ANSWERS[method] })
      assert.equal((await client.connect()).instructions, instructions)
      const sameRevision = revision === '2025-11-25'
      for (const [index, [method, params]] of subject.steps.entries()) {
        const step = `${method} ${params?.name ?? params?.uri ?? ''}`
        const actual = comparable(await exchange(client, method, withPrefix(method, params)), sameRevision)
        assert.deepEqual({ [step]: actual }, { [step]: comparable(expected[index]!, sameRevision) })
      }
    })
  }
}
