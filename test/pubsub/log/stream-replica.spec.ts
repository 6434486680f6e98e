import assert from 'node:assert/strict'
import { BatchWriter } from '../../../protocols/publish-subscribe/codec.ts'
import type { NumberedBatch } from '../../../protocols/publish-subscribe/messages.ts'
import { LogReplica } from '../../../src/pubsub/log/log-replica.ts'
import { LogReplicas } from '../../../src/pubsub/log/log-replicas.ts'
import { StreamReplica } from '../../../src/pubsub/log/stream-replica.ts'
import type { Chunk } from '../../../src/pubsub/log/types.ts'
import { privateEntries } from '../../kit/private-entries.ts'

const LIMITS = { messages: 64, bytes: 65_536 }
/** The memory that a replica with a few entries counts for. */
const BLOCK_BYTES = 4_096

/** A batch of consecutive messages after `before`. Each has its sequence number as its only byte. */
function batchOf(before: number, count: number): NumberedBatch {
  const writer = new BatchWriter()
  for (let i = 1; i <= count; i++) writer.add('a', Uint8Array.of(before + i), undefined)
  const numbers = new Uint8Array(count).fill(1)
  return { before, last: before + count, numbers, batch: writer.finish() } as NumberedBatch
}

function create(replicas: LogReplicas): StreamReplica {
  const replica = new StreamReplica(replicas, LIMITS, 1, 0)
  replica.knows(1, 0)
  return replica
}

function contentOf(replica: StreamReplica): { after: number; bytes: number[] } {
  const { after, entries } = replica.read(1)!.scan(0).next(1_000) as Chunk
  for (const { sequence, bytes } of entries) assert.equal(bytes[0], sequence)
  return { after, bytes: entries.map(({ bytes }) => bytes[0]!) }
}

describe('the replica of a reliable stream', () => {
  it('keeps copies of its batches across entries of other topics', () => {
    const replica = create(new LogReplicas())
    for (const numbered of [batchOf(0, 2), batchOf(7, 1)]) {
      replica.extend(numbered, 0, 0)
      numbered.batch.fill(0)
    }
    assert.deepEqual(contentOf(replica), { after: 0, bytes: [1, 2, 8] })
  })

  it('stays bounded while subscriptions come and go', async () => {
    const replica = create(new LogReplicas())
    for (let i = 1; i <= 1_000; i++) {
      replica.extend(batchOf(i - 1, 1), 0, 0)
      replica.knows(i + 1, i)
    }
    // The publisher now sends only probes, while its other topics advance the log.
    for (let i = 1_001; i <= 2_000; i++) replica.knows(i + 1, i)
    assert.deepEqual(
      [1, 937, 938, 2_001, 2_002].map((interest) => replica.read(interest)?.first),
      [937, 937, 938, 2_001, undefined]
    )
    assert.ok((await privateEntries(replica)) <= 2 * LIMITS.messages + 2)
  })

  it('shares one memory limit with the replicas of durable subscriptions', () => {
    const replicas = new LogReplicas(BLOCK_BYTES)
    const streamed = create(replicas)
    streamed.extend(batchOf(0, 2), 0, 0)
    const fetched = new LogReplica(LIMITS)
    fetched.extend(1, 0, 1, [{ sequence: 1, time: 0, topic: 'a', bytes: Uint8Array.of(1) }])
    replicas.extended(fetched)
    assert.deepEqual(contentOf(streamed), { after: 2, bytes: [] })
  })
})
