import assert from 'node:assert/strict'
import { pack, unpack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { LeaderReads } from '../../../src/consensus/client/leader-reads.ts'
import type { LocalReplica } from '../../../src/consensus/client/types.ts'
import { systemClock } from '../../../src/system/clock.ts'

/** A fake leader whose heartbeat rounds the test confirms. */
class Leader {
  applied = 10
  value: unknown = 'before'
  queries = 0
  round = Promise.withResolvers<number>()
  readonly reads = new LeaderReads(this as unknown as LocalReplica, systemClock)
  readonly membersReported: unknown[] = []

  readIndex(): Promise<number> {
    return this.round.promise
  }

  async reached(index: number): Promise<void> {
    assert(index <= this.applied)
  }

  query(): unknown {
    this.queries++
    if (this.value instanceof Error) throw this.value
    return this.value
  }

  read(): void {
    this.reads.add(
      { op: 'read', least: undefined, part: 'machine', question: pack({ get: 'x' }) },
      {
        full: false,
        done: (index, value) => void this.membersReported.push([index, unpack(value)]),
        failed: (error) => void this.membersReported.push(error)
      }
    )
  }
}

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

describe('LeaderReads', () => {
  it('computes results during the round but withholds them until it is confirmed', async () => {
    const leader = new Leader()
    leader.read()
    leader.read()
    await turn()
    assert.equal(leader.queries, 2)
    assert.deepEqual(leader.membersReported, [])
    leader.round.resolve(10)
    await turn()
    assert.deepEqual(leader.membersReported, [
      [10, 'before'],
      [10, 'before']
    ])
    assert.equal(leader.queries, 2)
  })

  it('recomputes a result that misses a commit', async () => {
    const leader = new Leader()
    leader.read()
    await turn()
    leader.applied = 11
    leader.value = 'after'
    leader.round.resolve(11)
    await turn()
    assert.deepEqual(leader.membersReported, [[11, 'after']])
  })

  it('answers each read with its own round', async () => {
    const leader = new Leader()
    const first = leader.round
    leader.read()
    leader.round = Promise.withResolvers()
    leader.read()
    await turn()
    first.resolve(10)
    await turn()
    assert.equal(leader.membersReported.length, 1)
    leader.round.resolve(10)
    await turn()
    assert.equal(leader.membersReported.length, 2)
  })

  it('reports failed rounds and query errors', async () => {
    const leader = new Leader()
    leader.value = new Error('no such key')
    leader.read()
    leader.round.resolve(10)
    await turn()
    leader.round = Promise.withResolvers()
    leader.read()
    leader.round.reject(new Error('leads no more'))
    await turn()
    assert.deepEqual(
      leader.membersReported.map((error) => (error as Error).message),
      ['no such key', 'leads no more']
    )
  })
})
