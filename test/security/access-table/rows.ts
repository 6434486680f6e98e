/** Who may do what, by which way in. */

import type { Call as JobCall } from '../../../protocols/replicated-jobs/messages.ts'
import type { Call as TopicCall } from '../../../protocols/replicated-topics/messages.ts'
import type { Action } from '../../../src/security/authorization/core/types.ts'
import { messageOf } from '../../gateways/a2a/kit.ts'
import { collect } from '../../kit/record.ts'
import { until } from '../../kit/until.ts'
import type { AccessMesh, User, UserName } from './mesh.ts'

export const WAYS = ['api', 'command', 'http', 'mcp', 'a2a', 'dashboard'] as const
export type Way = (typeof WAYS)[number]
export type Operation = `rule ${Action}` | `jobs ${JobCall['op']}` | `topics ${TopicCall['op']}`

/** `id` is new for each attempt, and names what `given` has made. A refusal throws, or resolves with false. */
export type Attempt = (user: User, id: string, mesh: AccessMesh) => unknown
/** The way has no such action. */
export const NONE = 'none'

export interface Row extends Record<Way, Attempt | typeof NONE> {
  /** The calls that an allowed attempt makes. A refused one ends at the first. */
  readonly covers: readonly Operation[]
  readonly allowed: readonly UserName[]
  readonly allowedBy?: Partial<Record<Way, readonly UserName[]>>
  /** Makes the owner's object. It resolves with the object's id, if that is not `id`. */
  readonly given?: (owner: User, id: string, way: Way, mesh: AccessMesh) => Promise<string | undefined>
}

/** Only nodes make these calls to each other, so the named tests make them on a raw link. */
export const BETWEEN_NODES: Partial<Record<Operation, string>> = {
  'jobs report': 'test/attacks/job-calls.spec.ts',
  'jobs follow': 'test/attacks/job-calls.spec.ts',
  'jobs steps': 'test/attacks/job-calls.spec.ts',
  'jobs inbox': 'test/attacks/job-calls.spec.ts',
  'jobs notified': 'test/attacks/job-calls.spec.ts',
  'jobs acquire': 'test/attacks/job-calls.spec.ts',
  'jobs proceed': 'test/attacks/job-calls.spec.ts',
  'jobs wake': 'test/attacks/job-calls.spec.ts',
  'jobs discard': 'test/attacks/job-calls.spec.ts',
  'jobs settling': 'test/attacks/job-calls.spec.ts',
  'jobs takeover': 'test/attacks/job-calls.spec.ts',
  'jobs pages': 'test/attacks/job-calls.spec.ts',
  'jobs resync': 'test/attacks/job-calls.spec.ts',
  'topics letter': 'test/attacks/topic-calls.spec.ts',
  'topics pages': 'test/attacks/topic-calls.spec.ts',
  'topics replay': 'test/attacks/topic-calls.spec.ts'
}

const OWNER = ['owner'] as const
const OWNER_AND_ADMIN = ['owner', 'admin'] as const
/** A task's id is valid only for the caller that created it. */
const TASKS = { mcp: OWNER, a2a: OWNER }
const WORK = { type: 'work' }
const REPLICATED = { ...WORK, durable: 'replicated' } as const
const DAILY = { ...WORK, cron: '@yearly', agent: 'shared.desk' }
const JOBS = '/replicated/jobs'
const LIMITS = '/replicated/limits'
const NOW = { returnImmediately: true }

const has = (found: unknown, id: string): boolean => JSON.stringify(found).includes(id)
const skill = (configuration?: object): object => messageOf('text', { metadata: { skill: 'work' } }, configuration)
const group = (id: string) => ({ queue: id, pattern: `shared.${id}` })
const sendParameters = (kind: string): object => ({ ...WORK, agent: 'private.desk', kind, data: '1', timeout: 30_000 })

/** A job that waits for ever, or one that has succeeded or is cancelled. Under MCP and A2A it is a running task. */
function job(state: 'waiting' | 'succeeded' | 'cancelled'): NonNullable<Row['given']> {
  const agent = state === 'succeeded' ? 'shared.desk' : 'shared.absent'
  return async (owner, id, way, { voter }) => {
    if (way === 'mcp') return owner.mcp.start('shared_slow_work')
    if (way === 'a2a') return (await owner.a2a('shared.slow', 'SendMessage', skill(NOW))).id
    if (way === 'http') await owner.http('POST', `${JOBS}/${agent}?type=work&id=${id}`, 1)
    else await owner.agent.send(agent, 1, { ...REPLICATED, id })
    if (state === 'succeeded') await voter.jobs.result(agent, id)
    if (state === 'cancelled') await voter.jobs.cancel(agent, id)
  }
}

const schedule: Row['given'] = async (owner, id, way) => {
  await (way === 'http' ? owner.http('PUT', `/replicated/schedules/${id}`, DAILY) : owner.node.jobs.schedule(id, DAILY))
  return undefined
}

const limit: Row['given'] = async (_, id, __, { voter }) =>
  void (await voter.jobs.limit({ agent: `shared.${id}` }, { concurrency: 1 }))

const position: Row['given'] = async ({ agent }, id) => {
  await using member = agent.subscribe(`shared.${id}`, { queue: id, durable: 'replicated' })
  await member.ready
  return undefined
}

/** A good publication goes first, because a group that fails everything is probed instead. */
const letter: Row['given'] = async ({ agent, node }, id) => {
  await using member = agent.subscribe(`shared.${id}`, { queue: id, durable: 'replicated' })
  await member.ready
  await agent.publish(`shared.${id}`, 'good', REPLICATED)
  await agent.publish(`shared.${id}`, 'bad', { ...REPLICATED, id })
  const work = async (): Promise<void> => {
    for await (const { data } of member) if (data === 'bad') throw new Error('on purpose')
  }
  await work().catch(() => {})
  await until('the dead letter', async () => (await collect(node.deadLetters.list({ id }))).length > 0)
  return undefined
}

/** The dashboard monitors the mesh only while a page asks for snapshots. */
async function observe({ dashboard }: User, call: string, params?: object): Promise<unknown> {
  await dashboard('snapshot', { viewer: 'test' })
  return dashboard(call, params)
}

const ONLY_API = { command: NONE, http: NONE, mcp: NONE, a2a: NONE, dashboard: NONE } as const
const NO_GATEWAY = { http: NONE, mcp: NONE, a2a: NONE } as const
const NO_TASK = { mcp: NONE, a2a: NONE } as const

export const ROWS: Record<string, Row> = {
  request: {
    covers: ['rule request'],
    allowed: OWNER,
    api: ({ agent }) => agent.request('private.desk', 1, WORK),
    command: ({ command }) => command('request private.desk 1 --type work'),
    http: ({ http }) => http('POST', '/agents/private.desk/requests?type=work', 1),
    mcp: async ({ mcp }) => !(await mcp.client.callTool({ name: 'private_desk_work', arguments: {} })).isError,
    a2a: async ({ a2a }) => has(await a2a('private.desk', 'SendMessage', skill()), 'done'),
    dashboard: async (user) => has(await user.dashboardStream('send', sendParameters('request')), 'done')
  },
  send: {
    covers: ['rule send'],
    allowed: OWNER,
    api: ({ agent }) => agent.send('private.desk', 1),
    command: ({ command }) => command('send private.desk 1'),
    http: ({ http }) => http('POST', '/agents/private.desk/messages', 1),
    ...NO_TASK,
    dashboard: async (user) =>
      !has(await user.dashboardStream('send', { ...sendParameters('message'), type: undefined }), 'ERR_')
  },
  publish: {
    covers: ['rule publish'],
    allowed: OWNER,
    api: ({ agent }) => agent.publish('private.notes', 1),
    command: ({ command }) => command('publish private.notes 1'),
    http: ({ http }) => http('POST', '/topics/private.notes', 1),
    ...NO_TASK,
    dashboard: NONE
  },
  'publish to the replicated log': {
    covers: ['topics publish'],
    allowed: OWNER,
    api: ({ agent }) => agent.publish('private.notes', 1, REPLICATED),
    command: ({ command }) => command('publish private.notes 1 --replicated'),
    http: ({ http }) => http('POST', '/topics/private.notes?durable=replicated', 1),
    ...NO_TASK,
    dashboard: NONE
  },
  subscribe: {
    covers: ['rule subscribe', 'topics locate', 'topics fetch', 'topics watch'],
    allowed: OWNER,
    api: async ({ agent }) => {
      await using news = agent.subscribe('private.news', { from: 'start' })
      return await news[Symbol.asyncIterator]().next()
    },
    command: ({ command }) => command('subscribe private.news --from start --count 1'),
    http: ({ http }) => http('GET', '/topics/private.news'),
    ...NO_TASK,
    dashboard: async (user) => has(await user.dashboardStream('tail', { pattern: 'private.news' }), 'ready')
  },
  host: {
    covers: ['rule host'],
    allowed: OWNER,
    ...ONLY_API,
    api: async ({ node }, id, { voter, takesEffect }) => {
      await using _ = await node.agent(`hosted.${id}`, { receive: () => {} })
      return await takesEffect(node, `hosted.${id}`, () => voter.agents(`hosted.${id}`).length > 0)
    },
    http: ({ http }) => http('POST', '/agents/hosted.http/jobs')
  },
  'feed a pipeline': {
    covers: ['rule pipeline'],
    allowed: OWNER,
    api: ({ node }) => node.pipelines.get('private.line').send(1),
    ...ONLY_API
  },
  vote: {
    covers: ['rule vote'],
    allowed: OWNER,
    api: async ({ node }, id, { voter, takesEffect }) => {
      const options = { voters: [voter.peerId, node.peerId] }
      const [own] = await Promise.all([voter, node].map((one) => one.consensus(`private.${id}`, options)))
      return takesEffect(node, `private.${id}`, () => own!.status().leader !== undefined)
    },
    ...ONLY_API
  },
  propose: { covers: ['rule propose'], allowed: OWNER, api: ({ group }) => group.propose('key', 1), ...ONLY_API },
  read: { covers: ['rule read'], allowed: OWNER, api: ({ group }) => group.read('key'), ...ONLY_API },
  lock: { covers: ['rule lock'], allowed: OWNER, api: ({ group }, id) => group.lock(id), ...ONLY_API },
  'use coordinated state': {
    covers: ['rule state'],
    allowed: OWNER,
    api: async ({ node }, id) => {
      await using keeper = await node.agent(`keeper.${id}`, { coordinated: true })
      return await keeper.state.get('key')
    },
    ...ONLY_API
  },
  'share a rate limit': {
    covers: ['rule limit'],
    allowed: OWNER,
    api: ({ node }, id) => node.rateLimits.create(`private.${id}`, { capacity: 1, refillRate: 1, distributed: true }),
    ...ONLY_API
  },
  gossip: {
    covers: ['rule gossip'],
    allowed: OWNER,
    ...ONLY_API,
    api: ({ node }) => node.gossip.spread('private.rumour', 1),
    command: ({ command }) => command('gossip spread private.rumour 1')
  },
  'administer a group': {
    covers: ['rule admin'],
    allowed: ['admin'],
    ...ONLY_API,
    api: ({ group }) => group.snapshot(),
    command: ({ command }) => command('consensus snapshot private.config')
  },

  'submit a job': {
    covers: ['jobs submit'],
    allowed: OWNER,
    api: ({ agent }) => agent.send('private.desk', 1, REPLICATED),
    command: ({ command }) => command('send private.desk 1 --replicated'),
    http: ({ http }) => http('POST', `${JOBS}/private.desk`, 1),
    mcp: ({ mcp }) => mcp.start('private_desk_work'),
    a2a: ({ a2a }) => a2a('private.desk', 'SendMessage', skill(NOW)),
    dashboard: NONE
  },
  'submit a job for a tenant': {
    covers: ['jobs submit'],
    allowed: OWNER,
    ...ONLY_API,
    api: ({ agent }, tenant) => agent.send('private.desk', 1, { ...REPLICATED, tenant }),
    command: ({ command }, tenant) => command(`send private.desk 1 --replicated --tenant ${tenant}`),
    http: ({ http }, tenant) => http('POST', `${JOBS}/private.desk?tenant=${tenant}`, 1)
  },
  ...Object.fromEntries(
    (['skip', 'replace', 'restart'] as const).map((onKey): [string, Row] => [
      `meet a job with onKey "${onKey}"`,
      {
        covers: ['jobs submit'],
        allowed: OWNER,
        given: async ({ agent }, id) => void (await agent.send('shared.keyed', 1, { ...REPLICATED, id, key: id })),
        ...ONLY_API,
        api: async ({ agent }, id, { voter }) => {
          const receipt = await agent.send('shared.keyed', 2, { ...REPLICATED, key: id, onKey })
          return receipt.id === id || (await voter.jobs.get('shared.keyed', id))!.state === 'cancelled'
        }
      }
    ])
  ),
  "repeat a job's id": {
    covers: ['jobs submit'],
    allowed: OWNER,
    given: job('waiting'),
    api: ({ agent }, id) => agent.send('shared.absent', 1, { ...REPLICATED, id }),
    command: ({ command }, id) => command(`send shared.absent 1 --replicated --type work --id ${id}`),
    http: ({ http }, id) => http('POST', `${JOBS}/shared.absent?type=work&id=${id}`, 1),
    ...NO_TASK,
    dashboard: NONE
  },
  'read a job': {
    covers: ['jobs get'],
    allowed: OWNER_AND_ADMIN,
    allowedBy: TASKS,
    given: job('waiting'),
    api: async ({ node }, id) => has(await node.jobs.get('shared.absent', id), id),
    command: ({ command }, id) => command(`jobs show shared.absent ${id}`),
    http: ({ http }, id) => http('GET', `${JOBS}/shared.absent/${id}`),
    mcp: ({ mcp }, id) => mcp.tasks.getTask(id),
    a2a: ({ a2a }, id) => a2a('shared.slow', 'GetTask', { id }),
    dashboard: async (user, id) => has(await user.dashboard('job', { agent: 'shared.absent', id }), id)
  },
  "wait for a job's result": {
    covers: ['jobs poll'],
    allowed: OWNER_AND_ADMIN,
    given: job('succeeded'),
    api: ({ node }, id) => node.jobs.result('shared.desk', id),
    command: ({ command }, id) => command(`jobs result shared.desk ${id}`),
    http: ({ http }, id) => http('GET', `${JOBS}/shared.desk/${id}/events`),
    mcp: async ({ mcp }, _, { users }) => mcp.result(await users.owner.mcp.start('private_desk_work')),
    a2a: async ({ a2aStream }, id) => has(await a2aStream('shared.slow', 'SubscribeToTask', { id }), 'TASK_STATE'),
    allowedBy: TASKS,
    dashboard: NONE
  },
  'wait for an unfinished job': {
    covers: ['jobs wait'],
    allowed: OWNER_AND_ADMIN,
    given: async ({ agent }, id) => void (await agent.send('shared.desk', 1, { ...REPLICATED, id, delay: 100 })),
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.result('shared.desk', id)
  },
  'list jobs': {
    covers: ['jobs list'],
    allowed: OWNER_AND_ADMIN,
    allowedBy: TASKS,
    given: job('waiting'),
    api: async ({ node }, id) => has(await collect(node.jobs.list()), id),
    command: async ({ command }, id) => has(await command('jobs list'), id),
    http: async ({ http }, id) => has(await http('GET', `${JOBS}?agent=shared.absent&limit=1`), id),
    mcp: async ({ mcp }, id) => has(await mcp.tasks.listTasks(), id),
    a2a: async ({ a2a }, id) => has(await a2a('shared.slow', 'ListTasks', {}), id),
    dashboard: async (user, id) => has(await user.dashboard('jobs'), id)
  },
  'count jobs': {
    covers: ['jobs counts'],
    allowed: OWNER_AND_ADMIN,
    given: job('waiting'),
    api: async ({ node }) => has(await node.jobs.counts(), 'shared.absent'),
    command: async ({ command }) => has(await command('jobs'), 'shared.absent'),
    http: async ({ http }) => has(await http('GET', '/replicated/counts'), 'shared.absent'),
    ...NO_TASK,
    dashboard: async (user) => has(await user.dashboard('jobCounts'), 'shared.absent')
  },
  /** Each attempt has an agent of its own, because only the largest tenants are shown. */
  'count the jobs of each tenant': {
    covers: ['jobs counts'],
    allowed: ['admin'],
    given: async ({ agent, http }, id, way) => {
      if (way === 'http') await http('POST', `${JOBS}/shared.${id}?tenant=tenant-${id}`, 1)
      else await agent.send(`shared.${id}`, 1, { ...REPLICATED, tenant: `tenant-${id}` })
      return `tenant-${id}`
    },
    api: async ({ node }, tenant) => has(await node.jobs.counts(), tenant),
    command: async ({ command }, tenant) => has(await command('jobs counts'), tenant),
    http: async ({ http }, tenant) => has(await http('GET', '/replicated/counts'), tenant),
    ...NO_TASK,
    dashboard: async (user, tenant) => has(await user.dashboard('jobCounts'), tenant)
  },
  "list a tenant's jobs": {
    covers: ['jobs list'],
    allowed: OWNER_AND_ADMIN,
    given: async ({ agent }, id) => void (await agent.send('shared.absent', 1, { ...REPLICATED, tenant: id })),
    ...ONLY_API,
    api: async ({ node }, tenant) => has(await collect(node.jobs.list({ tenant })), tenant)
  },
  'cancel a job': {
    covers: ['jobs cancel'],
    allowed: OWNER_AND_ADMIN,
    allowedBy: TASKS,
    given: job('waiting'),
    api: ({ node }, id) => node.jobs.cancel('shared.absent', id),
    command: ({ command }, id) => command(`jobs cancel shared.absent ${id}`),
    http: ({ http }, id) => http('POST', `${JOBS}/shared.absent/${id}/cancel`),
    mcp: ({ mcp }, id) => mcp.tasks.cancelTask(id),
    a2a: ({ a2a }, id) => a2a('shared.slow', 'CancelTask', { id }),
    dashboard: (user, id) => user.dashboard('cancelJob', { agent: 'shared.absent', id })
  },
  'notify a job': {
    covers: ['jobs notify'],
    allowed: OWNER_AND_ADMIN,
    given: job('waiting'),
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.notify('shared.absent', id, 'go'),
    command: ({ command }, id) => command(`jobs notify shared.absent ${id} go`),
    http: ({ http }, id) => http('POST', `${JOBS}/shared.absent/${id}/notify/go`),
    dashboard: (user, id) =>
      user.dashboard('notifyJob', { agent: 'shared.absent', id, name: 'go', data: '', notificationId: id })
  },
  'notify a job under a rule for its agent': {
    covers: ['rule notify'],
    allowed: ['owner', 'other', 'admin'],
    given: async ({ agent }, id) => void (await agent.send('shared.open', 1, { ...REPLICATED, id })),
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.notify('shared.open', id, 'go')
  },
  'retry a job': {
    covers: ['jobs retry'],
    allowed: OWNER_AND_ADMIN,
    given: job('cancelled'),
    api: ({ node }, id) => node.jobs.retry('shared.absent', id),
    command: ({ command }, id) => command(`jobs retry shared.absent ${id}`),
    http: ({ http }, id) => http('POST', `${JOBS}/shared.absent/${id}/retry`),
    ...NO_TASK,
    dashboard: (user, id) => user.dashboard('retryJob', { agent: 'shared.absent', id })
  },
  'retry a job without its steps': {
    covers: ['jobs retry'],
    allowed: OWNER_AND_ADMIN,
    given: job('cancelled'),
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.retry('shared.absent', id, { discardSteps: true }),
    dashboard: (user, id) => user.dashboard('retryJob', { agent: 'shared.absent', id, discardSteps: true })
  },
  'retry a job with another budget': {
    covers: ['jobs retry'],
    allowed: OWNER_AND_ADMIN,
    given: job('cancelled'),
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.retry('shared.absent', id, { budget: { tokens: 9 } }),
    command: ({ command }, id) => command(`jobs retry shared.absent ${id} --budget tokens:9`),
    http: ({ http }, id) => http('POST', `${JOBS}/shared.absent/${id}/retry?budget=tokens:9`)
  },
  'cancel jobs by a filter': {
    covers: ['jobs scan'],
    allowed: OWNER_AND_ADMIN,
    given: job('waiting'),
    ...ONLY_API,
    api: async ({ node }, id) => (await node.jobs.cancelAll({ idPrefix: id })) === 1,
    dashboard: async (user, id) => (await user.dashboard('countJobs', { action: 'cancel', id })) === 1
  },
  'list the jobs that wait': {
    covers: ['jobs list'],
    allowed: OWNER_AND_ADMIN,
    given: async ({ agent }, id, _, { voter }) => {
      await voter.agent(`shared.${id}`, { receive: (_, ctx) => ctx.waitFor(id) })
      await agent.send(`shared.${id}`, 1, { ...REPLICATED, id })
      await until('the job waits', async () => (await voter.jobs.get(`shared.${id}`, id))?.waitingFor)
      return undefined
    },
    ...ONLY_API,
    api: async ({ node }, id) => has(await Array.fromAsync(node.jobs.list({ waitingFor: id })), id)
  },
  /** An admin also needs the right to submit the job. */
  'replace a schedule': {
    covers: ['jobs schedule'],
    allowed: OWNER,
    given: schedule,
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.schedule(id, { ...DAILY, data: 1 }),
    http: ({ http }, id) => http('PUT', `/replicated/schedules/${id}`, { ...DAILY, data: 1 })
  },
  'list schedules': {
    covers: ['jobs schedules'],
    allowed: OWNER_AND_ADMIN,
    given: schedule,
    api: async ({ node }, id) => has(await node.jobs.schedules(), id),
    command: async ({ command }, id) => has(await command('jobs schedules'), id),
    http: async ({ http }, id) => has(await http('GET', '/replicated/schedules'), id),
    ...NO_TASK,
    dashboard: async (user, id) => has(await user.dashboard('schedules'), id)
  },
  "read a schedule's data": {
    covers: ['jobs schedules'],
    allowed: OWNER_AND_ADMIN,
    given: schedule,
    ...ONLY_API,
    api: async ({ node }, id) => has(await node.jobs.schedules({ data: true }), id),
    dashboard: async (user, name) => (await user.dashboard('scheduleData', { name })) !== null
  },
  'run a schedule': {
    covers: ['jobs run'],
    allowed: OWNER_AND_ADMIN,
    given: schedule,
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.runSchedule(id),
    dashboard: (user, name) => user.dashboard('runSchedule', { name })
  },
  'pause an agent': {
    covers: ['jobs pause'],
    allowed: ['admin'],
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.pause(`shared.${id}`),
    http: ({ http }, id) => http('PUT', `/replicated/pauses/shared.${id}`),
    dashboard: (user, id) => user.dashboard('setPaused', { agent: `shared.${id}`, isPaused: true })
  },
  'list the pauses of a job': {
    covers: ['jobs pauses'],
    allowed: OWNER_AND_ADMIN,
    given: async ({ agent }, id, _, { voter }) => {
      await voter.jobs.pause(`shared.${id}`)
      return void (await agent.send(`shared.${id}`, 1, REPLICATED))
    },
    ...ONLY_API,
    api: async ({ node }, id) => has(await node.jobs.pauses(), id),
    dashboard: async (user, id) => has(await user.dashboard('pauses'), id)
  },
  'limit an agent': {
    covers: ['jobs limit'],
    allowed: ['admin'],
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.limit({ agent: `shared.${id}` }, { concurrency: 1 }),
    command: ({ command }, id) => command(`jobs limit --agent shared.${id} --concurrency 1`),
    http: ({ http }, id) => http('PUT', `${LIMITS}?agent=shared.${id}&concurrency=1`)
  },
  'limit a resource': {
    covers: ['jobs limit'],
    allowed: ['admin'],
    ...ONLY_API,
    api: ({ node }, resource) => node.jobs.limit({ resource }, { rate: 1 })
  },
  'remove a limit': {
    covers: ['jobs limit'],
    allowed: ['admin'],
    given: limit,
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.unlimit({ agent: `shared.${id}` }),
    command: ({ command }, id) => command(`jobs unlimit --agent shared.${id}`),
    http: ({ http }, id) => http('DELETE', `${LIMITS}?agent=shared.${id}`)
  },
  'lift holds': {
    covers: ['jobs lift'],
    allowed: ['admin'],
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.liftHolds({ agent: `shared.${id}` }).then(() => true),
    command: ({ command }, id) => command(`jobs lift-holds --agent shared.${id}`),
    http: ({ http }, id) => http('DELETE', `/replicated/holds?agent=shared.${id}`)
  },
  'list limits': {
    covers: ['jobs limits'],
    allowed: ['admin'],
    given: limit,
    api: async ({ node }, id) => has(await node.jobs.limits(), id),
    command: async ({ command }, id) => has(await command('jobs limits'), id),
    http: async ({ http }, id) => has(await http('GET', LIMITS), id),
    ...NO_TASK,
    dashboard: async (user, id) => has(await user.dashboard('limits'), id)
  },
  'delete a schedule': {
    covers: ['jobs unschedule'],
    allowed: OWNER_AND_ADMIN,
    given: schedule,
    ...ONLY_API,
    api: ({ node }, id) => node.jobs.unschedule(id),
    http: ({ http }, id) => http('DELETE', `/replicated/schedules/${id}`),
    dashboard: (user, name) => user.dashboard('unschedule', { name })
  },

  /** An admin also needs the right to subscribe. */
  'join a queue group': {
    covers: ['topics pull', 'topics report', 'topics renew', 'topics release'],
    allowed: OWNER,
    given: position,
    ...ONLY_API,
    api: (user, id, mesh) => position(user, id, 'api', mesh),
    command: async ({ command }, id, { host }) => {
      await host.publish(`shared.${id}`, 1, REPLICATED)
      return command(`subscribe shared.${id} --queue ${id} --replicated --count 1`)
    }
  },
  "hold a subscription's position": {
    covers: ['topics hold', 'topics save'],
    allowed: OWNER,
    api: async ({ node }, id) => {
      await using agent = await node.agent(`hosted.${id}`)
      await using own = agent.subscribe('shared.news', { durable: 'replicated', name: id })
      await own.ready
    },
    ...ONLY_API
  },
  'list positions': {
    covers: ['topics positions'],
    allowed: OWNER_AND_ADMIN,
    given: position,
    api: async ({ node }, id) => has(await collect(node.positions.list()), id),
    command: async ({ command }, id) => has(await command('positions list'), id),
    ...NO_GATEWAY,
    dashboard: async (user, id) => has(await user.dashboard('positions'), id)
  },
  'declare a position': {
    covers: ['topics declare'],
    allowed: OWNER_AND_ADMIN,
    ...ONLY_API,
    api: ({ node }, id) => node.positions.declare({ queue: id, pattern: 'private.orders' }),
    command: ({ command }, id) => command(`positions declare private.orders --queue ${id}`)
  },
  'delete a position': {
    covers: ['topics delete'],
    allowed: OWNER_AND_ADMIN,
    given: position,
    api: ({ node }, id) => node.positions.delete(group(id)),
    command: ({ command }, id) => command(`positions delete shared.${id} --queue ${id}`),
    ...NO_GATEWAY,
    dashboard: (user, id) => user.dashboard('deletePosition', group(id))
  },
  /** The dashboard gets dead letters by monitoring the leader, which needs `admin`. */
  'list dead letters': {
    covers: ['topics letters'],
    allowed: OWNER_AND_ADMIN,
    allowedBy: { dashboard: ['admin'] },
    given: letter,
    api: async ({ node }, id) => has(await collect(node.deadLetters.list()), id),
    command: async ({ command }, id) => has(await command('dead-letters list'), id),
    ...NO_GATEWAY,
    dashboard: async (user, id) => has(await observe(user, 'deadLetters'), id)
  },
  ...Object.fromEntries(
    (['replay', 'drop'] as const).map((verb): [string, Row] => [
      `${verb} a dead letter`,
      {
        covers: ['topics settle'],
        allowed: OWNER_AND_ADMIN,
        allowedBy: { dashboard: ['admin'] },
        given: letter,
        api: ({ node }, id) => node.deadLetters[verb](id),
        command: ({ command }, id) => command(`dead-letters ${verb} ${id}`),
        ...NO_GATEWAY,
        dashboard: (user, id, { voter }) => observe(user, verb, { peer: String(voter.peerId), id })
      }
    ])
  )
}
