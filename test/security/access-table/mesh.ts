/** The mesh of the access table: a voter, a gateway with three callers, and a node and a dashboard for each role. */

import { join } from 'node:path'
import { localSession } from '../../../src/cli/session.ts'
import { startDashboard } from '../../../src/dashboard/server.ts'
import type { Context, Message, Node, Payload } from '../../../src/index.ts'
import type { Rule } from '../../../src/security/authorization/core/types.ts'
import { within } from '../../cli/phoenix.ts'
import { RpcClient } from '../../gateways/a2a/kit.ts'
import { type Scope, urlOf } from '../../gateways/mcp/kit.ts'
import { legacyClient } from '../../gateways/mcp/tasks/kit.ts'
import { record } from '../../kit/record.ts'
import { issueRoles } from '../../kit/roles.ts'
import { until } from '../../kit/until.ts'

export const USERS = ['owner', 'other', 'admin'] as const
export type UserName = (typeof USERS)[number]

const allow = (action: Rule['action'], from: string[], ...to: string[]): Rule[] =>
  from.flatMap((one) => to.map((target) => ({ effect: 'allow' as const, action, from: one, to: target })))
/** A user is a role for the API, commands and the dashboard, and a caller for HTTP, MCP and A2A. */
const both = (...users: UserName[]): string[] => users.flatMap((user) => [user, `${user}-caller`])

/** Only the owner may use `private.*`. The other role shares `shared.*`, so there only ownership keeps it out. */
const RULES: Rule[] = [
  ...allow('*', ['voter'], '*'),
  ...allow('host', ['web'], ...USERS.map((user) => `${user}-caller`), 'hosted.>'),
  ...allow('admin', both('admin'), '*'),
  ...(['request', 'send', 'publish', 'subscribe', 'pipeline'] as const).flatMap((action) => [
    ...allow(action, both('owner'), 'private.>'),
    ...allow(action, both('owner', 'other'), 'shared.>')
  ]),
  ...allow('host', both('owner'), 'hosted.>'),
  ...allow('host', [...USERS], 'keeper.>'),
  ...allow('notify', both('other'), 'shared.open'),
  ...allow('state', ['owner'], 'keeper.>'),
  ...(['vote', 'propose', 'read', 'lock', 'gossip', 'limit'] as const).flatMap((action) =>
    allow(action, ['owner'], 'private.>')
  )
]

export type AccessMesh = Awaited<ReturnType<typeof accessMesh>>
export type User = AccessMesh['users'][UserName]

export async function accessMesh(scope: Scope) {
  const roles = scope.use(await issueRoles(['voter', 'web', ...USERS], RULES))
  const dataOf = (role: string): string => join(roles.path, `${role}-data`)
  const limits = { maxRetries: 0 }
  const voter = await scope.node({
    ...roles.as('voter'),
    dataDir: dataOf('voter'),
    controlPlane: { expect: 1 },
    limits
  })
  const events = record(voter.events())
  const hold = (_: Message, { signal }: Context): Promise<unknown> =>
    new Promise((resolve) => signal.addEventListener('abort', resolve))
  const done = (): string => 'done'
  const host = await voter.agent('private.desk', { receive: done, handle: { work: done } })
  await voter.agent('shared.desk', { handle: { work: done } })
  await voter.agent('shared.slow', { handle: { work: [hold, { concurrency: 100 }] } })
  await voter.pipeline('private.line', { stages: [{ name: 'work', agent: 'private.desk' }] })
  const config = { voters: [voter.peerId] }
  await voter.consensus('private.config', config)
  await host.publish('private.news', 1)

  const bootstrap = voter.multiaddrs
  const tokens = Object.fromEntries(USERS.map((user) => [`${user}-caller`, user.padEnd(16, '-')]))
  const workers = Object.fromEntries(USERS.map((user) => [`${user}-caller`, ['hosted.http']]))
  const bridge = { expose: ['private.desk', 'shared.slow'], tasks: 'replicated' } as const
  const transports = { http2: { listen: '127.0.0.1:0', tokens, workers } }
  const web = await scope.node({ ...roles.as('web'), bootstrap, transports, mcp: bridge, a2a: bridge })
  await until('the agents', () => bridge.expose.every((name) => web.agents(name).length > 0))

  async function start(name: UserName) {
    const node = await scope.node({ ...roles.as(name), bootstrap, dataDir: dataOf(name) })
    await node.ready()
    const connect = async () => localSession(node, new AbortController().signal)
    const { url } = scope.use(await startDashboard({ host: '127.0.0.1', port: 0, connect }))
    const token = tokens[`${name}-caller`]!
    const open = async (to: URL, bearer: string, method: string, body?: unknown): Promise<Response> => {
      const headers = { authorization: `Bearer ${bearer}`, 'content-type': 'application/json' }
      const prefer = to.pathname.endsWith('/jobs') && { prefer: 'wait=0' }
      const response = await fetch(to, { method, headers: { ...headers, ...prefer }, body: JSON.stringify(body) })
      if (!response.ok) throw new Error(await response.text())
      return response
    }
    const dashboard = (call: string, params: object = {}): Promise<Response> =>
      open(new URL(`/api/${call}`, url), new URL(url).searchParams.get('token')!, 'POST', params)
    const rpc = (agent: string): RpcClient => new RpcClient(`${web.endpoints[0]}/a2a/${agent}`, token)
    return {
      name,
      node,
      agent: await node.agent('program'),
      group: await node.consensus('private.config', config),
      command: async (words: string): Promise<string> => {
        const { code, stdout, stderr } = await within([...words.split(' '), '--json', '--data', dataOf(name)])
        if (code !== 0) throw new Error(stdout + stderr)
        return stdout
      },
      /** These resolve with the first chunk, so they also serve for endless streams. */
      http: (method: string, path: string, body?: unknown): Promise<string> =>
        open(new URL(path, web.endpoints[0]), token, method, body).then(firstChunk),
      dashboardStream: (call: string, params: object): Promise<string> => dashboard(call, params).then(firstChunk),
      dashboard: async (call: string, params?: object): Promise<Payload> => (await dashboard(call, params)).json(),
      mcp: await legacyClient(scope, urlOf(web), token),
      a2aStream: (agent: string, method: string, params: object): Promise<string> =>
        rpc(agent).post(method, params).then(firstChunk),
      a2a: async (agent: string, method: string, params: object): Promise<Payload> => {
        const result = await rpc(agent).call(method, params)
        if (result.error !== undefined) throw new Error(JSON.stringify(result.error))
        return result
      }
    }
  }
  const [owner, other, admin] = await Promise.all([start('owner'), start('other'), start('admin')])

  /** For actions that only the voter judges: whether the effect shows before the voter reports a refusal. */
  async function takesEffect(node: Node, to: string, effect: () => boolean): Promise<boolean> {
    const isRefused = (): boolean =>
      events.all.some((event) => event.kind === 'forbidden' && event.to === to && event.peer === String(node.peerId))
    await until(`an effect on ${to}, or a refusal`, () => effect() || isRefused())
    return effect()
  }
  return { voter, host: host, users: { owner, other, admin }, takesEffect }
}

async function firstChunk({ body }: Response): Promise<string> {
  for await (const chunk of body ?? []) return Buffer.from(chunk).toString()
  return ''
}
