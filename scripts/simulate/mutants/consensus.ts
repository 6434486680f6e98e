import type { Mutant } from './types.ts'

const guarantee = 'a consensus group is consistent'
const scenario = 'consensus'

/** Mutants of the Raft driver and its clients. */
export const consensus: readonly Mutant[] = [
  {
    name: 'Raft messages are sent before their write is durable',
    guarantee,
    scenario: 'consensus-late-disks',
    seed: 1,
    file: 'src/consensus/replica/store/persistence.ts',
    find: 'const pending = { number: write?.number, messages, snapshot',
    replace:
      'for (const message of messages) this.#components.send(message)\n    const pending = { number: write?.number, messages: [], snapshot'
  },
  {
    name: 'a write counts as durable before it is synced',
    guarantee,
    scenario,
    seed: 8,
    file: 'src/consensus/replica/store/persistence.ts',
    find: 'const made = write === undefined || !write.sync',
    replace: 'const made = true'
  },
  {
    name: 'log entries are deleted before their snapshot is durable',
    guarantee,
    scenario,
    seed: 3,
    file: 'src/consensus/replica/store/raft-store.ts',
    find: 'if (!isNews()) return false\n    const parts',
    replace: `if (!isNews()) return false
    const gone = this.#kept.filter((last) => last <= snapshot.index).length
    await this.#store.write(Array.from({ length: gone }, (_, i) => ({ key: this.#keys.record(this.#base.first + i), value: undefined })))
    const parts`
  },
  {
    name: 'a snapshot omits the outcomes of sessions',
    guarantee,
    scenario,
    seed: 20,
    file: 'src/consensus/core/state/session.ts',
    find: 'return [this.number, this.nonce, this.used, this.#oldest, outcomes]',
    replace: 'return [this.number, this.nonce, this.used, this.#oldest, []]'
  },
  {
    name: 'a retried proposal gets a new sequence number',
    guarantee,
    scenario,
    seed: 12,
    file: 'src/consensus/client/proposals.ts',
    find: 'proposal.ask = ask',
    replace: `proposal.ask = ask
    const first = (ask.call as { command: Uint8Array }).command
    Object.defineProperty(ask.call, 'command', {
      enumerable: true,
      get: () =>
        ask.attempts < 2
          ? first
          : encodeCommand({ session: session.session, number: session.take() ?? number, oldest: session.oldest, part, body })
    })`
  },
  {
    name: 'a lock holder times its lease from the grant reply',
    guarantee,
    scenario,
    seed: 9,
    file: 'src/consensus/lock-lease.ts',
    find: 'return new LockLease({ client, clock, name, token: value, ttl, sentAt, isFenced })',
    replace: 'return new LockLease({ client, clock, name, token: value, ttl, sentAt: clock.monotonic(), isFenced })'
  },
  {
    name: 'a lock holder times its lease from the renewal reply',
    guarantee,
    scenario,
    seed: 10,
    file: 'src/consensus/lock-lease.ts',
    find: 'if (value === true) this.#renewed(sentAt)',
    replace: 'if (value === true) this.#renewed(clock.monotonic() + 0 * sentAt)'
  },
  {
    name: 'a strong read does not wait for its index',
    guarantee,
    scenario,
    seed: 8,
    file: 'src/consensus/client/group-reads.ts',
    find: '!this.isLeftOut(done) && this.#waitApplied(done.index)',
    replace: '!this.isLeftOut(done)'
  },
  {
    name: 'a strong read reuses a read index that was requested earlier',
    guarantee,
    scenario,
    seed: 9,
    file: 'src/consensus/client/group-reads.ts',
    find: 'waiting !== undefined && waiting.ask.attempts === 0 && !waiting.ask.settled',
    replace: 'waiting !== undefined && !waiting.ask.settled'
  },
  {
    name: 'a cached read result is served despite later commits',
    guarantee,
    scenario,
    seed: 191,
    file: 'src/consensus/client/leader-reads.ts',
    find: 'value !== undefined && at >= index',
    replace: 'value !== undefined && at >= 0 * index'
  },
  {
    name: 'a session read is served by a stale local replica',
    guarantee,
    scenario,
    seed: 2,
    file: 'src/consensus/client/group-reads.ts',
    find: "if (consistency === 'eventual' || this.#replica.applied >= this.#seen) return true",
    replace: "if (consistency !== 'strong') return true"
  },
  {
    name: 'a watch receives only the first entry of each batch',
    guarantee,
    scenario,
    seed: 1,
    file: 'src/consensus/client/long-polls.ts',
    find: 'waiter.done(next, pack([null, ...entries]))',
    replace: 'waiter.done(next, pack([null, ...entries.slice(0, 1)]))'
  },
  {
    name: 'the applied history survives the installation of a snapshot',
    guarantee,
    scenario,
    seed: 12,
    file: 'src/consensus/replica/apply/applier.ts',
    find: 'this.history.restart(index + 1)',
    replace: ''
  },
  {
    name: 'the leader expires locks after half their ttl',
    guarantee,
    scenario,
    seed: 1,
    file: 'src/consensus/client/lease-expirer.ts',
    find: 'ttl, at: now + ttl, slot: -1',
    replace: 'ttl, at: now + ttl / 2, slot: -1'
  },
  {
    name: 'a vote is not stored unless the write also has entries',
    guarantee,
    scenario,
    seed: 36,
    file: 'src/consensus/replica/store/raft-store.ts',
    find: 'const value = encodeLogRecord({ hardState, entries }, writer)',
    replace: 'const value = encodeLogRecord({ hardState: entries.length > 0 ? hardState : undefined, entries }, writer)'
  }
]
