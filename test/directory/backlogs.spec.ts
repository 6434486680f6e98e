import assert from 'node:assert/strict'
import { BACKLOG_KEY } from '../../protocols/directory/constants.ts'
import {
  type BacklogMessage,
  decodeBacklog,
  encodeBacklog,
  Kind,
  MAX_HOSTS
} from '../../protocols/directory/inquiry.ts'
import { createDirectory } from '../../src/directory/directory.ts'
import type { Directory } from '../../src/directory/types.ts'
import type { Link, LinkHandler } from '../../src/links/types.ts'
import { FakeView, hostOf, ManualClock, TableInMemory } from './table.ts'

type Answer = Extract<BacklogMessage, { kind: 'answer' }>

describe('a lookup while hosts have backlogs', () => {
  let clock: ManualClock
  let table: TableInMemory
  let view: FakeView
  let directory: Directory
  let handler: LinkHandler
  let stopped: Set<string>
  /** What the members list, and what each host answers. A host without an answer is silent. */
  let listed: string[] | undefined
  let answers: Record<string, Partial<Answer>>

  const linkOf = (receive: (message: BacklogMessage, link: Link) => void): Link => {
    const progress = { mark: () => undefined }
    const sendInOrder = (kind: number, body: Uint8Array): void => receive(decodeBacklog(kind, body), link)
    const link = { progress, sendInOrder } as unknown as Link
    return link
  }
  const deliver = (link: Link, message: BacklogMessage): unknown =>
    handler.frame(link, Kind[message.kind], encodeBacklog(message))
  const to = (peer: string): Link =>
    linkOf(({ id }, link) => {
      const answer = peer.startsWith('member') ? {} : answers[peer]
      const hosts = listed?.map((host): [string, string[]] => [host, []])
      if (answer)
        deliver(link, { kind: 'answer', id, provides: false, hasBacklog: true, hosts, referrals: [], ...answer })
    })
  /** The hosts that this node lists for another. */
  const listing = (): string[] | undefined => {
    let answer: Answer | undefined
    deliver(
      linkOf((message) => (answer = message as Answer)),
      { kind: 'inquiry', id: 1, name: undefined }
    )
    return answer!.hosts?.map(([peer]) => peer)
  }
  const start = (): void => {
    const links = { register: (given: LinkHandler) => (handler = given), to }
    const dial = async (peer: unknown): Promise<string> => (stopped.has(String(peer)) ? assert.fail('refused') : '')
    const host = { ...hostOf('self', stopped), dial }
    directory = createDirectory({
      host,
      routing: table,
      links,
      clock,
      membership: view,
      neighbours: () => view.contacts(),
      reunite: () => {}
    })
  }
  const find = async (ms: number, found: string[] = []): Promise<string[]> => {
    const search = async (): Promise<void> => {
      for await (const peer of directory.find('worker')) found.push(peer)
    }
    await Promise.all([search(), clock.advance(ms)])
    return found.sort()
  }

  beforeEach(() => {
    clock = new ManualClock()
    table = new TableInMemory()
    table.providers.set('/phoenix-agent/worker', ['stored'])
    view = new FakeView('self')
    view.crowded = true
    stopped = new Set()
    listed = []
    answers = {}
  })
  afterEach(() => directory.stop())

  it('adds the listed hosts that provide the name, with one query and no wait', async () => {
    listed = ['late', 'other', 'gone']
    answers = { late: { provides: true }, other: {} }
    stopped.add('gone')
    start()
    assert.deepEqual(await find(0), ['late', 'stored'])
    assert.equal(table.count('find'), 1)
  })

  const many = Array.from({ length: MAX_HOSTS }, (_, i) => `host-${i}`)
  for (const [when, hosts] of [
    ['too many hosts are listed', many],
    ['no member has a list', undefined],
    ['a connected host is silent', ['silent']]
  ] as const) {
    it(`yields the stored hosts and then fails if ${when}`, async () => {
      listed = hosts && [...hosts]
      start()
      const found: string[] = []
      await assert.rejects(find(20_000, found), { code: 'ERR_OVERLOADED', message: /still announcing/ })
      assert.deepEqual(found, ['stored'])
    })
  }

  it('waits until few enough hosts are listed', async () => {
    listed = many
    start()
    clock.after(3_000, () => {
      listed = []
      table.providers.set('/phoenix-agent/worker', ['host-0', 'stored'])
    })
    assert.deepEqual(await find(4_000), ['host-0', 'stored'])
  })

  it('gives other nodes no list while too many hosts are announcing', async () => {
    listed = many
    start()
    await clock.advance(120_000)
    assert.equal(listing(), undefined)
    listed = ['last']
    await clock.advance(10_000)
    assert.deepEqual(listing(), ['last'])
  })

  it('has a list at once if it has founded the mesh', async () => {
    listed = undefined
    view.isFounder = true
    start()
    await clock.advance(0)
    assert.deepEqual(listing(), [])
  })

  it('lists inherited and evicted hosts for other nodes, until they have finished', async () => {
    listed = undefined
    start()
    await clock.advance(1_000)
    assert.equal(listing(), undefined)
    listed = ['inherited']
    await clock.advance(1_000)
    const entries = new Map([[BACKLOG_KEY, { key: BACKLOG_KEY, value: true, version: 1 }]])
    view.emit({ kind: 'member-down', member: { ...view.memberOf('evicted'), entries }, reason: 'evicted' })
    answers = { inherited: { hasBacklog: false }, evicted: {} }
    assert.deepEqual(listing(), ['inherited', 'evicted'])
    await clock.advance(0)
    assert.deepEqual(listing(), ['evicted'])
  })
})
