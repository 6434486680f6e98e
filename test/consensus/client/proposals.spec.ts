import assert from 'node:assert/strict'
import type { Done } from '../../../protocols/consensus/messages.ts'
import { pack } from '../../../protocols/envelope/messagepack/messagepack.ts'
import { PendingRequest } from '../../../src/consensus/client/pending-request.ts'
import { ClientProposals, type Proposal } from '../../../src/consensus/client/proposals.ts'
import type { ProposalReply } from '../../../src/consensus/client/types.ts'
import { keyValue } from '../../../src/consensus/core/state/key-value.ts'
import { ReplicatedState } from '../../../src/consensus/core/state/replicated-state.ts'
import { MAX_SESSIONS } from '../../../src/consensus/core/state/sessions.ts'

/** A leader that applies proposals when, and as often as, the test says. */
class Leader {
  readonly state = new ReplicatedState({ machine: keyValue() })
  readonly sent: { command: Uint8Array; ask: PendingRequest }[] = []
  #index = 0
  readonly proposals = new ClientProposals({
    nonce: () => `nonce ${this.#nonces++}`,
    propose: (command, owner) => {
      const route = { answered: () => {}, failed: () => {}, drop: () => {} }
      const ask = new PendingRequest(route, this.sent.length, { op: 'propose', command }, owner, () => {})
      ask.sent('leader', 0)
      this.sent.push({ command, ask })
      return ask
    }
  })
  #nonces = 0

  apply(command: Uint8Array): Done {
    const outcome = this.state.apply(command, { index: ++this.#index, term: 1 })
    const value = pack(outcome.ok ? [true, outcome.value] : [false, outcome.code, outcome.message])
    return { id: 0, index: this.#index, term: 1, value, rest: 0 }
  }

  async answer(at: number): Promise<void> {
    const { command, ask } = this.sent[at]!
    ask.resolve(this.apply(command))
    await settled()
  }

  /** Other clients fill the session table. */
  expireAll(): void {
    const { state } = this
    for (let i = 0; i <= MAX_SESSIONS; i++) {
      state.apply(pack([0, 0, 0, 'sessions', { open: `other ${i}` }]), { index: ++this.#index, term: 1 })
    }
  }

  put(key: string, value: unknown): Promise<ProposalReply> {
    const { promise, resolve, reject } = Promise.withResolvers<ProposalReply>()
    const proposal: Proposal = {
      part: 'machine',
      body: { put: key, value },
      ask: undefined,
      settled: false,
      resolve,
      reject
    }
    this.proposals.propose(proposal)
    return promise
  }
}

function settled(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

describe('ClientProposals', () => {
  it('opens one session and numbers all proposals in it', async () => {
    const leader = new Leader()
    const all = [1, 2, 3].map((value) => leader.put('x', value))
    assert.equal(leader.sent.length, 1)
    await leader.answer(0)
    assert.equal(leader.sent.length, 4)
    // The command is in the log twice, but is applied once.
    leader.apply(leader.sent[1]!.command)
    for (const at of [3, 2, 1]) await leader.answer(at)
    const ids = (await Promise.all(all)).map(({ id }) => id)
    assert.deepEqual(ids, ['1.1', '1.2', '1.3'])
    assert.equal(leader.state.query('machine', { get: 'x' }), 2)
  })

  it('limits proposals in flight to the session window', async () => {
    const leader = new Leader()
    const all = Array.from({ length: 1_500 }, (_, i) => leader.put(`key ${i}`, i))
    await leader.answer(0)
    assert.equal(leader.sent.length, 1 + 1_024)
    await leader.answer(2)
    // The first proposal is still pending.
    assert.equal(leader.sent.length, 1 + 1_024)
    await leader.answer(1)
    assert.equal(leader.sent.length, 1 + 1_026)
    for (let at = 3; at < leader.sent.length; at++) await leader.answer(at)
    assert.equal(new Set((await Promise.all(all)).map(({ id }) => id)).size, 1_500)
  })

  it('reopens an expired session and retries only proposals that were sent once', async () => {
    const leader = new Leader()
    void leader.put('x', 0)
    await leader.answer(0)
    await leader.answer(1)
    const once = leader.put('once', 1)
    const twice = leader.put('twice', 1)
    // Its answer is lost, and it is sent again.
    leader.apply(leader.sent[3]!.command)
    leader.sent[3]!.ask.sent('another', 0)
    leader.expireAll()
    const refused = assert.rejects(twice, { code: 'ERR_SESSION_EXPIRED', retryable: false })
    await leader.answer(3)
    await refused
    await leader.answer(2)
    assert.equal(leader.sent.length, 5)
    await leader.answer(4)
    await leader.answer(5)
    const { id } = await once
    assert.match(id, /^\d+\.1$/)
    assert.equal(leader.state.query('machine', { get: 'once' }), 1)
  })

  it('frees the capacity of abandoned proposals without a leader', async () => {
    const leader = new Leader()
    const waiting: Proposal[] = []
    const put = (value: number): void => {
      const proposal: Proposal = {
        part: 'machine',
        body: { put: 'x', value },
        ask: undefined,
        settled: false,
        resolve: () => {},
        reject: () => {}
      }
      leader.proposals.propose(proposal)
      waiting.push(proposal)
    }
    for (let value = 0; value < 50_000; value++) {
      put(value)
      if (waiting.length < 100) continue
      waiting.shift()!.settled = true
      leader.proposals.dropped()
    }
    assert.equal(leader.sent.length, 1)
    await leader.answer(0)
    assert.equal(leader.sent.length, 1 + waiting.length)
  })

  it('rejects queued proposals if no session can be opened', async () => {
    const leader = new Leader()
    const waiting = assert.rejects(leader.put('x', 1), { code: 'ERR_LIMIT' })
    const value = pack([false, 'ERR_LIMIT', 'no more'])
    leader.sent[0]!.ask.resolve({ id: 0, index: 1, term: 1, value, rest: 0 })
    await waiting
  })
})
