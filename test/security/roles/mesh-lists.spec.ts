import assert from 'node:assert/strict'
import { decodeListMessage, encodeListMessage } from '../../../protocols/roles/codec.ts'
import { LISTS, ListKind, MAX_LISTS } from '../../../protocols/roles/constants.ts'
import type { ListSummary } from '../../../protocols/roles/messages.ts'
import { ListCluster, type ListNode } from '../../../scripts/simulate/scenarios/revocation-lists/list-cluster.ts'
import {
  type ListOptions,
  SeededCertificate
} from '../../../scripts/simulate/scenarios/revocation-lists/seeded-authority.ts'
import { verifyList } from '../../../src/security/roles/lists/signed-list.ts'

describe('revocation lists in a simulated mesh', () => {
  const root = new SeededCertificate('root')
  const other = new SeededCertificate('other')
  const middle = new SeededCertificate('middle', root, { isAuthority: true })
  const refuses = ({ lists }: ListNode, name: string, issuer = root): boolean =>
    lists.revokes(new SeededCertificate(name, issuer).certificate)
  let cluster: ListCluster
  let a: ListNode
  let b: ListNode

  beforeEach(async () => {
    cluster = new ListCluster({ latency: [10, 10] })
    a = await cluster.startWithLists('a', [root, other])
    b = await cluster.startWithLists('b', [root])
    await cluster.advance(1_000)
  })
  afterEach(() => cluster[Symbol.asyncDispose]())

  async function add({ lists }: ListNode, list: Buffer): Promise<void> {
    await cluster.run(lists.add(list))
    await cluster.advance(1_000)
  }

  /** The first list revokes x, and the second y. */
  const PAIRS: Record<string, [ListOptions, ListOptions, string]> = {
    'the higher number, whatever the dates': [{ number: 255, issued: 9 }, { number: 256 }, 'y'],
    'the later of two lists without numbers': [{ issued: 1 }, { issued: 2 }, 'y'],
    'the longer of two lists of one second': [{}, { padding: 1 }, 'y'],
    'a list with a number and one without': [{ issued: 9 }, { number: 0 }, 'xy'],
    'each partition': [{ number: 1, point: 'a:east' }, { number: 2, point: 'a:west' }, 'xy'],
    'a complete list and its delta': [{ number: 1 }, { number: 2, base: 1 }, 'xy'],
    'deltas of different bases': [{ number: 2, base: 1 }, { number: 4, base: 3 }, 'xy'],
    'the later delta of one base': [{ number: 2, base: 1 }, { number: 3, base: 1 }, 'y'],
    'the complete list that includes a delta': [{ number: 2, base: 1 }, { number: 2 }, 'y']
  }
  for (const [name, [first, second, expected]] of Object.entries(PAIRS))
    it(`keep ${name}, in either order`, async () => {
      const lists = [root.list(['x'], first), root.list(['y'], second)]
      a.lists.supply('file', lists)
      b.lists.supply('file', lists.toReversed())
      const late = await cluster.startWithLists('c', [root])
      await cluster.advance(1_000)
      for (const node of [a, b, late]) assert.equal(['x', 'y'].filter((one) => refuses(node, one)).join(''), expected)
    })

  it('revoke a negative serial number', async () => {
    await add(a, root.list(['negative']))
    assert.ok(refuses(b, 'negative'))
  })

  it('revoke only what their signer has issued, and follow changes of ca', async () => {
    await add(a, other.list(['x']))
    assert.deepEqual([refuses(a, 'x', other), refuses(a, 'x'), refuses(b, 'x', other)], [true, false, false])
    assert.deepEqual([b.events, b.lists.status().differing], [[], ['a']])
    b.lists.trust({ anchors: [other.certificate], lists: [] })
    await cluster.until('the list of the new authority', () => refuses(b, 'x', other))
    cluster.crash('a')
    b.lists.trust({ anchors: [root.certificate], lists: [] })
    assert.deepEqual(b.lists.status().lists, [])
    const renewed = new SeededCertificate('other', undefined, { from: 0 })
    b.lists.trust({ anchors: [renewed.certificate], lists: [other.list([])] })
    assert.deepEqual(
      b.lists.status().lists.map(({ entries }) => entries),
      [1]
    )
  })

  it('spread from an intermediate once its certificate is known, and never from a leaf', async () => {
    const leaf = new SeededCertificate('leaf', root)
    a.lists.trust({ anchors: [root.certificate], lists: [middle.list(['x'])] })
    a.lists.learn([leaf.certificate.raw, middle.certificate.raw])
    await cluster.until('the list', () => refuses(b, 'x', middle))
    await assert.rejects(a.lists.add(leaf.list(['x'])), { code: 'ERR_UNTRUSTED' })
  })

  it('leave room to revoke an intermediate that has signed too many', async () => {
    a.lists.learn([middle.certificate.raw])
    a.lists.supply(
      'file',
      Array.from({ length: MAX_LISTS / 2 + 1 }, (_, i) => middle.list([], { point: `a:${i}` }))
    )
    assert.match(a.lists.status().problems[0]!, /room for lists/)
    await add(a, root.list(['middle']))
    const next = new SeededCertificate('next', root, { isAuthority: true })
    a.lists.learn([next.certificate.raw])
    await add(a, next.list(['x']))
    await cluster.until('both lists', () => refuses(b, 'middle') && refuses(b, 'x', next))
  })

  it('travel back to an issuer that has lost an entry, once and over two hops', async () => {
    cluster.onlyGrows = true
    cluster.crash('b')
    await cluster.startWithLists('b', [root])
    for (const label of ['a', 'b']) cluster.world.cut(label, 'c')
    const c = await cluster.startWithLists('c', [root])
    await add(c, root.list(['x'], { number: 1 }))
    await add(a, root.list(['y'], { number: 2 }))
    cluster.world.heal('b', 'c')
    await cluster.advance(30_000)
    assert.deepEqual(
      a.received.map(({ number }) => number),
      ['1']
    )
    assert.ok(refuses(a, 'y') && refuses(c, 'y') && refuses(c, 'x'))
  })

  it('cross a slow link once, although several peers offer them [slow]', async () => {
    const list = root.list(['x'], { padding: 60_000 })
    await add(a, list)
    await cluster.until('the list', () => refuses(b, 'x'))
    cluster.world.setLink('c', { bandwidth: 250_000 })
    const c = await cluster.startWithLists('c', [root])
    await cluster.until('the list on the slow link', () => refuses(c, 'x'), (1.7 * list.length) / 250)
  })

  it('are not fetched from a peer without a certificate', async () => {
    cluster.uncertified.add(a.peer)
    await add(a, root.list(['x']))
    assert.ok(!refuses(b, 'x'))
  })

  /** A faulty peer that offers a list to b, and answers with `data` or not at all. */
  async function startFaulty(summary: ListSummary, data?: Buffer) {
    const { links } = (await cluster.start('faulty')).services
    const offer = encodeListMessage({ kind: 'offer', id: 1, held: [summary], returned: [] })
    const faulty = {
      fetches: 0,
      async offer() {
        links.to(b.peer, LISTS, 'control').sendInOrder(ListKind.offer, offer)
        await cluster.advance(500)
      }
    }
    links.register({
      protocol: LISTS,
      lanes: ['control'],
      frame(link, kind, body) {
        if (kind !== ListKind.fetch) return
        faulty.fetches++
        const part = { kind: 'part', id: decodeListMessage(kind, body).id, signer: [root.certificate.raw] } as const
        if (data !== undefined) link.sendInOrder(ListKind.part, encodeListMessage({ ...part, data }))
      }
    })
    await cluster.advance(1_000)
    return faulty
  }

  const genuine = root.list(['x'], { number: 2 })
  const summary = verifyList(genuine, [[root.certificate]])!
  const BAD = {
    'has a wrong signature': new SeededCertificate('root', undefined, { seed: 'wrong' }).list(['y'], { number: 2 }),
    'is not DER': Buffer.alloc(genuine.length, 0x30),
    'is padded': Buffer.concat([genuine, Buffer.alloc(2)])
  }
  for (const [name, data] of Object.entries(BAD))
    it(`ignore a peer whose list ${name}, and take the genuine one from another`, async () => {
      const faulty = await startFaulty({ ...summary, bytes: data.length }, data)
      for (let i = 0; i < 5; i++) await faulty.offer()
      assert.deepEqual(
        [faulty.fetches, b.received, b.events.map(({ kind }) => kind)],
        [1, [], ['revocation-list-refused']]
      )
      await add(a, genuine)
      assert.deepEqual([refuses(b, 'x'), refuses(b, 'y')], [true, false])
    })

  it('are not replaced by an old list that a peer offers as new', async () => {
    await add(a, genuine)
    const old = root.list([], { number: 1 })
    const faulty = await startFaulty({ ...verifyList(old, [[root.certificate]])!, number: '9' }, old)
    for (let i = 0; i < 5; i++) await faulty.offer()
    assert.deepEqual([faulty.fetches, refuses(b, 'x')], [1, true])
  })

  it('are not held up by a peer that offers one and sends nothing', async () => {
    const faulty = await startFaulty(summary)
    await faulty.offer()
    await add(a, genuine)
    assert.deepEqual([faulty.fetches, refuses(b, 'x')], [1, true])
  })
})
