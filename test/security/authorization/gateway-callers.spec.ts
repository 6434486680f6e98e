import assert from 'node:assert/strict'
import { join } from 'node:path'
import { createNode, type Node } from '../../../src/index.ts'
import { callerNames } from '../../../src/security/authorization/caller-identity.ts'
import { Policy } from '../../../src/security/authorization/core/policy.ts'
import type { Rule } from '../../../src/security/authorization/core/types.ts'
import { collect } from '../../kit/record.ts'
import { issueRoles, type RoleIssuer } from '../../kit/roles.ts'
import { until } from '../../kit/until.ts'

const FORBIDDEN = { code: 'ERR_FORBIDDEN' }
const DAILY = { cron: '@daily', agent: 'worker', type: 'work' }
const allow = (action: Rule['action'], from: string, to: string, type?: string): Rule => {
  return { effect: 'allow', action, from, to, type }
}
const RULES = [
  allow('vote', 'voter', 'control-plane'),
  ...['app', 'ops', 'web', '@oauth.>'].map((name) => allow('host', 'web', name)),
  ...['app', '@oauth.>'].map((name) => allow('send', name, 'worker')),
  allow('send', 'web', 'worker', 'work'),
  allow('admin', 'app', 'of-app'),
  allow('notify', 'app', 'worker'),
  ...['ops', '@oauth.root'].map((name) => allow('*', name, 'control-plane'))
]
const tokenOf = (caller: string): string => caller.padEnd(16, '-')

describe('authority: a gateway and its callers', function () {
  this.timeout(60_000)
  let roles: RoleIssuer
  let voter: Node
  let web: Node
  /** Has the gateway's role and no listener, so it names no callers to the leader. */
  let plain: Node

  before(async () => {
    roles = await issueRoles(['voter', 'web'], RULES)
    voter = await createNode({ ...roles.as('voter'), dataDir: join(roles.path, 'data'), controlPlane: { expect: 1 } })
    const options = { ...roles.as('web'), bootstrap: voter.multiaddrs }
    const tokens = Object.fromEntries(['app', 'ops', 'web'].map((name) => [name, tokenOf(name)]))
    web = await createNode({ ...options, transports: { http2: { listen: '127.0.0.1:0', tokens } } })
    plain = await createNode(options)
    await Promise.all([web.ready(), plain.ready()])
  })
  after(async () => {
    await Promise.all([web, plain, voter].map((node) => node.stop({ drain: false })))
    await roles[Symbol.asyncDispose]()
  })

  function http(caller: string, method: string, path: string, body?: object): Promise<Response> {
    const headers = { authorization: `Bearer ${tokenOf(caller)}`, 'content-type': 'application/json' }
    return fetch(`${web.endpoints[0]}/replicated/${path}`, { method, headers, body: JSON.stringify(body) })
  }

  async function assertHidden(caller: string, id: string): Promise<void> {
    for (const [method, path] of Object.entries({ GET: ['', '/result', '/events'], POST: ['/cancel', '/retry'] }))
      for (const end of path) assert.equal((await http(caller, method, `jobs/worker/${id}${end}`)).status, 403, end)
    assert.ok(!(await (await http(caller, 'GET', 'jobs')).text()).includes(`"${id}"`))
  }

  it('keeps a schedule under the name of a caller, and its jobs, from that caller', async () => {
    const often = { ...DAILY, cron: '* * * * * *', type: 'other' }
    assert.equal((await plain.jobs.schedule('old', often)).owner, 'app')
    assert.deepEqual(await (await http('app', 'GET', 'schedules')).json(), { schedules: [] })
    for (const method of ['PUT', 'DELETE'])
      assert.equal((await http('app', method, 'schedules/old', often)).status, 403)
    let id: string | undefined
    await until('a tick', async () => (id = (await web.jobs.schedules())[0]!.lastJob) !== undefined)
    await assertHidden('app', id!)
    assert.equal((await web.jobs.get('worker', id!))!.state, 'waiting')

    assert.equal((await web.jobs.schedule('old', { ...often, cron: '@daily' })).owner, 'app')
    await assert.rejects(web.jobs.schedule('new', often), FORBIDDEN)
    assert.equal((await web.jobs.schedule('old', DAILY)).owner, 'web')
    assert.equal((await http('web', 'DELETE', 'schedules/old')).status, 403)
    assert.equal(await web.jobs.unschedule('old'), true)
  })

  it("keeps a caller's jobs and schedules from the gateway's program, although another caller is an admin", async () => {
    const { id } = (await (await http('app', 'POST', 'jobs/worker?type=work', {})).json()) as { id: string }
    assert.equal((await http('app', 'PUT', 'schedules/of-app', DAILY)).status, 200)
    for (const call of ['get', 'result', 'cancel', 'retry'] as const)
      await assert.rejects(web.jobs[call]('worker', id), FORBIDDEN, call)
    await assert.rejects(web.jobs.schedule('of-app', DAILY), FORBIDDEN)
    await assert.rejects(web.jobs.unschedule('of-app'), FORBIDDEN)
    assert.deepEqual(await web.jobs.schedules(), [])
    assert.ok((await collect(web.jobs.list())).every((job) => job.id !== id))
    assert.equal((await http('ops', 'POST', `jobs/worker/${id}/cancel`)).status, 204)
  })

  it("lets a caller pause its own agent, but not the gateway's program", async () => {
    const status = async (caller: string, agent: string) => (await http(caller, 'PUT', `pauses/${agent}`)).status
    assert.deepEqual(
      [await status('app', 'of-app'), await status('app', 'worker'), await status('web', 'of-app')],
      [200, 403, 403]
    )
    for (const agent of ['of-app', 'control-plane']) await assert.rejects(web.jobs.resume(agent), FORBIDDEN)
    assert.deepEqual(await web.jobs.pauses(), [])
    assert.deepEqual(await (await http('ops', 'DELETE', 'pauses/of-app')).json(), { changed: true })
  })

  it("lets a caller with the notify permission notify another owner's job, but not read it", async () => {
    const sender = await plain.agent('sender')
    const { id } = await sender.send('worker', 1, { durable: 'replicated', type: 'work' })
    const status = async (caller: string) => (await http(caller, 'POST', `jobs/worker/${id}/notify/go`)).status
    assert.deepEqual([await status('app'), await status('web')], [200, 403])
    assert.equal((await http('app', 'GET', `jobs/worker/${id}`)).status, 403)
    assert.equal((await http('app', 'GET', `jobs/worker/${id}?steps=true&data=true`)).status, 403)
    const record = await plain.jobs.get('worker', id, { steps: true })
    assert.partialDeepStrictEqual(record, { unreadNotifications: 1, unread: [{ name: 'go' }] })
    await plain.jobs.cancel('worker', id)
    await plain.jobs.purge({ idPrefix: id })
  })

  it('keeps the jobs of a role from the caller with its name', async () => {
    await using billing = await web.agent('billing')
    await billing.send('worker', {}, { durable: 'replicated', type: 'work', id: 'own' })
    await assertHidden('web', 'own')
    assert.equal((await http('web', 'POST', 'jobs/worker?type=work&id=own', {})).status, 403)
  })

  it("gives the gateway's program no node-wide right of a caller", async () => {
    const group = await web.consensus('control-plane')
    await assert.rejects(group.propose('key', 1), FORBIDDEN)
    await assert.rejects(group.lock('key'), FORBIDDEN)
  })

  it('knows the names of tokens, OAuth users and Erlang nodes, unless an agent has them too', () => {
    const names = ['app', 'team.*', 'shop', '@oauth.>', 'erl@host', 'anonymous', 'other']
    const http2 = { tokens: { app: '', 'team.a': '', shop: '' } }
    const agents = (): { name: string }[] => [{ name: 'shop' }]
    assert.deepEqual(names.filter(callerNames({}, agents)), ['@oauth.>'])
    const others = names.filter((name) => !callerNames({ http2, erlang: {} }, agents)(name))
    assert.deepEqual(others, ['shop', 'other'])
  })

  it("gives a caller with the name of the gateway's role no rights through a wildcard", () => {
    const source = { checksPeers: true, roleOf: () => 'web', isRole: () => true, isExcluded: () => false }
    const allows = (bound: string): boolean =>
      new Policy([allow('host', 'web', bound), allow('send', 'web', 'worker')], 'self', source).decide(
        'send',
        { peer: 'gateway', certificate: 'web' },
        'worker'
      ).allowed
    assert.deepEqual([allows('*'), allows('web')], [false, true])
  })
})
