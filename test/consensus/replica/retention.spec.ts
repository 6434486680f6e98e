import assert from 'node:assert/strict'
import { storeOutcome } from '../../../src/consensus/core/state/outcome.ts'
import { Cluster } from './group.ts'
import { Ledger } from './ledger.ts'

/** Records the size of every buffer that the log or a snapshot keeps alive. */
class MeasuringLedger extends Ledger {
  readonly retained: number[] = []

  override apply(...args: Parameters<Ledger['apply']>): ReturnType<Ledger['apply']> {
    this.retained.push(args[0].buffer.byteLength)
    return super.apply(...args)
  }
}

describe('buffers retained by a replica', () => {
  it('are about as small as the entry on the leader, on a follower and after a restart', async () => {
    await using cluster = new Cluster({ disks: {} })
    const ledgers: MeasuringLedger[] = []
    const open = (i: number) => {
      const state = new MeasuringLedger()
      ledgers.push(state)
      return cluster.run(cluster.hosts[i]!.replicas.open('orders', { voters: cluster.voters, state }))
    }
    for (const i of [0, 1]) await cluster.boot(i)
    for (const i of [0, 1]) await open(i)
    const { replica } = await cluster.leader()
    await cluster.run(replica.propose(Buffer.alloc(65_536, 'a').subarray(0, 10)))
    await cluster.world.time.advance(500)
    cluster.crash(0)
    await cluster.boot(0)
    await open(0)
    const retained = ledgers.flatMap((ledger) => ledger.retained)
    assert.equal(retained.length, 3)
    assert.ok(Math.max(...retained) < 128, `retained ${retained} bytes`)
  })

  it('are exactly as large as a snapshot', async () => {
    await using cluster = await Cluster.of(1, { options: { trailingEntries: 0 } })
    await cluster.propose('a', 'b')
    const { replica } = await cluster.leader()
    await cluster.run(replica.snapshot())
    const { promise, resolve } = Promise.withResolvers<Uint8Array>()
    replica.follow(1, (followed) => 'snapshot' in followed && resolve(followed.snapshot))
    const snapshot = await cluster.run(promise)
    assert.equal(snapshot.buffer.byteLength, snapshot.byteLength)
  })

  it("are exactly as large as a session's stored result", () => {
    const kept = storeOutcome({ ok: true, value: { total: 1 } }) as Uint8Array
    assert.equal(kept.buffer.byteLength, kept.byteLength)
  })
})
