import assert from 'node:assert/strict'
import { LogReplica } from '../../../src/pubsub/log/log-replica.ts'
import { LogReplicas } from '../../../src/pubsub/log/log-replicas.ts'
import type { Chunk } from '../../../src/pubsub/log/types.ts'

const LIMITS = { messages: 64, bytes: 65_536 }

describe('log replicas', () => {
  const say = (replica: LogReplica, sequence: number) => {
    const bytes = Uint8Array.of(sequence)
    replica.extend(1, sequence - 1, sequence, [{ sequence, time: 0, topic: 'a', bytes }])
  }
  const heldOf = (replica: LogReplica) => replica.scan(0).next(1_000) as Chunk

  it('share a size limit and evict the least recently extended', () => {
    const replicas = new LogReplicas(10 * 4_096)
    const kept = Array.from({ length: 1_000 }, () => new LogReplica(LIMITS))
    for (const replica of kept) {
      say(replica, 1)
      replicas.extended(replica)
      replicas.extended(kept[0]!)
    }
    const bytes = kept.reduce((sum, replica) => sum + replica.bytes, 0)
    assert.equal(bytes, 10 * 4_096)
    assert.equal(heldOf(kept[0]!).entries.length, 1)
    assert.equal(heldOf(kept.at(-1)!).entries.length, 1)
    const gone = kept[500]!
    assert.deepEqual([gone.first, gone.last, heldOf(gone)], [2, 1, { after: 1, to: 1, entries: [] }])
    say(gone, 2)
    assert.deepEqual(
      heldOf(gone).entries.map(({ sequence }) => sequence),
      [2]
    )
  })
})
