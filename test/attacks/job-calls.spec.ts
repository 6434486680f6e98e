import assert from 'node:assert/strict'
import { ByteWriter } from '../../protocols/envelope/bytes/bytes.ts'
import type { AttributeSet } from '../../protocols/envelope/header/attributes.ts'
import { writeBatch } from '../../protocols/replicated-jobs/batch-codec.ts'
import { decodeNews, encodeWaits, JOB_CALLS } from '../../protocols/replicated-jobs/call-codec.ts'
import { Admission, MAX_FLOWS, MAX_ITEMS, Verdict } from '../../protocols/replicated-jobs/constants.ts'
import { NO_VALUE } from '../../protocols/replicated-jobs/fields.ts'
import type { Call, Parent, ReportReply } from '../../protocols/replicated-jobs/messages.ts'
import { encodeRuns } from '../../protocols/replicated-jobs/report-codec.ts'
import { RESERVE } from '../../src/base/core/flow/fair-share.ts'
import { CallChannel } from '../../src/consensus/paged/call-channel.ts'
import { type Agent, type Context, createNode, type Node } from '../../src/index.ts'
import { Templates } from '../../src/messaging/options/templates.ts'
import { collect, REPLICATED } from '../jobs/kit.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { type NodeInternals, openInternals } from '../kit/node-internals.ts'

const timeout = 120_000
const FORBIDDEN = { code: 'ERR_FORBIDDEN' }

function submission(batches: readonly AttributeSet[], jobs = 1, parent?: Parent): Uint8Array {
  const body = new ByteWriter()
  for (const attributes of batches) {
    const job = { time: 1, delay: 0, at: 0, ttl: undefined, key: undefined, extra: undefined, parent, ...NO_VALUE }
    const batch = new ByteWriter(256)
    writeBatch(
      batch,
      attributes,
      Array.from({ length: jobs }, (_, i) => ({ ...job, id: `raw-${i}` }))
    )
    body.bytes(batch.view())
  }
  return body.view()
}

describe('attack: raw calls to the leader of the replicated jobs', function () {
  this.timeout(300_000)
  let stack: AsyncDisposableStack
  let voter: Node
  let gateway: NodeInternals
  let attacker: NodeInternals
  let shop: Agent
  let call: (call: Call, body?: Uint8Array) => Promise<unknown>

  const allow = (action: 'host' | 'send' | 'vote' | 'request', from: unknown, to: string) =>
    ({ effect: 'allow', action, from: String(from), to }) as const
  const attributes = (target: string, source = `phoenix://${attacker.peer}/x`): AttributeSet => ({
    source,
    type: 'work',
    routing: { target }
  })

  before(async () => {
    stack = new AsyncDisposableStack()
    const { path } = stack.use(await temporaryFolder())
    voter = stack.use(await createNode({ dataDir: path, controlPlane: { expect: 1 } }))
    gateway = stack.use(await openInternals({ bootstrap: voter.multiaddrs }))
    attacker = stack.use(await openInternals({ bootstrap: voter.multiaddrs }))
    voter.authority.use([
      ...[allow('vote', voter.peerId, 'control-plane'), allow('host', gateway.peer, 'shop')],
      ...[allow('send', 'shop', '*'), allow('request', 'shop', 'vault'), allow('send', '*', 'public.>')]
    ])
    await voter.agent('honest', { receive: ({ data }) => data })
    await voter.agent('vault', { handle: { '*': () => 'gold' } })
    shop = await gateway.node.agent('shop')
    await shop.send('worker', 'secret', { ...REPLICATED, id: 'a', time: '1970-01-01T00:00:00.001Z', timeout })
    // This channel takes the place of the attacker's own, for outbound links only.
    const { links, clock, config } = attacker.services
    const outbound = {
      to: links.to.bind(links),
      register: (handler: object) => links.register(Object.assign(handler as CallChannel<Call>, { lanes: [] }))
    }
    const channel = new CallChannel({
      protocol: JOB_CALLS,
      self: attacker.peer,
      clock,
      limits: config.limits,
      links: outbound,
      serve: async () => {}
    })
    call = (header, body) => channel.call(String(voter.peerId), header, body, timeout)
    // At the limit on agents, only an agent that has had a job before can get another.
    await runHonestJob()
  })

  async function runHonestJob(): Promise<void> {
    const { id } = await shop.send('honest', 7, { ...REPLICATED, timeout })
    assert.equal(await gateway.node.jobs.result('honest', id, { timeout }), 7)
  }

  afterEach('an honest job still runs', runHonestJob)

  after(() => stack.disposeAsync())

  it('refuses a forged source, and claimed protection', async () => {
    const forged = [
      attributes('worker', `phoenix://${gateway.peer}/shop`),
      attributes('public.a', `phoenix://${attacker.peer}`)
    ]
    const answers = await call(
      { op: 'submit' },
      submission([...forged, { ...attributes('public.a'), security: { key: 'k' } }])
    )
    assert.deepEqual(
      (answers as { code: string }[]).slice(0, -1).map(({ code }) => code),
      ['ERR_UNTRUSTED', 'ERR_UNTRUSTED', 'ERR_UNSUPPORTED']
    )
  })

  it('refuses the steps of a job, its takeover and a child in its name to a node that may not host its agent', async () => {
    const parent = { agent: 'worker', id: 'a', sequence: 1, attempt: 1 }
    await assert.rejects(call({ op: 'steps', ...parent, from: 0 }), FORBIDDEN)
    await assert.rejects(call({ op: 'inbox', ...parent, after: 0 }), FORBIDDEN)
    await assert.rejects(call({ op: 'acquire', ...parent, key: 'k', nonce: 1, uses: [] }), FORBIDDEN)
    await assert.rejects(call({ op: 'wake', ...parent, time: 0 }), FORBIDDEN)
    await assert.rejects(call({ op: 'takeover', ...parent, key: 'guess' }), FORBIDDEN)
    const [answer] = (await call({ op: 'submit' }, submission([attributes('public.a')], 1, parent))) as {
      code: string
    }[]
    assert.equal(answer!.code, 'ERR_FORBIDDEN')
  })

  it('refuses pages, polls and reads in the name of a gateway caller', async () => {
    await assert.rejects(call({ op: 'pages', pages: [1, 2, 3] }), FORBIDDEN)
    await assert.rejects(call({ op: 'poll', agent: 'worker', id: 'a', after: 0, seen: 'waiting' }), FORBIDDEN)
    await assert.rejects(call({ op: 'get', agent: 'worker', id: 'a', data: true, caller: 'shop' }), FORBIDDEN)
  })

  it("gives a shared call no progress of another owner's job", async () => {
    const work = (_: unknown, ctx: Context) => new Promise(() => ctx.progress('secret'))
    await voter.agent('teller', { receive: { work } })
    const { id } = await shop.send('teller', 1, { ...REPLICATED, timeout })
    for await (const { kind } of gateway.node.jobs.watch('teller', id)) if (kind === 'progress') break
    const waits = [undefined, 'shop'].map((caller) => ({ agent: 'teller', id, after: 0, seen: 'running', caller }))
    const news = decodeNews((await call({ op: 'follow' }, encodeWaits(waits))) as Uint8Array)
    assert.deepEqual(
      news,
      [0, 1].map((position) => ({ position, isFinished: false, parts: [] }))
    )
  })

  it('ignores a request to resynchronize, and news of a notification, from a peer that may not vote', async () => {
    const before = voter.counters().forbidden
    await call({ op: 'resync', epoch: 1_000_000 })
    assert.equal(voter.counters().forbidden, before + 1)
    await call({ op: 'notified', agent: 'worker', id: 'a', time: 0, count: 1_000_000 })
    await call({ op: 'proceed', agent: 'worker', id: 'a', time: 0, key: '' })
    await call({ op: 'discard', agent: 'worker', id: 'a', time: 0, attempt: 1, isEnded: true })
    await call({ op: 'settling', epoch: 1, keys: [1] })
    assert.equal(voter.counters().forbidden, before + 5)
  })

  it('ignores outcomes from a peer that may not host the agent', async () => {
    const header = { op: 'report', complete: false, ephemeral: true, stateful: [] } as const
    const { epoch } = (await call({ ...header, epoch: 0, serial: 1 }, encodeRuns([]))) as ReportReply
    const outcome = { ok: true, result: NO_VALUE, error: undefined } as const
    const runs = ['a', 'unknown'].map(
      (id) => ({ agent: 'worker', id, time: 1, attempt: 1, phase: 'ended', firstPart: 0, parts: [], outcome }) as const
    )
    const { verdicts } = (await call({ ...header, epoch, serial: 2 }, encodeRuns(runs))) as ReportReply
    assert.deepEqual([...verdicts!], [Verdict.drop, Verdict.drop])
    assert.equal((await gateway.node.jobs.get('worker', 'a', { timeout }))!.state, 'waiting')
  })

  it("does not believe a request that claims to be another submitter's job", async () => {
    const { services } = attacker
    const job = { epoch: 1, owner: 'shop', source: `phoenix://${gateway.peer}/shop` }
    const templates = new Templates(
      `phoenix://${attacker.peer}/x`,
      services.messageBuilder.lineage,
      'request-response',
      services.config.limits
    )
    const plain = templates.for('vault', {})
    const template = {
      ...plain,
      attributes: { ...plain.attributes, guarantee: { ...plain.attributes.guarantee!, job } }
    }
    await assert.rejects(
      services.caller.request(template, 1, {
        timeout,
        overrides: undefined,
        constraints: undefined,
        signal: undefined,
        idempotent: false
      }),
      { ...FORBIDDEN, message: /may not vote/ }
    )
  })

  it("judges a gateway's callers as themselves", async () => {
    const { jobs, agents } = gateway.services
    const guest = agents.proxyAgent('guest', { source: '/orders', hops: 1 })
    await assert.rejects(guest.send('worker', 1, { ...REPLICATED, timeout }), FORBIDDEN)
    await guest.send('public.a', 1, { ...REPLICATED, id: 'g', timeout })
    const owners = async (caller: string): Promise<string[]> =>
      (await collect(jobs.api(caller).list({ timeout }))).map(({ owner }) => owner)
    assert.deepEqual([await owners('guest'), await owners('anonymous')], [[`${gateway.peer}/guest`], []])
    await assert.rejects(jobs.api('guest').get('worker', 'a', { timeout }), FORBIDDEN)
    assert.equal((await jobs.api('shop').get('worker', 'a', { timeout }))!.owner, 'shop')
    await assert.rejects(jobs.api('guest').schedule('s', { cron: '@daily', agent: 'worker', timeout }), FORBIDDEN)
    const { owner } = await jobs.api('guest').schedule('s', { cron: '@daily', agent: 'public.a', timeout })
    assert.equal(owner, `${gateway.peer}/guest`)
  })

  it('fails a job whose attributes leave no room for the leader, and no other', async () => {
    const large = { ...REPLICATED, subject: 's'.repeat(15_950), timeout }
    shop.receive(() => 'ran')
    const outcome = shop.send('shop', 1, large).then(({ id }) => gateway.node.jobs.result('shop', id, { timeout }))
    await assert.rejects(outcome, { code: 'ERR_MESSAGE_TOO_LARGE' })
  })

  it('bounds batches, names and the number of agents [slow]', async () => {
    await assert.rejects(
      call({ op: 'submit' }, submission([attributes('public.a'), attributes('public.b')], MAX_ITEMS)),
      { code: 'ERR_MALFORMED' }
    )
    const [long] = (await call({ op: 'submit' }, submission([attributes(`public.${'a'.repeat(1_024)}`)]))) as {
      code: string
    }[]
    assert.equal(long!.code, 'ERR_LIMIT')
    let last: Uint8Array[] = []
    for (let first = 0; first < MAX_FLOWS * (1 + RESERVE); first += 2_500) {
      const agents = Array.from({ length: 2_500 }, (_, i) => attributes(`public.${first + i}`))
      last = (await call({ op: 'submit' }, submission(agents))) as Uint8Array[]
    }
    assert.equal(last.at(-2)![0], Admission.tooManyFlows)
  })
})
