import assert from 'node:assert/strict'
import type { Snapshot } from '../../../../src/consensus/core/raft/types.ts'
import { bytes, first, LoneNode, logOf } from './lone-node.ts'

const { configuration } = first(['a', 'b', 'c'])
const meta = { index: 7, term: 2, configuration }

/** A leader that has compacted all applied entries. */
function compacted(): { node: LoneNode; snapshot: Snapshot } {
  const node = new LoneNode({ options: { chunkBytes: 4 } })
  node.lead()
  node.propose('x', 'y')
  node.flush()
  node.agree('b')
  node.flush()
  const snapshot = { ...node.raft.describe(3)!, data: bytes('0123456789') }
  node.handle({ kind: 'compact', index: 3, snapshot })
  return { node, snapshot }
}

/** A leader that has sent its first chunk to `c`. */
function sending() {
  const { node } = compacted()
  node.receive('c', 1, { kind: 'append-reply', index: 3, rejected: { index: 0, term: 0 } })
  const parts = (): string[] =>
    node
      .sent('snapshot')
      .map(({ to, offset, total, data }) => `${to} ${offset}/${total} ${new TextDecoder().decode(data)}`)
  const reply = (received: number): void => node.receive('c', 1, { kind: 'snapshot-reply', index: 3, received })
  const sign = (): void => {
    node.ticks(1)
    node.receive('c', 1, { kind: 'heartbeat-reply', round: 1 })
  }
  assert.deepEqual(parts(), ['c 0/10 0123'])
  return { node, parts, reply, sign }
}

describe('a snapshot (thesis 5)', () => {
  it('records its last entry and configuration', () => {
    const { node, snapshot } = compacted()
    assert.deepEqual({ ...snapshot, data: undefined }, { index: 3, term: 1, configuration, data: undefined })
    assert.equal(node.raft.describe(2), undefined)
    assert.throws(() => node.raft.describe(4), RangeError)
    assert.throws(() => node.handle({ kind: 'compact', index: 4, snapshot: { ...snapshot, index: 4 } }), RangeError)
  })

  it('is sent in a growing window, and again only after a reply proves a loss', () => {
    const { node, parts, reply, sign } = sending()
    reply(4)
    assert.deepEqual(parts(), ['c 4/10 4567', 'c 8/10 89'])
    sign()
    assert.deepEqual(parts(), [])
    for (let i = 0; i < 100; i++) node.receive('c', 1, { kind: 'heartbeat-reply', round: 1 })
    assert.deepEqual(parts(), [], 'read rounds cause no probe')
    sign()
    assert.deepEqual(parts(), ['c 9/10 9'], 'a probe follows two silent heartbeats')
    reply(4)
    assert.deepEqual(parts(), ['c 4/10 4567'])
    reply(4)
    assert.deepEqual(parts(), [], 'the reply to the probe shows the same loss')
    reply(8)
    assert.deepEqual(parts(), ['c 8/10 89'])
    node.agree('c', 3)
    assert.equal(node.status.followers.find(({ peer }) => peer === 'c')!.state, 'replicate')
  })

  it('repeats no byte while heartbeats overtake a chunk', () => {
    const { parts, sign } = sending()
    for (let i = 0; i < 40; i++) sign()
    assert.deepEqual(
      parts(),
      [4, 5, 6, 7, 8].map((at) => `c ${at}/10 ${at}`)
    )
  })

  for (const [size, next] of [
    [1_000, 'append'],
    [30, 'snapshot']
  ] as const) {
    it(`is followed by one ${next} after a compaction to ${size} bytes`, () => {
      const { node } = sending()
      node.propose('v', 'w')
      node.flush()
      node.agree('b')
      node.flush()
      node.handle({ kind: 'compact', index: 5, snapshot: { ...node.raft.describe(5)!, data: new Uint8Array(size) } })
      node.agree('c', 3)
      assert.deepEqual(
        node.flush().map(({ kind }) => kind),
        [next]
      )
    })
  }

  it('replaces a mismatching log once it is complete and on disk', () => {
    const node = new LoneNode({ log: logOf(1, 1, 1) })
    node.receive('b', 3, { kind: 'snapshot', meta, offset: 0, total: 6, data: bytes('abc') })
    assert.equal(node.sent('snapshot-reply')[0]!.received, 3)
    node.receive('b', 3, { kind: 'snapshot', meta, offset: 0, total: 6, data: bytes('abc') })
    assert.equal(node.sent('snapshot-reply')[0]!.received, 3, 'a duplicate is not progress')
    node.receive('b', 3, { kind: 'snapshot', meta, offset: 3, total: 6, data: bytes('def') })
    const [ready] = node.take()
    assert.deepEqual(ready!.write!.snapshot, { ...meta, data: bytes('abcdef') })
    assert.deepEqual(ready!.write!.entries, [])
    assert.deepEqual(
      ready!.afterPersist.map((message) => message.kind === 'append-reply' && message.index),
      [7]
    )
    assert.deepEqual([node.status.commit, node.status.last], [7, 7])
  })

  it('transfer restarts with a new leader', () => {
    const node = new LoneNode()
    node.receive('b', 3, { kind: 'snapshot', meta, offset: 0, total: 6, data: bytes('abc') })
    node.receive('c', 4, { kind: 'snapshot', meta, offset: 3, total: 6, data: bytes('def') })
    assert.deepEqual(
      node.sent('snapshot-reply').map(({ to, received }) => `${to} ${received}`),
      ['b 3', 'c 0']
    )
  })

  it('only advances the commit index if the log has its last entry (figure 5.3)', () => {
    const node = new LoneNode({ log: logOf(1, 1, 2, 2, 2, 2, 2, 2) })
    node.receive('b', 3, { kind: 'snapshot', meta, offset: 0, total: 1, data: bytes('x') })
    assert.deepEqual([node.status.commit, node.status.last], [7, 8])
    assert.equal(node.take()[0]!.write!.snapshot, undefined)
    node.receive('b', 3, { kind: 'snapshot', meta: { ...meta, index: 3 }, offset: 0, total: 1, data: bytes('x') })
    assert.equal(node.sent('append-reply')[0]!.index, 7)
  })

  it('is loaded on restart with the entries after it', () => {
    const snapshot = { ...meta, index: 2, term: 1, data: bytes('') }
    const node = new LoneNode({ snapshot, log: logOf(1, 1, 2, 2), hardState: { commit: 3 } })
    assert.deepEqual([node.status.commit, node.status.applied, node.status.last], [3, 2, 4])
    assert.deepEqual(
      node.take()[0]!.committed.map(({ index }) => index),
      [3]
    )
  })
})
