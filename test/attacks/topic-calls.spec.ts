import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { encodeStandalone } from '../../protocols/envelope/header/standalone.ts'
import { BatchWriter } from '../../protocols/publish-subscribe/codec.ts'
import { encodeReport } from '../../protocols/publish-subscribe/queue-codec.ts'
import {
  decodePublications,
  encodeEntries,
  encodeMemberReport,
  encodeWatched,
  TOPIC_CALLS
} from '../../protocols/replicated-topics/call-codec.ts'
import { MAX_ENTRIES, MAX_ENTRY_BYTES, MAX_WATCHED } from '../../protocols/replicated-topics/constants.ts'
import type {
  Call,
  HoldReply,
  LocateReply,
  MemberCall,
  PublishReply,
  PullReply,
  WatchReply
} from '../../protocols/replicated-topics/messages.ts'
import { CallChannel } from '../../src/consensus/paged/call-channel.ts'
import { type Agent, createNode, type Node } from '../../src/index.ts'
import { sourceOf } from '../../src/messaging/source.ts'
import { temporaryFolder } from '../kit/folder.ts'
import { type Insider, insiderAmong } from '../kit/insider.ts'

const timeout = 120_000
const REPLICATED = { durable: 'replicated', timeout } as const
const FORBIDDEN = { code: 'ERR_FORBIDDEN' }
const MALFORMED = { code: 'ERR_MALFORMED' }
const NO_REPORT = { session: 0, seenGap: 0, reports: [], held: [], done: [] }
const JOIN = { op: 'pull', durable: true, acknowledges: true, session: 0, serial: 0 } as const
const LETTER = { op: 'letter', after: 0, run: 0, code: 'ERR_HANDLER', reason: 'failed', attempts: 1 } as const
/** The leader then has 4 MiB for queue groups, and half of that for one. */
const limits = { topicBytes: 16 * 2 ** 20, messageBytes: 2 ** 18 }
const LARGE_BYTES = 2 ** 17

describe('attack: raw calls to the leader of the replicated topics', function () {
  this.timeout(300_000)
  let stack: AsyncDisposableStack
  let voter: Node
  let attacker: Insider
  let shop: Agent
  let call: <Reply>(call: Call, body?: Uint8Array) => Promise<Reply>
  let members = 0

  const allow = (action: 'host' | 'publish' | 'subscribe' | 'vote', from: unknown, to: string) =>
    ({ effect: 'allow', action, from: String(from), to }) as const
  const memberOf = (pattern: string, rest: Partial<MemberCall> = {}): MemberCall => ({
    ...{ agent: 'guest', name: `name-${++members}`, pattern, member: members },
    ...rest
  })
  const applied = (): number => voter.controlPlane().groups.find(({ group }) => group === 'topics')!.applied

  function batchOf(...publications: [source: string, topic: string, claimed?: string][]): Uint8Array {
    const batch = new BatchWriter()
    for (const [source, topic, claimed = topic] of publications)
      batch.add(claimed, encodeStandalone(attacker.message(source, topic, 'raw').draft))
    return batch.finish()
  }

  before(async () => {
    stack = new AsyncDisposableStack()
    const { path } = stack.use(await temporaryFolder())
    voter = stack.use(await createNode({ dataDir: path, controlPlane: { expect: 1 }, limits }))
    attacker = stack.use(await insiderAmong([voter]))
    voter.authority.use([
      ...[allow('vote', voter.peerId, 'control-plane'), allow('host', voter.peerId, 'shop')],
      ...[allow('publish', 'shop', '>'), allow('subscribe', 'shop', '>')],
      allow('host', attacker.peer, 'guest'),
      ...[allow('publish', '*', 'public.>'), allow('subscribe', '*', 'public.>')]
    ])
    shop = await voter.agent('shop')
    await shop.publish('secret.a', 'gold', REPLICATED)
    // This channel takes the place of the attacker's own, for outbound links only.
    const { links, clock, config } = attacker.services
    const outbound = {
      to: links.to.bind(links),
      register: (handler: object) => links.register(Object.assign(handler as CallChannel<Call>, { lanes: [] }))
    }
    const parts = { self: attacker.peer, clock, limits: config.limits, links: outbound, serve: async () => {} }
    const channel = new CallChannel({ protocol: TOPIC_CALLS, ...parts })
    call = (header, body) => channel.call(String(voter.peerId), header, body, timeout) as Promise<never>
  })

  afterEach('an honest queue group still works', async () => {
    await using member = shop.subscribe('honest', { queue: 'honest', durable: 'replicated' })
    await member.ready
    const { id } = await shop.publish('honest', 7, REPLICATED)
    const loop = member[Symbol.asyncIterator]()
    while ((await loop.next()).value.id !== id);
    void loop.next()
  })

  after(() => stack.disposeAsync())

  it('refuses forged sources and forbidden topics, and stores only the rest', async () => {
    const own = sourceOf(attacker.peer, 'guest')
    const refused: Parameters<typeof batchOf> = [
      [sourceOf(String(voter.peerId), 'shop'), 'public.a'],
      [sourceOf(attacker.peer, 'shop'), 'secret.a'],
      [own, 'secret.a'],
      [own, 'secret.a', 'public.a']
    ]
    const body = batchOf(...refused, [own, 'public.a'])
    const { first, exceptions } = await call<PublishReply>({ op: 'publish', session: 1, serial: 1 }, body)
    assert.deepEqual(
      exceptions.map(([, outcome]) => (outcome as { code: string }).code),
      ['ERR_UNTRUSTED', 'ERR_FORBIDDEN', 'ERR_FORBIDDEN', 'ERR_MALFORMED']
    )
    assert.equal((await call<LocateReply>({ op: 'locate' })).after, first)
  })

  it('writes nothing to its log for calls that publish nothing', async () => {
    const body = batchOf([sourceOf(attacker.peer, 'guest'), 'secret.a'])
    const before = applied()
    for (let session = 10; session < 60; session++)
      await call({ op: 'publish', session, serial: 1 }, session % 2 === 0 ? body : undefined)
    // The honest group commits its position by itself.
    assert.ok(applied() - before < 25)
  })

  it('refuses replays and pages to a peer outside the control plane', async () => {
    const replay = { op: 'replay', session: 1, publisher: String(voter.peerId), queue: 'honest' } as const
    await assert.rejects(call(replay, batchOf([sourceOf(replay.publisher, 'shop'), 'honest'])), FORBIDDEN)
    await assert.rejects(call({ op: 'pages', pages: [1, 2, 3] }), FORBIDDEN)
  })

  it('refuses every call about a pattern that the peer may not read in full', async () => {
    for (const pattern of ['secret.a', '*.a', '>']) {
      const [named, queued] = [memberOf(pattern), memberOf(pattern, { queue: 'honest' })]
      await assert.rejects(call({ op: 'fetch', pattern, after: 0, run: 0, messages: 9, bytes: 999 }), FORBIDDEN)
      await assert.rejects(call({ op: 'hold', ...named }), FORBIDDEN)
      await assert.rejects(call({ op: 'save', ...named }, encodeEntries([])), FORBIDDEN)
      await assert.rejects(call({ ...LETTER, ...named }), FORBIDDEN)
      await assert.rejects(call({ ...JOIN, ...queued }), FORBIDDEN)
      await assert.rejects(call({ op: 'report', ...queued }, encodeMemberReport(NO_REPORT)), FORBIDDEN)
      await assert.rejects(call({ op: 'release', ...queued, forget: true }), FORBIDDEN)
    }
  })

  it('answers a watch of a forbidden pattern at once, whether or not it has publications', async () => {
    const { after, run } = await call<LocateReply>({ op: 'locate' })
    const watched = ['secret.a', 'public.none', 'secret.none'].map((pattern) => ({ pattern, after, run }))
    assert.deepEqual((await call<WatchReply>({ op: 'watch' }, encodeWatched(watched))).due, [0, 2])
  })

  it('still answers watches when their patterns are too many to keep parsed [slow]', async () => {
    const { after, run } = await call<LocateReply>({ op: 'locate' })
    const patternOf = (n: number): string => `public.${n}${'.a'.repeat(14)}`
    const body = encodeWatched(Array.from({ length: MAX_WATCHED }, (_, n) => ({ pattern: patternOf(n), after, run })))
    const watch = async (): Promise<readonly number[]> => {
      const { due } = await call<WatchReply>({ op: 'watch' }, body)
      return due.length > 0 ? due : watch()
    }
    const watches = Promise.all([watch(), watch()])
    // Calls are served in order, so the leader has both by now.
    await call({ op: 'locate' })
    await shop.publish(patternOf(7), 0, REPLICATED)
    assert.deepEqual(await watches, [[7], [7]])
  })

  it("keeps a peer away from another agent's position, even for a pattern that it may read", async () => {
    const subscription = shop.subscribe('public.a', { durable: 'replicated', name: 'audit' })
    await subscription.ready
    await subscription.close()
    const victim = memberOf('public.a', { agent: 'shop', name: 'audit' })
    await assert.rejects(call({ op: 'hold', ...victim }), FORBIDDEN)
    await assert.rejects(call({ op: 'save', ...victim }, encodeEntries([])), FORBIDDEN)
    await assert.rejects(call({ ...LETTER, ...victim }), FORBIDDEN)
    await assert.rejects(call({ op: 'release', ...victim, forget: true }), FORBIDDEN)
  })

  it('survives a queue group that starts at the largest number', async () => {
    const start = { after: Number.MAX_SAFE_INTEGER, run: 1 }
    const { gap } = await call<PullReply>({ ...JOIN, ...memberOf('public.far', { queue: 'far' }), ...start })
    assert.equal(gap?.reason, 'replaced')
  })

  it('bounds names and stored positions', async () => {
    const long = memberOf('public.a', { agent: 'a'.repeat(256) })
    await assert.rejects(call({ op: 'hold', ...long }), { code: 'ERR_LINK_CLOSED' })
    const member = memberOf('public.a')
    const save = (changes: Parameters<typeof encodeEntries>[0]) =>
      call({ op: 'save', ...member }, encodeEntries(changes))
    await assert.rejects(save([]), { code: 'ERR_FENCED' })
    assert.ok((await call<HoldReply>({ op: 'hold', ...member })).generation > 0)
    await assert.rejects(save(Array(MAX_ENTRIES + 1).fill({ key: '', value: undefined })), MALFORMED)
    await assert.rejects(save([{ key: 'a', value: new Uint8Array(MAX_ENTRY_BYTES) }]), { code: 'ERR_OVERLOADED' })
  })

  describe('with a large backlog', () => {
    const COUNT = 48
    before(() =>
      Promise.all(
        Array.from({ length: COUNT }, () => shop.publish('public.large', randomBytes(LARGE_BYTES), REPLICATED))
      )
    )

    /** A member that asks for as much as it can get. */
    async function join(queue: string) {
      const member = memberOf('public.large', { queue })
      let reply = await call<PullReply>({ ...JOIN, ...member, after: 0, run: 0 })
      const report = (round: number, outcomes: [tag: number, outcome: 'returned'][] = []): Promise<unknown> => {
        const { session } = reply
        const one = { session, member: member.member, round, state: 'active', want: 256, complete: false } as const
        const reports = [encodeReport({ ...one, outcomes })]
        return call({ op: 'report', ...member }, encodeMemberReport({ ...NO_REPORT, session, reports }))
      }
      const pull = async (): Promise<PullReply['assignments']> => {
        reply = await call<PullReply>({ ...JOIN, ...member, session: reply.session, serial: reply.serial })
        return reply.assignments
      }
      return { report, pull, leave: () => call({ op: 'release', ...member, forget: true }) }
    }

    const countOf = (assignments: PullReply['assignments']): number =>
      assignments.flatMap(({ publications }) => decodePublications(publications)).length

    it('stops reading for a member that takes publications and never finishes them [slow]', async () => {
      const { report, pull, leave } = await join('greedy')
      let [taken, round] = [0, 0]
      for (let tries = 0; tries < 2 * COUNT; tries++) {
        const assignments = await pull()
        taken += countOf(assignments)
        round = assignments.at(-1)?.round ?? round
        await report(round)
      }
      await leave()
      assert.ok(taken > 0 && taken * LARGE_BYTES <= 3.25 * 2 ** 20, `${taken} publications`)
    })

    it('stops assigning to a member that returns publications and never pulls [slow]', async () => {
      const { report, pull, leave } = await join('deaf')
      let assignments = await pull()
      while (countOf(assignments) === 0) assignments = await pull()
      // Rounds and tags are consecutive numbers, so the member can guess them.
      const tags = Array.from({ length: 1_000 }, (_, tag): [number, 'returned'] => [tag, 'returned'])
      for (let round = assignments.at(-1)!.round; round < 300; round++) await report(round, tags)
      const waiting = countOf(await pull())
      await leave()
      assert.ok(waiting * LARGE_BYTES <= 3.25 * 2 ** 20, `${waiting} publications`)
    })
  })
})
